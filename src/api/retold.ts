import { apiErrorOf, type LockdApiError } from "./errors.ts";

/** A copy of the error with added details; the original becomes its cause. */
export function retold(
  error: LockdApiError,
  more: { readonly staged?: boolean; readonly outcomeUnknown?: boolean; readonly detail?: string },
): LockdApiError {
  const { status, operation, outcomeUnknown, endpoint, correlationId } = error;
  const { currentVersion, currentEtag, retryAfterMs } = error;
  return apiErrorOf(error.code, more.detail ?? error.detail, {
    ...{ status, operation, outcomeUnknown, endpoint, correlationId },
    ...{ currentVersion, currentEtag, retryAfterMs, cause: error },
    ...more,
  });
}
