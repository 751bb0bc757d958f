/** What a failed attempt says about the server, and about the effect of the request. */
import { LockdApiError, LockdError, LockdTransportError } from "../../api/errors.ts";
import type { AttemptEffect } from "./may-resend.ts";

/** What an error tells the caller about all attempts so far. */
export interface AttemptSummary {
  readonly endpoints: readonly string[];
  readonly outcomeUnknown: boolean;
}

/** How an attempt at a server has failed, as its transport saw it. */
export interface AttemptFailure {
  /**
   * - `response`: lockd or a proxy responded with an error status.
   * - `no-response`: there was no connection, it broke, or the time ran out.
   * - `tls-refusal`: TLS was refused, and will be the next time too.
   * - `broken-stream`: the response had begun, and broke off before its first item.
   */
  readonly kind: "response" | "no-response" | "tls-refusal" | "broken-stream";
  readonly effect: AttemptEffect;
  /** The error in a response with a status from 500 up. */
  readonly serverError?: LockdApiError | undefined;
  /** The error for the caller, in case the call ends with this failure. */
  toError(summary: AttemptSummary): LockdError;
}

/** Takes a classified failure from an attempt to its policy. Callers never see it. */
export class AttemptFailed<Failure = AttemptFailure> {
  readonly failure: Failure;

  constructor(failure: Failure) {
    this.failure = failure;
  }
}

/** The effect of a request that got this response. `onlyStages`: see `Operation.stages`. */
export function effectOf(serverError: unknown, onlyStages: boolean): AttemptEffect {
  if (serverError === undefined || isLeaving(serverError)) return "refused";
  // An island stages nothing before it has enlisted with the leader.
  return onlyStages && lacksLeader(serverError) ? "refused" : "unknown";
}

/** True if the server does not own its store, and so has done nothing. */
export function isPassive(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "node_passive";
}

/** True if the server has given up the store, or is about to. */
export function isLeaving(error: unknown): boolean {
  if (!(error instanceof LockdApiError)) return false;
  return error.code === "node_passive" || error.code === "shutdown_draining";
}

/** True if the islands are electing a leader. Without a hint, `tc_unavailable` has other causes. */
export function lacksLeader(error: unknown): boolean {
  if (!(error instanceof LockdApiError)) return false;
  if (error.code === "tc_unavailable") return (error.retryAfterMs ?? 0) > 0;
  return error.code === "tc_not_leader";
}

/** True for an error page that is not lockd's. It does not prove that the request is wrong. */
export function isProxyResponse(error: unknown): boolean {
  return error instanceof LockdApiError && error.code.startsWith("http_");
}

/**
 * True if a proxy says that it got no response from lockd. As after a broken connection, the
 * request may have been carried out.
 */
export function isGatewayFailure(
  error: unknown,
): error is LockdApiError & { code: `http_${number}` } {
  if (!(error instanceof LockdApiError) || !isProxyResponse(error)) return false;
  return error.status >= 500 && error.status !== 501;
}

/** True if lockd did not respond, and may do so the next time. */
export function isUnreachable(error: unknown): boolean {
  return error instanceof LockdTransportError ? !error.fatal : isGatewayFailure(error);
}

/** The pause that the server asks for with `Retry-After`. */
export function hintMsOf(error: unknown): number | undefined {
  return error instanceof LockdApiError ? error.retryAfterMs : undefined;
}

/** True if the engine in this process has found that a server owns its store. */
export function isOwned(error: unknown): boolean {
  return error instanceof LockdError && error.code === "store_owned";
}
