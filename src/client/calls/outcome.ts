/**
 * What a failed commit says about its outcome. An error code says nothing by itself: the same code
 * has several causes, and a repeated request may be refused for what its first attempt did.
 */
import {
  LockdApiError,
  LockdError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import { errorInfo } from "../../api/last-error.ts";
import type { Sending, TransportCall } from "../../api/transport-call.ts";
import { withDetails } from "../../api/with-details.ts";

/** The sentences in which a server names a recorded decision. */
const statement =
  /^transaction \S+ is (?:already decided: (commit|rollback)$|(committed|rolled back), but )/;

/** The decision that the server has recorded, if the error names it. */
export function statedOutcome(error: unknown): Outcome | undefined {
  if (!(error instanceof LockdApiError)) return undefined;
  const [, decided, done] = statement.exec(error.detail) ?? [];
  const word = decided ?? done;
  if (word === undefined) return undefined;
  return word.startsWith("commit") ? "commit" : "rollback";
}

/** Codes with which a server declines a request before it begins. */
const declinedCodes: ReadonlySet<string> = new Set(["node_passive", "shutdown_draining"]);

/** True if the response was lost, or the server failed after it may have recorded the commit. */
export function mayHaveTakenEffect(error: unknown): boolean {
  if (!(error instanceof LockdError)) return false;
  if (error.outcomeUnknown || error.code === "txn_pending") return true;
  return error instanceof LockdApiError && error.status >= 500 && !declinedCodes.has(error.code);
}

/**
 * Returns the error with `outcomeUnknown` set. Any other object, such as an abort's reason, gets
 * the field itself, because programs recognise it by its identity or class.
 */
export function asUnknown(error: unknown): unknown {
  if (!(error instanceof LockdError)) {
    const isObject = typeof error === "object" && error !== null;
    if (isObject && Reflect.set(error, "outcomeUnknown", true)) return error;
    const message = `the call may have taken effect before it failed: ${errorInfo(error).message}`;
    return new LockdTransportError("transport", message, { outcomeUnknown: true, cause: error });
  }
  if (error.outcomeUnknown) return error;
  if (error instanceof LockdApiError) return withDetails(error, { outcomeUnknown: true });
  const { code, message } = error;
  const details = { ...error, outcomeUnknown: true, cause: error };
  if (error instanceof LockdTimeoutError) return new LockdTimeoutError(code, message, details);
  if (!(error instanceof LockdTransportError)) return new LockdError(code, message, details);
  return new LockdTransportError(code === "tls_fatal" ? code : "transport", message, details);
}

/** A new record of whether the call was sent. Only a call that can be aborted needs one. */
export function sendingFor({ signal }: TransportCall): Sending | undefined {
  return signal && { wasSent: false, isAtServer: false };
}

/** The call, with such a record. */
export function withSending(call: TransportCall): TransportCall {
  const sending = sendingFor(call);
  return sending === undefined ? call : { ...call, sending };
}

/** True if the abort is known to have come before any change left the client. */
export function isUnsent(sending: Sending | undefined): boolean {
  return sending?.isAtServer === true && !sending.wasSent;
}

/** Makes a call that commits. An abort does not take back a request that is on its way. */
export function unknownIfAborted<T>(
  provided: TransportCall,
  commit: (call: TransportCall) => Promise<T>,
): Promise<T> {
  const { signal } = provided;
  if (signal === undefined || signal.aborted) return commit(provided);
  const call = withSending(provided);
  return commit(call).catch((error: unknown) => {
    throw signal.aborted && !isUnsent(call.sending) ? asUnknown(error) : error;
  });
}
