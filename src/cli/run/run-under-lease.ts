/** `lockd run`: acquire, run the command while renewing, commit or roll back, return its code. */
import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { exitCodes } from "../../api/error-registry.ts";
import { failure, LockdError } from "../../api/errors.ts";
import type { AcquireRequest, AcquireResult, KeyAddress, Lockd } from "../../api/lockd.ts";
import type { TxnState } from "../../api/transactions.ts";
import type { Mode } from "../connection/connect.ts";
import { exitCodeOf } from "../output/failure-report.ts";
import { UsageError } from "../usage-error.ts";
import { childScope, RunningChild } from "./child-process.ts";
import { CommandTransaction } from "./command-transaction.ts";
import { killAt, type LeaseSet, type LeaseTiming, RunClock, takeLeases, termAt } from "./leases.ts";
import { runKeysVariable } from "./own-transaction.ts";
import { survivorText } from "./process-tree.ts";
import { runEnvironment } from "./run-environment.ts";
import { SignalRelay } from "./signals.ts";
import { type HaltReason, type Supervised, supervise } from "./supervise.ts";
import { type Guard, keepingPlan, Watchdog } from "./watchdog.ts";

export interface RunParts {
  readonly lockd: Lockd;
  readonly mode: Mode;
  /** In the order in which they are taken. */
  readonly acquires: readonly AcquireRequest[];
  /** The key that the command's environment is about. */
  readonly main: KeyAddress;
  readonly timing: LeaseTiming;
  readonly command: readonly string[];
  /** The base of the command's environment. */
  readonly env: NodeJS.ProcessEnv;
  readonly commits: (exitCode: number) => boolean;
  readonly closeTimeoutMs: number;
  /** As in `Connection`. */
  readonly mayFailOver?: boolean | undefined;
  readonly say: (text: string) => void;
}

interface Run extends RunParts {
  readonly clock: RunClock;
  readonly relay: SignalRelay;
  /** Covers all the leases, and what the command does under them. */
  readonly transaction: CommandTransaction;
}

/** @returns the exit code @throws when an acquire fails or the command cannot be started */
export async function runUnderLease(parts: RunParts): Promise<number> {
  refuseMemoryStore(parts.mode);
  const relay = new SignalRelay();
  // Created by the first nested command that writes a note; the name cannot be guessed before.
  const directory = path.join(tmpdir(), `lockd-run-${randomUUID()}`);
  const clock = new RunClock();
  const transaction = new CommandTransaction({ lockd: parts.lockd, clock, directory });
  const { txnId } = transaction;
  const acquires = parts.acquires.map((request) => ({ ...request, txnId }));
  const run: Run = { ...parts, clock, acquires, relay, transaction };
  const giveUp = ({ addresses }: LeaseSet): Promise<unknown> =>
    transaction.rollBack({ leases: addresses, msMax: parts.closeTimeoutMs });
  try {
    const leases = await takeLeases({ ...run, giveUp, signal: relay.waiting });
    const { ttlSeconds } = leases.timing;
    if (ttlSeconds < parts.timing.ttlSeconds) {
      parts.say(`the server grants no more than ${ttlSeconds}s`);
    }
    return await runCommand(run, leases);
  } finally {
    relay.stop();
    await rm(directory, { recursive: true, force: true });
  }
}

/** @throws UsageError */
export function refuseMemoryStore(mode: Mode): void {
  if (mode.kind !== "inline" || !/^mem/i.test(mode.storeUrl)) return;
  throw new UsageError("nobody but this process sees a memory store; name another with --store");
}

