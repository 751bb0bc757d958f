/** `lockd run`: acquire, run the command while renewing, commit or roll back, return its code. */

import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import path from "node:path";
import { exitCodes } from "../../api/error-registry.ts";
import { failure } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { abortLater } from "../../platform/pause.ts";
import { killAt, RunClock, renewForStart, termAt } from "../fencing/deadlines.ts";
import { type HaltReason, supervise } from "../fencing/supervisor.ts";
import { type LeaseWatch, orphanRenewalsOf, Watchdog } from "../fencing/watchdog.ts";
import { childScope, markedEnvironment, RunningChild } from "../process/child-process.ts";
import type { Linger } from "../process/linger.ts";
import { addLingerFile } from "../process/nested-linger.ts";
import { ensurePrivateDirectory, removeTemporary } from "../process/private-directory.ts";
import { survivorText } from "../process/process-tree.ts";
import { SignalRelay } from "../process/signals.ts";
import type { CommandDatabase } from "../sql/command-database.ts";
import { CommandTransaction, type TransactionDependencies } from "../txn/command-transaction.ts";
import {
  refuseEnclosingKeys,
  runKeysVariable,
  runTxnVariable,
  sqlSocketVariable,
} from "../txn/nested-commands.ts";
import type { TxnIslands } from "../txn/txn-islands.ts";
import {
  type AcquireFields,
  type Acquisition,
  acquireKeys,
  inLockOrder,
  type RunKey,
} from "./acquire-keys.ts";
import { concludeRun, type EndedRun, outcomeText } from "./conclude-run.ts";
import type { LastRun, Period } from "./last-run.ts";
import type { LeaseSet, RunGrant } from "./lease-set.ts";
import type { TimeLimit } from "./time-limit.ts";

export interface RunOptions
  extends Pick<Acquisition, "acquire" | "timing">,
    Pick<EndedRun, "commits" | "closeTimeoutMs"> {
  readonly command: readonly string[];
  /** The first is the main key, which the command's environment is about. */
  readonly keys: readonly RunKey[];
  readonly limit: TimeLimit | undefined;
  readonly linger: Linger;
  /** The run is skipped if the last one started less than this ago. */
  readonly period: Period | undefined;
  /** The exit code of a run that is skipped, if not 0. */
  readonly busyExitCode: number | undefined;
}

/** A granted key, as the command's environment describes it. */
export type CommandLease = RunGrant["result"] & Pick<RunKey, "islandName">;

export interface RunDependencies
  extends Pick<Acquisition, "lockd" | "failureRetries" | "reportWait">,
    Pick<EndedRun, "mayFailOver" | "say">,
    Pick<TransactionDependencies, "changeCounter" | "afterCommand" | "afterCommit"> {
  /** Set for a distributed transaction. */
  readonly islands: TxnIslands | undefined;
  /** Set with `--postgres`. */
  readonly database?: CommandDatabase | undefined;
  readonly call: LockdCall;
  /** For warnings that `--quiet` must not suppress. */
  readonly warn: (text: string) => void;
  /** Our own environment, which names the keys of enclosing runs. */
  readonly env: NodeJS.ProcessEnv;
  /** The environment in which nested `lockd` commands find the store and these leases. */
  readonly commandEnvironment: (
    main: CommandLease,
    leases: readonly CommandLease[],
    clusterId: string | undefined,
  ) => NodeJS.ProcessEnv;
  /** Warns if the command has left changes in these transactions, which are not the run's. */
  readonly reportStaged: (txnIds: readonly string[]) => Promise<void>;
  /** Called when the server has granted a shorter TTL than the requested one. */
  readonly reportShortLease: (keys: string, grantedSeconds: number) => void;
}

interface Run extends RunOptions, RunDependencies, Acquisition {
  readonly relay: SignalRelay;
  readonly lastRun: LastRun | undefined;
}

