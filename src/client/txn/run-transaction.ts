/**
 * `client.transaction`: runs a function in a transaction, decides it, and reruns it if that is
 * safe.
 */

import { failure, type LockdApiError, LockdConfigError } from "../../api/errors.ts";
import { untilAborted } from "../../platform/pause.ts";
import { unasked } from "../../ports/clock.ts";
import { callOptions, limitedSignal } from "../calls/call-options.ts";
import type { Call } from "../calls/call-types.ts";
import { asUnknown } from "../calls/outcome.ts";
import { call, type OptionKinds } from "../calls/signatures.ts";
import { WorkSignal } from "../calls/work-signal.ts";
import { tooBusyError } from "../leases/acquire-for-update.ts";
import type { HeldLease } from "../leases/held-lease.ts";
import type { Message } from "../queue/message.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import { backoffPauseMs } from "../retry/backoff.ts";
import { giveUp, type RetryDecision, retry, retryAfter } from "../retry/retry.ts";
import { type RunningTransaction, type RunOptions, runOptions } from "./running-transaction.ts";
import type { TransactionOptions } from "./txn-types.ts";

const transactionOptions = {
  owner: "text",
  ttlMs: "ms",
  waitMs: "wait",
  retries: "number",
  islands: "flag",
  ...call,
} as const satisfies OptionKinds<TransactionOptions>;

/** The parameters of `client.transaction`, and of a database's. */
export const transactionParameters = [
  ["work", "function"],
  ["options?", transactionOptions],
] as const;

/** `begin` starts one run. */
export async function runTransaction<T, Tx extends RunningTransaction>(
  client: QueueCalls,
  work: (tx: NoInfer<Tx>) => Promise<T>,
  provided: Call<TransactionOptions> | undefined,
  begin: (options: RunOptions) => Tx,
): Promise<T> {
  const options = callOptions(provided);
  const { retries = 0 } = options;
  if (!(retries >= 0)) throw new LockdConfigError("invalid_option", "retries must be 0 or more");
  const { clock, backoff, random } = client.options;
  const limit = limitedSignal(clock, options, "transaction");
  const { signal } = limit;
  let mayRerun = false;
  const run = async (attempt: number): Promise<T> => {
    mayRerun = false;
    const workSignal = new WorkSignal([signal]);
    try {
      const tx = begin(runOptions(clock, options, attempt, workSignal));
      const result = await runOnce(tx, work, signal);
      if (result.kind === "done") return result.value;
      mayRerun = result.again;
      const isOwnFailure = !mayRerun && !tx.mayHaveCommitted && !tx.mayBeAcked && !signal?.aborted;
      if (isOwnFailure) warnOfRepeatedRollback(client, tx.repeatedMessage);
      throw result.error;
    } finally {
      workSignal.end();
    }
  };
  const policy = (error: unknown, failures: number): RetryDecision => {
    if (!mayRerun || failures > retries || signal?.aborted === true) return giveUp(error);
    return retryAfter(backoffPauseMs(backoff, failures, random));
  };
  try {
    return await retry(run, { clock: unasked(clock), signal, policy });
  } finally {
    limit.done();
  }
}

/** Once for each client: such a loop uses up a job's deliveries within seconds. */
function warnOfRepeatedRollback({ shared }: QueueCalls, message: Message | undefined): void {
  const code = "LOCKD_ROLLBACK_REPEATS";
  if (message === undefined || shared.warned.has(code)) return;
  shared.warned.add(code);
  const text =
    `message ${message.messageId} of ${message.queue} is back in its queue again: a rollback ` +
    "after tx.dequeue counts no failure, makes no pause and stores no error";
  const detail = "A consumer with transaction: true, or with a database, does all three.";
  process.emitWarning(text, { type: "LockdWarning", code, detail });
}

type AttemptResult<T> =
  | { readonly kind: "done"; readonly value: T }
  /** `again` says that a rerun is safe and may succeed. */
  | { readonly kind: "failed"; readonly error: unknown; readonly again: boolean };

async function runOnce<T, Tx extends RunningTransaction>(
  tx: Tx,
  work: (tx: Tx) => Promise<T>,
  signal: AbortSignal | undefined,
): Promise<AttemptResult<T>> {
  let blockedLease: HeldLease | undefined;
  let isCommitting = false;
  try {
    signal?.throwIfAborted();
    const value = await untilAborted(work(tx), signal);
    blockedLease = tx.blockedLease;
    isCommitting = true;
    await tx.commit();
    return { kind: "done", value };
  } catch (error) {
    if (!isCommitting) blockedLease = tx.blockedLease;
    if ((!isCommitting && (await tx.rollBack()) === "commit") || tx.isAcked) {
      return { kind: "failed", error: committedBeforeError(tx.txnId, error), again: false };
    }
    // The rollback has not shown what became of the ack.
    if (tx.mayBeAcked) return { kind: "failed", error: asUnknown(error), again: false };
    // A second run could apply the work twice.
    if (tx.mayHaveCommitted || !tx.isWorthRerun(error))
      return { kind: "failed", error, again: false };
    if (blockedLease === undefined) return { kind: "failed", error, again: true };
    // A body that blocked the event loop until its leases expired would do so again.
    return { kind: "failed", error: tooBusyError(blockedLease, error), again: false };
  }
}

/**
 * Wraps the function's error, from which alone the caller would conclude that it was rolled back.
 */
function committedBeforeError(txnId: string, cause: unknown): LockdApiError {
  const detail =
    `transaction ${txnId} was committed, by an ack or by its id, before its function failed; ` +
    "what the function had done until then stands";
  return failure("txn_conflict", detail, { operation: "rollback", outcomeUnknown: true, cause });
}
