/** `lockd run`: acquire, run the command while renewing, commit or roll back, return its code. */
import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { exitCodes } from "../../api/error-registry.ts";
import { ForbiddenError, failure, LockdError } from "../../api/errors.ts";
import type { AcquireRequest, AcquireResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { TxnState } from "../../api/transactions.ts";
import { closeTimeoutMsDefault } from "../../client/common-options.ts";
import { islandsCommitMsMax } from "../../client/txn/own-txn.ts";
import { abortLater } from "../../platform/pause.ts";
import type { ConnectInput, Connection, Mode } from "../connection/connect.ts";
import { shortLeaseText } from "../lease/short-lease.ts";
import { exitCodeOf } from "../output/failure-report.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { childScope, RunningChild } from "./child-process.ts";
import { CommandTransaction } from "./command-transaction.ts";
import type { LastRun, Period } from "./last-run.ts";
import { killAt, type LeaseSet, type LeaseTiming, makeRoom, RunClock, termAt } from "./leases.ts";
import { refuseOwnKeys, runKeysVariable } from "./own-transaction.ts";
import { survivorText } from "./process-tree.ts";
import { runEnvironment } from "./run-environment.ts";
import { type RunAcquire, type RunKey, runAcquires } from "./run-plan.ts";
import { SignalRelay } from "./signals.ts";
import { type HaltReason, type Supervised, supervise } from "./supervise.ts";
import { takeLeases } from "./take-leases.ts";
import type { TimeLimit } from "./time-limit.ts";
import type { TxnIslands } from "./txn-islands.ts";
import { type Guard, keepingPlan, Watchdog } from "./watchdog.ts";
import assert from "node:assert";
import path from "node:path";

export interface RunParts {
  readonly connection: Connection;
  /** For the connections to other islands. */
  readonly input: ConnectInput;
  readonly call: LockdCall;
  /** The first is the one that the command's environment is about. */
  readonly keys: readonly RunKey[];
  readonly acquire: Omit<AcquireRequest, "key" | "namespace">;
  readonly overIslands: boolean;
  readonly timing: LeaseTiming;
  readonly command: readonly string[];
  /** The base of the command's environment. */
  readonly env: NodeJS.ProcessEnv;
  readonly commits: (exitCode: number) => boolean;
  readonly closeTimeoutMs: number;
  readonly limit: TimeLimit | undefined;
  /** The run is skipped if the last one started less than this ago. */
  readonly period: Period | undefined;
  /** The exit code of a run that is skipped, if not 0. */
  readonly busyExitCode: number | undefined;
  readonly say: (text: string) => void;
  /** For notes before the command starts, which must not precede a failure in JSON. */
  readonly sayWaiting: (text: string) => void;
}

interface Run extends RunParts, Pick<Connection, "mode" | "mayFailOver" | "failureRetries"> {
  readonly lockd: Lockd;
  /** In the order in which they are taken. */
  readonly acquires: readonly RunAcquire[];
  readonly clock: RunClock;
  readonly relay: SignalRelay;
  /** Covers all the leases, and what the command does under them. */
  readonly transaction: CommandTransaction;
  readonly lastRun: LastRun | undefined;
}

/** The exit code of a command that reached its limit, as with timeout(1). */
const overLimitExitCode = 124;

/** @returns the exit code @throws when an acquire fails or the command cannot be started */
export async function runUnderLease(parts: RunParts): Promise<number> {
  const { connection, input, keys, call } = parts;
  refuseMemoryStore(connection.mode);
  if (!parts.overIslands) return await takeAndRun(parts, undefined);
  const islands = new (await import("./txn-islands.ts")).TxnIslands(connection, input);
  try {
    return await takeAndRun({ ...parts, keys: await islands.placed(keys, call) }, islands);
  } finally {
    await islands.close();
  }
}

async function takeAndRun(parts: RunParts, islands: TxnIslands | undefined): Promise<number> {
  const { lockd } = parts.connection;
  const sorted = runAcquires(parts.keys, parts.acquire);
  for (const one of sorted) await refuseOwn(parts, one);
  const relay = new SignalRelay();
  // Created by the first nested command that writes a note; the name cannot be guessed before.
  const directory = path.join(tmpdir(), `lockd-run-${randomUUID()}`);
  const clock = new RunClock();
  const transaction = new CommandTransaction({ lockd, clock, directory, islands });
  const { txnId, txnLocal } = transaction;
  const acquires = sorted.map((request) => ({ ...request, txnId, txnLocal }));
  const lastRun = await lastRunOf(parts, clock);
  const run: Run = { ...parts, ...parts.connection, clock, acquires, relay, transaction, lastRun };
  const giveUp = ({ addresses }: LeaseSet): Promise<unknown> =>
    transaction.rollBack({ leases: addresses, msMax: parts.closeTimeoutMs });
  try {
    const startedAt = clock.nowMs();
    if ((await lastRun?.isDue({ signal: abortLater(relay.waiting) })) === false) {
      return parts.busyExitCode ?? exitCodes.ok;
    }
    const leases = await takeLeases({ ...run, giveUp, startedAt, signal: relay.waiting });
    const { ttlSeconds } = leases.timing;
    if (ttlSeconds < parts.timing.ttlSeconds) {
      parts.say(shortLeaseText(leases.names, ttlSeconds, parts.timing.ttlSeconds));
    }
    return await runCommand(run, leases);
  } finally {
    await lastRun?.callOff();
    relay.stop();
    await rm(directory, { recursive: true, force: true });
  }
}

/** Of slots, one that no run around this one holds is enough. @throws already_held */
async function refuseOwn({ connection, input, call }: RunParts, one: RunAcquire): Promise<void> {
  const { on, slots } = one;
  for (let slot = 1; ; slot += 1) {
    const key = slots === undefined ? one.key : `${one.key}/${slot}`;
    try {
      return await refuseOwnKeys(on?.lockd ?? connection.lockd, [{ ...one, key }], input.env, call);
    } catch (error) {
      if (slot >= (slots ?? 1)) throw error;
    }
  }
}

async function lastRunOf(parts: RunParts, clock: RunClock): Promise<LastRun | undefined> {
  const { connection, keys, acquire, period, say, sayWaiting } = parts;
  if (period === undefined) return undefined;
  const { LastRun } = await import("./last-run.ts");
  const request = { ...acquire, ...keys[0] };
  return new LastRun({ lockd: connection.lockd, clock, request, period, say, sayWaiting });
}

/** @throws UsageError */
export function refuseMemoryStore(mode: Mode): void {
  if (mode.kind !== "inline" || !/^mem/i.test(mode.storeUrl)) return;
  throw new UsageError("nobody but this process sees a memory store; name another with --store");
}

/** Runs the command under the granted leases, then commits or rolls back. */
async function runCommand(run: Run, leases: LeaseSet): Promise<number> {
  const { clock, relay, transaction, command, say } = run;
  const limiting = run.limit && (await import("./time-limit.ts"));
  const halt = new AbortController();
  let watchdog: Watchdog | undefined;
  let guard: Guard | undefined;
  let child: RunningChild;
  try {
    await run.lastRun?.starting();
    await makeRoom(leases, clock, relay.waiting);
    const { hold, timing } = leases;
    const main = mainOf(run, leases);
    const marked = { leaseId: main.leaseId, scope: childScope() };
    watchdog = new Watchdog(clock);
    guard = watchdog.guard({ ...marked, graceMs: timing.termGraceMs, killAt: killAt(hold) }, () =>
      halt.abort("unguarded" satisfies HaltReason),
    );
    relay.waiting.throwIfAborted();
    // This process may have been paused since the lease was granted.
    if (clock.nowMs() >= termAt(hold, timing)) {
      const text = `the lease of ${leases.names} was about to expire before the command started`;
      throw failure("self_fenced", text);
    }
    const env = runEnvironment(main, leases.leases, run);
    env[runKeysVariable] = transaction.keysFile;
    if (run.keys[0]?.slots === undefined) delete env.LOCKD_SLOT;
    else env.LOCKD_SLOT = path.posix.basename(main.key);
    guard.tell({ keeping: keepingPlan(leases.addresses, timing.ttlSeconds, env) });
    child = await RunningChild.start({
      ...marked,
      command,
      env,
      onPid: (pid) => guard?.tell({ pid }),
    });
  } catch (error) {
    guard?.done();
    watchdog?.close();
    await transaction.rollBack({ leases: leases.addresses, msMax: run.closeTimeoutMs });
    throw error;
  }
  run.lastRun?.started();
  relay.relayTo((name) => {
    if (child.forward(name)) return;
    say(`${name} cannot be passed on: ${survivorText(child.survivors())}`);
  });
  transaction.keys.start(async ({ message }) => {
    // A command that decided the transaction itself has released its keys and may continue.
    const state = await transaction.recorded(leases.addresses);
    if (state === "commit" || state === "rollback") return;
    say(`${message}; stopping the command`);
    halt.abort("key_lost" satisfies HaltReason);
  });
  const limited = limiting && run.limit && new limiting.LimitedChild(child, run.limit, say);
  const parts = { held: leases, clock, child: limited ?? child, guard, halted: halt.signal, say };
  const supervised = await supervise(parts);
  guard.done();
  watchdog.close();
  await transaction.keys.stop();
  const concluded = concludeRun({ ...run, leases }, supervised, limited?.isOver);
  return await (run.overIslands ? unlessInterrupted(run, concluded) : concluded);
}

/** Milliseconds without an outcome after which the user is told what the run is waiting for. */
const silenceMsMax = 3_000;

/** The wait for an outcome over islands may last an election, so a signal ends it. */
async function unlessInterrupted(run: Run, concluded: Promise<number>): Promise<number> {
  const { transaction, relay, say } = run;
  const text = `waiting for the islands to decide transaction ${transaction.txnId}`;
  let timer: NodeJS.Timeout | undefined;
  const interrupted = new Promise<number>((resolve) => {
    // Not sooner: the signal that ended the command must not cut its rollback short.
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

/** Leases are in the order in which they were taken. */
function mainOf({ acquires }: Run, { leases }: LeaseSet): AcquireResult {
  const lease = leases[acquires.findIndex(({ isMain }) => isMain)];
  assert(lease !== undefined, "the main key is one of those that were acquired");
  return lease;
}

/** A commit is retried for this many times the close timeout, but only while the lease lasts. */
const commitShare = 3;

type EndedRun = Pick<
  Run,
  "transaction" | "clock" | "commits" | "closeTimeoutMs" | "mayFailOver" | "say"
> & {
  readonly leases: LeaseSet;
};

/** Commits or rolls back, and returns the exit code of the run. */
export async function concludeRun(
  run: EndedRun,
  supervised: Supervised,
  isOverLimit = false,
): Promise<number> {
  const { exitCode, stopped } = supervised;
  if (isOverLimit) {
    await rollBack(run, "the command was stopped", stopped === undefined ? "stopped" : "lost");
    return overLimitExitCode;
  }
  if (stopped !== undefined) {
    await rollBack(run, "the command was stopped", "lost");
    return exitCodes.leaseLost;
  }
  const ended = `the command ended with ${exitCode}`;
  if (run.commits(exitCode)) return await commit(run, supervised, ended);
  await rollBack(run, ended, "failed");
  return exitCode;
}

/** Rolls back. Prints the outcome, except for a plain rollback after an ordinary failure. */
async function rollBack(
  run: EndedRun,
  ended: string,
  why: "failed" | "stopped" | "lost",
): Promise<void> {
  const { transaction, leases, closeTimeoutMs } = run;
  const isLost = why === "lost";
  // A lease that is still ours would keep others out, so its release outlasts a takeover.
  const msMax = run.mayFailOver && !isLost ? closeTimeoutMs * commitShare : closeTimeoutMs;
  const terms = { leases: leases.addresses, msMax };
  const state = await transaction.rollBack(terms);
  if (state === "commit") {
    run.say(`${ended}, but it had committed transaction ${transaction.txnId} itself`);
  } else if (state === undefined) {
    const held =
      terms.leases.length > 1
        ? "stay held until their leases end"
        : "stays held until its lease ends";
    const until = isLost ? "" : `; ${leases.names} ${held}`;
    run.say(`${ended}; what it changed in lockd is not committed${until}`);
  } else if (why !== "failed") run.say(`${ended}; nothing that it changed in lockd is committed`);
}

async function commit(run: EndedRun, supervised: Supervised, ended: string): Promise<number> {
  const { transaction, leases, clock, closeTimeoutMs } = run;
  const { addresses } = leases;
  const { exitCode, sureUntil } = supervised;
  // Retrying is pointless once the lease has expired.
  const leftMs = Math.max(1, sureUntil - clock.nowMs());
  try {
    // Over islands the keys that were changed stay held until the outcome is known.
    const msMax = transaction.txnLocal
      ? Math.min(closeTimeoutMs * commitShare, leftMs)
      : islandsCommitMsMax * (closeTimeoutMs / closeTimeoutMsDefault);
    await transaction.commit({ leases: addresses, msMax, held: leases });
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    // If the commit's outcome is unknown, a rollback settles it and returns the result.
    const state = error.outcomeUnknown
      ? await transaction.rollBack({ leases: addresses, msMax: closeTimeoutMs })
      : await transaction.recorded(addresses);
    if (state === "rollback" && transaction.keys.rolledBack) return exitCode;
    // A recorded commit whose answer was merely lost is a success.
    if (state !== "commit" || !error.outcomeUnknown) {
      const isRefused = !transaction.txnLocal && error instanceof ForbiddenError;
      const outcome = outcomeText(transaction, state ?? (isRefused ? "rollback" : undefined));
      // Over islands, the error itself would only repeat that the outcome is unknown.
      const isRepeat = !transaction.txnLocal && error.outcomeUnknown && error.cause !== undefined;
      run.say(`${ended}, but ${outcome}: ${isRepeat ? reasonOf(error.cause) : error.message}`);
      const code = exitCodeOf(error);
      return code === exitCodes.error ? exitCodes.unavailable : code;
    }
  }
  // A late outcome over islands is no fault: all keys were held when the commit was asked for.
  if (transaction.txnLocal ? clock.nowMs() < sureUntil : leftMs > 1) return exitCode;
  run.say(`${ended} and its changes are committed, but the lease may have ended before`);
  return exitCodes.leaseLost;
}

function outcomeText(transaction: CommandTransaction, state: TxnState | undefined): string {
  if (state === "rollback") return "nothing that it changed in lockd is committed";
  // For example, one of its messages has gone to another consumer.
  if (state === "commit") return "not everything that it did in lockd could be committed";
  return `it is unknown whether its changes are committed (${transaction.inquiry})`;
}