/** @returns the exit code @throws when an acquire fails or the command cannot be started */
export async function runCommandUnderLease(
  options: RunOptions,
  deps: RunDependencies,
): Promise<number> {
  const { islands, database } = deps;
  const keys = islands ? await assignIslands(options.keys, islands, deps.call) : options.keys;
  const sortedKeys = inLockOrder(keys);
  for (const key of sortedKeys) await refuseEnclosingKey(key, options.acquire, deps);
  const relay = new SignalRelay();
  // It is created when it is first needed; until then nobody can guess its name.
  const directory = path.join(tmpdir(), `lockd-run-${randomUUID()}`);
  const clock = new RunClock();
  const transaction = new CommandTransaction({ ...deps, clock, directory });
  const lastRun = await lastRunOf(options, deps, clock);
  const run: Run = { ...options, ...deps, keys, sortedKeys, clock, relay, transaction, lastRun };
  try {
    await database?.listen(directory);
    // An unusable TMPDIR only means that the waits of nested runs count for the limit.
    if (options.limit !== undefined) await ensurePrivateDirectory(directory).catch(() => {});
    const startedAt = clock.nowMs();
    if ((await lastRun?.isDue({ signal: abortLater(relay.waiting) })) === false) {
      return options.busyExitCode ?? exitCodes.ok;
    }
    const leases = await acquireKeys(run, startedAt, relay.waiting);
    const { ttlSeconds } = leases.timing;
    if (ttlSeconds < options.timing.ttlSeconds) deps.reportShortLease(leases.names, ttlSeconds);
    const exitCode = await runCommand(run, leases, path.join(directory, "linger"));
    if (exitCode === exitCodes.ok) await deps.reportStaged(transaction.nested.later);
    return exitCode;
  } finally {
    await lastRun?.close();
    relay.stop();
    await database?.close();
    await removeTemporary(directory);
  }
}

/** The keys, each with its island. @throws UsageError for an unknown name, not_one_cluster */
async function assignIslands(keys: readonly RunKey[], islands: TxnIslands, call: LockdCall) {
  const names = keys.flatMap(({ islandName }) => islandName ?? []);
  const named = await islands.admit(names, call);
  return keys.map((key): RunKey => {
    const { islandName } = key;
    return { ...key, on: islandName === undefined ? islands.home : named.get(islandName) };
  });
}

/**
 * Refuses a key that an enclosing run holds. With slots it refuses only if enclosing runs hold all
 * of them. @throws already_held
 */
async function refuseEnclosingKey(
  { namespace, key: name, on, slots }: RunKey,
  acquire: AcquireFields,
  { lockd, env, call }: RunDependencies,
): Promise<void> {
  for (let slot = 1; ; slot += 1) {
    const key = slots === undefined ? name : `${name}/${slot}`;
    try {
      return await refuseEnclosingKeys(
        on?.lockd ?? lockd,
        [{ ...acquire, namespace, key }],
        env,
        call,
      );
    } catch (error) {
      if (slot >= (slots ?? 1)) throw error;
    }
  }
}

async function lastRunOf(
  { keys, acquire, period }: RunOptions,
  { lockd, say, reportWait }: RunDependencies,
  clock: RunClock,
): Promise<LastRun | undefined> {
  if (period === undefined) return undefined;
  const { LastRun } = await import("./last-run.ts");
  const request = { ...acquire, ...keys[0] };
  return new LastRun({ lockd, clock, request, period, say, reportWait });
}

