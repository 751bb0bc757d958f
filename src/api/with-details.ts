import { apiErrorOf, LockdApiError, LockdError } from "./errors.ts";

/** A copy of the error with added details; the original becomes its cause. */
export function withDetails(
  error: LockdApiError,
  more: { readonly staged?: boolean; readonly outcomeUnknown?: boolean; readonly detail?: string },
): LockdApiError {
  return apiErrorOf(error.code, more.detail ?? error.detail, { ...error, cause: error, ...more });
}

/** Runs `step` for one item of a request's list. Its error then begins like `messages[3]:`. */
export function forItem<Result>(list: string, index: number, step: () => Result): Result {
  try {
    return step();
  } catch (error) {
    if (!(error instanceof LockdApiError)) throw error;
    throw withDetails(error, { detail: `${list}[${index}]: ${error.detail}` });
  }
}

/** A copy of a lockd error of any class, for one of several callers; other errors as they are. */
export function copyOfError(
  error: unknown,
  more: Partial<Pick<LockdError, "correlationId" | "enqueued" | "outcomeUnknown">>,
): unknown {
  if (!(error instanceof LockdError)) return error;
  const copy = new Error(error.message, error.cause === undefined ? {} : { cause: error.cause });
  return Object.assign(Object.setPrototypeOf(copy, Object.getPrototypeOf(error)), error, more);
}
