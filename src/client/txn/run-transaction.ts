import { giveUp, retry, retryAfter, retryAtOnce, retryStream, StreamEnded, isExhausted, type RetryDecision } from "../retry/retry.ts";
import { failure, LockdApiError, LockdConfigError, LockdTimeoutError } from "../../api/errors.ts";
import { pause, untilAborted } from "../../platform/pause.ts";
import { type Outcome, tooBusy } from "../acquire-for-update.ts";
import {
  callOptions,
  defaultOwner,
  limitedSignal,
  positiveMs,
  ttlMsDefault,
} from "../call-options.ts";
import { isRetryable } from "../error-tests.ts";
import { type HeldLease, isOwnConflict } from "../held-lease.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import { backoffPauseMs } from "../retry/backoff.ts";
import type { Call } from "../types.ts";
import { mintTxnId } from "./own-txn.ts";
import { RunningTransaction } from "./running-transaction.ts";
import type { Transaction, TransactionOptions } from "./txn-types.ts";

/** Milliseconds that a transaction waits for all of its keys. */
const transactionWaitMsDefault = 30_000;

export async function runTransaction<T>(
  client: QueueCalls,
  work: (tx: Transaction) => Promise<T>,
  given: Call<TransactionOptions> | undefined,
): Promise<T> {
  const options = callOptions(given);
  const { retries = 0, waitMs = transactionWaitMsDefault, correlationId } = options;
  const { owner = defaultOwner(), ttlMs = ttlMsDefault } = options;
  if (!(retries >= 0)) throw new LockdConfigError("invalid_option", "retries must be 0 or more");
  const islands = options.islands === true;
  const terms = { owner, ttlMs: positiveMs("ttlMs", ttlMs), waitMs, islands, correlationId };
  const { clock, backoff, random } = client.options;
  const limit = limitedSignal(clock, options, "transaction");
  const { signal } = limit;
  let mayRerun = false;
  const run = async (attempt: number): Promise<T> => {
    mayRerun = false;
    const txnId = mintTxnId(clock.wallMs());
    const tx = new RunningTransaction(client, { ...terms, txnId, attempt, signal });
    const result = await runOnce(tx, work, signal);
    if (result.kind === "done") return result.value;
    mayRerun = result.again;
    throw result.error;
  };
  const policy = (error: unknown, failures: number): RetryDecision => {
    if (!mayRerun || failures > retries || signal?.aborted === true) return giveUp(error);
    return retryAfter(backoffPauseMs(backoff, failures, random));
  };
  try {
    return await retry(run, { clock, signal, policy });
  } finally {
    limit.done();
  }
}

async function runOnce<T>(
  tx: RunningTransaction,
  work: (tx: Transaction) => Promise<T>,
  signal: AbortSignal | undefined,
): Promise<Outcome<T>> {
  let starved: HeldLease | undefined;
  let isCommitting = false;
  try {
    signal?.throwIfAborted();
    const value = await untilAborted(work(tx), signal);
    starved = tx.starved;
    isCommitting = true;
    await tx.commit();
    return { kind: "done", value };
  } catch (error) {
    if (!isCommitting) starved = tx.starved;
    if ((!isCommitting && (await tx.rollBack()) === "commit") || tx.isAcked) {
      return { kind: "failed", error: committedBefore(tx.txnId, error), again: false };
    }
    // A second run could apply the work twice.
    if (tx.mayHaveCommitted || !isWorthRerun(error)) return { kind: "failed", error, again: false };
    if (starved === undefined) return { kind: "failed", error, again: true };
    // A body that blocked the event loop until its leases expired would do so again.
    return { kind: "failed", error: tooBusy(starved, error), again: false };
  }
}

/** The function's own error would make its caller believe in a rollback. */
function committedBefore(txnId: string, cause: unknown): LockdApiError {
  const detail =
    `transaction ${txnId} was committed, by an ack or by its id, before its function failed; ` +
    "what the function had done until then stands";
  return failure("txn_conflict", detail, { operation: "rollback", outcomeUnknown: true, cause });
}

/** Codes, besides the retryable ones, after which a new run may succeed. */
const rerunCodes: ReadonlySet<string> = new Set([
  "waiting",
  "txn_conflict",
  "lease_required",
  "lease_expired",
  "fencing_mismatch",
  "queue_message_lease_mismatch",
]);

function isWorthRerun(error: unknown): boolean {
  if (error instanceof LockdTimeoutError || isOwnConflict(error)) return true;
  if (error instanceof LockdApiError && rerunCodes.has(error.code)) return true;
  return isRetryable(error);
}