/** Runs the command under the granted leases, then commits or rolls back. */
async function runCommand(run: Run, leases: LeaseSet, lingerFile: string): Promise<number> {
  const { clock, relay, transaction, command, say } = run;
  const limiting = run.limit && (await import("./time-limit.ts"));
  const halt = new AbortController();
  let watchdog: Watchdog | undefined;
  let watch: LeaseWatch | undefined;
  let child: RunningChild;
  try {
    await run.lastRun?.recordStart();
    await renewForStart(leases, clock, relay.waiting);
    const { hold, timing } = leases;
    const { main, env } = commandSetup(run, leases);
    if (run.limit !== undefined) addLingerFile(env, lingerFile);
    const marked = { leaseId: main.leaseId, ...childScope(say) };
    watchdog = new Watchdog(clock);
    watch = watchdog.watch({ ...marked, graceMs: timing.termGraceMs, killAt: killAt(hold) }, () =>
      halt.abort("unwatched" satisfies HaltReason),
    );
    relay.waiting.throwIfAborted();
    // This process may have been paused since the lease was granted.
    if (clock.nowMs() >= termAt(hold, timing)) {
      const text = `the lease of ${leases.names} was about to expire before the command started`;
      throw failure("self_fenced", text);
    }
    watch.update({ keeping: orphanRenewalsOf(leases.addresses, timing.ttlSeconds, env) });
    child = await RunningChild.start({
      ...marked,
      command,
      env,
      linger: run.linger,
      isOverdue: () => clock.nowMs() >= killAt(leases.hold),
      onPid: (pid) => watch?.update({ pid }),
    });
  } catch (error) {
    watch?.done();
    watchdog?.close();
    await transaction.rollBack(run.closeTimeoutMs);
    throw error;
  }
  run.lastRun?.confirmStart();
  relay.relayTo((name) => {
    if (child.forward(name)) return;
    say(`${name} cannot be passed on: ${survivorText(child.survivors())}`);
  });
  transaction.nested.start(async ({ message }) => {
    // A command that decided the transaction itself has released its keys and may continue.
    const state = await transaction.recordedState();
    if (state === "commit" || state === "rollback") return;
    say(`${message}; stopping the command`);
    halt.abort("key_lost" satisfies HaltReason);
  });
  const limited =
    limiting && run.limit && new limiting.LimitedChild(child, run.limit, say, lingerFile);
  const deps = { held: leases, clock, child: limited ?? child, watch, halted: halt.signal, say };
  const supervised = await supervise({ ...deps, warn: run.warn });
  watch.done();
  watchdog.close();
  await transaction.nested.stop();
  const cutOff = limited?.isOver ? "limit" : child.cutOff;
  const concluded = concludeRun({ ...run, leases }, supervised, cutOff);
  return await (transaction.txnLocal && !transaction.hasSql
    ? concluded
    : unlessInterrupted(run, concluded));
}

/** Milliseconds without an outcome after which the user is told what the run is waiting for. */
const silenceMsMax = 3_000;

/** The wait for an outcome may last an election or a database's outage, so a signal ends it. */
async function unlessInterrupted(run: Run, concluded: Promise<number>): Promise<number> {
  const { transaction, relay, say } = run;
  const decider = transaction.hasSql ? "the database" : "the islands";
  const text = `waiting for ${decider} to decide transaction ${transaction.txnId}`;
  let timer: NodeJS.Timeout | undefined;
  const interrupted = new Promise<number>((resolve) => {
    // Signals count only from now on: the one that ended the command must not cut its rollback
    // short.
    timer = setTimeout(() => {
      say(text);
      relay.relayTo((name) => {
        if (name !== "SIGINT" && name !== "SIGTERM") return;
        say(`${name}: ${outcomeText(transaction, undefined)}`);
        resolve(exitCodes.unavailable);
      });
    }, silenceMsMax);
  });
  return await Promise.race([concluded, interrupted]).finally(() => clearTimeout(timer));
}

/** The lease of the main key, and the environment of the command. */
function commandSetup(run: Run, { grants, timing }: LeaseSet) {
  const { keys, sortedKeys, transaction } = run;
  const leases = grants.map(({ result }, index): CommandLease => {
    return { ...result, islandName: sortedKeys[index]?.islandName };
  });
  const [mainKey] = keys;
  const main = mainKey && leases[sortedKeys.indexOf(mainKey)];
  assert(main !== undefined, "the main key is one of those that were acquired");
  const leaseIds = [main, ...leases].map(({ leaseId }) => leaseId);
  const base = run.commandEnvironment(main, leases, transaction.clusterId);
  const env = markedEnvironment(base, leaseIds);
  env[runKeysVariable] = transaction.keysFile;
  const socketPath = transaction.openSql(timing.ttlSeconds * 1000);
  if (socketPath !== undefined) {
    env[sqlSocketVariable] = socketPath;
    env[runTxnVariable] = transaction.txnId;
  }
  if (mainKey?.slots === undefined) delete env.LOCKD_SLOT;
  else env.LOCKD_SLOT = path.posix.basename(main.key);
  return { main, env };
}
