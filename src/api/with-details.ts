import { apiErrorOf, type LockdApiError } from "./errors.ts";

/** A copy of the error with added details; the original becomes its cause. */
export function withDetails(
  error: LockdApiError,
  more: { readonly staged?: boolean; readonly outcomeUnknown?: boolean; readonly detail?: string },
): LockdApiError {
  return apiErrorOf(error.code, more.detail ?? error.detail, { ...error, cause: error, ...more });
}
