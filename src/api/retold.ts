import { apiErrorOf, type LockdApiError } from "./errors.ts";

/** A copy of the error with added details; the original becomes its cause. */
export function retold(
  error: LockdApiError,
  more: { readonly staged?: boolean; readonly outcomeUnknown?: boolean; readonly detail?: string },
): LockdApiError {
  return apiErrorOf(error.code, more.detail ?? error.detail, {
    status: error.status,
    operation: error.operation,
    outcomeUnknown: error.outcomeUnknown,
    endpoint: error.endpoint,
    correlationId: error.correlationId,
    currentVersion: error.currentVersion,
    currentEtag: error.currentEtag,
    retryAfterMs: error.retryAfterMs,
    cause: error,
    ...more,
  });
}
