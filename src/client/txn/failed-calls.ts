/** What a failed call of its body means for a transaction. */
import { failure, LockdApiError, LockdConfigError, type LockdError } from "../../api/errors.ts";

/** An `enqueueMany` that may have staged only some of its messages: it runs, or has failed. */
export interface Unfinished {
  readonly queue: string;
  cause?: unknown;
}

/** Call it before a commit, also if the body has caught the error. @throws txn_conflict */
export function assertFinished(txnId: string, [call]: ReadonlySet<Unfinished>): void {
  if (call === undefined) return;
  const message =
    `transaction ${txnId} cannot commit: enqueueMany into ${call.queue} did not finish, and may ` +
    "have staged only some of its messages";
  throw failure("txn_conflict", message, { operation: "commit", cause: call.cause });
}

/** True when a failed call surely took or staged no message: it was refused, or never sent. */
export function hadNoEffect(error: unknown): boolean {
  if (error instanceof LockdApiError) return !error.outcomeUnknown && !error.enqueued;
  return error instanceof LockdConfigError && !error.enqueued;
}

export function lostDequeueError(
  txnId: string,
  { queue, cause }: { readonly queue: string; readonly cause: unknown },
): LockdError {
  const message =
    `transaction ${txnId} was rolled back: the response to a dequeue from ${queue} was lost, and ` +
    "with it perhaps a message; run the transaction again";
  return failure("txn_conflict", message, { operation: "commit", cause });
}