/** Runs the command under the granted leases, then commits or rolls back. */
async function runCommand(run: Run, leases: LeaseSet): Promise<number> {
  const { clock, relay, transaction, command, say } = run;
  const halt = new AbortController();
  let watchdog: Watchdog | undefined;
  let guard: Guard | undefined;
  let child: RunningChild;
  try {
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
  relay.relayTo((name) => {
    if (child.forward(name)) return;
    say(`${name} cannot be passed on: ${survivorText(child.survivors())}`);
  });
  transaction.keys.start(async ({ message }) => {
    // A command that decided the transaction itself has released its keys and may continue.
    const state = await transaction.recorded();
    if (state === "commit" || state === "rollback") return;
    say(`${message}; stopping the command`);
    halt.abort("key_lost" satisfies HaltReason);
  });
  const parts = { held: leases, clock, child, guard, halted: halt.signal, say };
  const supervised = await supervise(parts);
  guard.done();
  watchdog.close();
  await transaction.keys.stop();
  return await concludeRun({ ...run, leases }, supervised);
}

/** Leases are in the order in which they were taken. */
function mainOf({ acquires, main }: Run, { leases }: LeaseSet): AcquireResult {
  const at = acquires.findIndex(
    ({ namespace, key }) => key === main.key && namespace === main.namespace,
  );
  const lease = leases[at];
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
export async function concludeRun(run: EndedRun, supervised: Supervised): Promise<number> {
  const { exitCode, stopped } = supervised;
  if (stopped !== undefined) {
    await rollBack(run, "the command was stopped", true);
    return exitCodes.leaseLost;
  }
  const ended = `the command ended with ${exitCode}`;
  if (run.commits(exitCode)) return await commit(run, supervised, ended);
  await rollBack(run, ended, false);
  return exitCode;
}

/** Rolls back. Prints the outcome, except for a plain rollback after an ordinary failure. */
async function rollBack(run: EndedRun, ended: string, isLost: boolean): Promise<void> {
  const { transaction, leases, closeTimeoutMs } = run;
  // A lease that is still ours would keep others out, so its release outlasts a takeover.
  const msMax = run.mayFailOver && !isLost ? closeTimeoutMs * commitShare : closeTimeoutMs;
  const terms = { leases: leases.addresses, msMax };
  const state = await transaction.rollBack(terms);
  if (state === "commit") {
    run.say(`${ended}, but it had committed transaction ${transaction.txnId} itself`);
  } else if (state === undefined) {
    const until = isLost ? "" : `; ${leases.names} stays held until its lease ends`;
    run.say(`${ended}; what it changed in lockd is not committed${until}`);
  } else if (isLost) run.say(`${ended}; nothing that it changed in lockd is committed`);
}

async function commit(run: EndedRun, supervised: Supervised, ended: string): Promise<number> {
  const { transaction, leases, clock, closeTimeoutMs } = run;
  const { addresses } = leases;
  const { exitCode, sureUntil } = supervised;
  // Retrying is pointless once the lease has expired.
  const leftMs = Math.max(1, sureUntil - clock.nowMs());
  try {
    const msMax = Math.min(closeTimeoutMs * commitShare, leftMs);
    await transaction.commit({ leases: addresses, msMax });
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    // If the commit's outcome is unknown, a rollback settles it and returns the result.
    const state = error.outcomeUnknown
      ? await transaction.rollBack({ leases: addresses, msMax: closeTimeoutMs })
      : await transaction.recorded();
    if (state === "rollback" && transaction.keys.rolledBack) return exitCode;
    // A recorded commit whose answer was merely lost is a success.
    if (state !== "commit" || !error.outcomeUnknown) {
      run.say(`${ended}, but ${outcomeText(transaction.txnId, state)}: ${error.message}`);
      const code = exitCodeOf(error);
      return code === exitCodes.error ? exitCodes.unavailable : code;
    }
  }
  if (clock.nowMs() < sureUntil) return exitCode;
  run.say(`${ended} and its changes are committed, but the lease may have ended before`);
  return exitCodes.leaseLost;
}

function outcomeText(txnId: string, state: TxnState | undefined): string {
  if (state === "rollback") return "nothing that it changed in lockd is committed";
  // For example, one of its messages has gone to another consumer.
  if (state === "commit") return "not everything that it did in lockd could be committed";
  return `it is unknown whether its changes are committed (lockd txn replay ${txnId})`;
}
