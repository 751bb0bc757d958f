/** Commits or rolls back once the command of a `lockd run` has ended, and finds the exit code. */
import { constants } from "node:os";
import { exitCodes } from "../../api/error-registry.ts";
import { ForbiddenError, LockdError } from "../../api/errors.ts";
import type { TxnState } from "../../api/transactions.ts";
import { exitCodeOf, reasonOf } from "../../api/usage-error.ts";
import { closeTimeoutMsDefault } from "../../client/calls/common-options.ts";
import { islandsCommitMsMax } from "../../features/islands/client/distributed-decision.ts";
import { describeFailure } from "../../platform/text.ts";
import type { RunClock } from "../fencing/deadlines.ts";
import type { SupervisionResult } from "../fencing/supervisor.ts";
import type { CutOff } from "../process/linger.ts";
import type { CommandTransaction } from "../txn/command-transaction.ts";
import type { LeaseSet } from "./lease-set.ts";

/** The exit code of a command that reached its limit, as with timeout(1). */
const overLimitExitCode = 124;

/** A commit is retried for this many times the close timeout, but only while the lease lasts. */
const closeTimeoutsPerCommit = 3;

export interface EndedRun {
  readonly transaction: CommandTransaction;
  readonly leases: LeaseSet;
  readonly clock: RunClock;
  /** True for the exit codes that commit. */
  readonly commits: (exitCode: number) => boolean;
  readonly closeTimeoutMs: number;
  /** True if another server, or this process, may take over when a server is lost. */
  readonly mayFailOver?: boolean;
  readonly say: (text: string) => void;
}

/** Commits or rolls back, and returns the exit code of the run. */
export async function concludeRun(
  run: EndedRun,
  supervised: SupervisionResult,
  cutOff?: CutOff | "limit",
): Promise<number> {
  const { exitCode, stopped } = supervised;
  const commits = cutOff === undefined && stopped === undefined && run.commits(exitCode);
  const failedSql = await run.transaction.finishSql(run.leases, commits ? {} : undefined);
  if (cutOff === "limit" || cutOff === "linger") {
    await rollBack(run, "the command was stopped", stopped === undefined ? "stopped" : "lost");
    return overLimitExitCode;
  }
  if (stopped !== undefined) {
    await rollBack(run, "the command was stopped", "lost");
    return exitCodes.leaseLost;
  }
  const ended = `the command ended with ${exitCode}`;
  if (cutOff !== undefined) {
    await rollBack(run, `${ended}, but ${cutOff} came before its processes finished`, "stopped");
    return exitCode || 128 + constants.signals[cutOff];
  }
  if (commits && failedSql !== undefined) {
    return await failWithSql(run, ended, failedSql, exitCode);
  }
  if (commits) return await commit(run, supervised, ended);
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
  // A lease that is still ours would block others, so the rollback waits out a failover.
  const msMax =
    run.mayFailOver && !isLost ? closeTimeoutMs * closeTimeoutsPerCommit : closeTimeoutMs;
  const state = await transaction.rollBack(msMax);
  if (state === "commit") {
    run.say(`${ended}, but it had committed transaction ${transaction.txnId} itself`);
  } else if (state === undefined) {
    const held =
      leases.grants.length > 1
        ? "stay held until their leases end"
        : "stays held until its lease ends";
    const until = isLost ? "" : `; ${leases.names} ${held}`;
    run.say(`${ended}; what it changed in lockd is not committed${until}`);
  } else if (why !== "failed") run.say(`${ended}; ${outcomeText(transaction, "rollback")}`);
}

/** Reports why a transaction with SQL is not committed, or may not be. @returns the exit code */
async function failWithSql(run: EndedRun, ended: string, error: LockdError, exitCode = 0) {
  if (error.outcomeUnknown) run.say(`${ended}, but ${describeFailure(error).detail}`);
  else {
    run.say(`${ended}, but nothing is committed: ${error.message}`);
    await rollBack(run, ended, "failed");
  }
  return exitCode || exitCodeOf(error);
}

async function commit(
  run: EndedRun,
  supervised: SupervisionResult,
  ended: string,
): Promise<number> {
  const { transaction, leases, clock, closeTimeoutMs } = run;
  const { exitCode, sureUntil } = supervised;
  // Retrying is pointless once the lease has expired.
  const leftMs = Math.max(1, sureUntil - clock.nowMs());
  try {
    // Over islands the keys that were changed stay held until the outcome is known.
    const msMax = transaction.txnLocal
      ? Math.min(closeTimeoutMs * closeTimeoutsPerCommit, leftMs)
      : islandsCommitMsMax * (closeTimeoutMs / closeTimeoutMsDefault);
    await transaction.commitUnder(leases, { msMax });
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    if (transaction.hasSql) return await failWithSql(run, ended, error);
    // If the commit's outcome is unknown, a rollback settles it and returns the result.
    const state = error.outcomeUnknown
      ? await transaction.rollBack(closeTimeoutMs)
      : await transaction.recordedState();
    // A rollback inside the command has released only the keys that were changed by then.
    if (state === "rollback" && !error.outcomeUnknown) await transaction.rollBack(closeTimeoutMs);
    if (state === "rollback" && transaction.nested.rolledBack) return exitCode;
    // A recorded commit whose response was merely lost is a success.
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
  // The keys of a prepared transaction stay held until its outcome.
  if (transaction.hasSql) return exitCode;
  // Over islands a late outcome is harmless: all keys were held when the commit was requested.
  if (transaction.txnLocal ? clock.nowMs() < sureUntil : leftMs > 1) return exitCode;
  run.say(`${ended} and its changes are committed, but the lease may have ended before`);
  return exitCodes.leaseLost;
}

export function outcomeText(transaction: CommandTransaction, state: TxnState | undefined): string {
  const where = transaction.hasSql ? "lockd or the database" : "lockd";
  if (state === "rollback") return `nothing that it changed in ${where} is committed`;
  // For example, one of its messages has gone to another consumer.
  if (state === "commit") return "not everything that it did in lockd could be committed";
  return `it is unknown whether its changes are committed (${transaction.lookupCommand})`;
}
