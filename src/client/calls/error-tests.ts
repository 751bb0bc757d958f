/** Predicates that classify an error, looking through its causes. */
import { errorEntry } from "../../api/error-registry.ts";
import {
  AlreadyExistsError,
  LeaseLostError,
  LockdApiError,
  LockdTransportError,
} from "../../api/errors.ts";

/** Longest chain of causes that is followed, in case it is a cycle. */
const causeDepthMax = 16;

/** True when sending the same request again can succeed. */
export function isRetryable(error: unknown): boolean {
  return some(error, (candidate) => {
    if (candidate instanceof LockdTransportError) return !candidate.fatal;
    if (!(candidate instanceof LockdApiError)) return false;
    return (
      errorEntry(candidate.code)?.retryable ?? (candidate.status === 429 || candidate.status >= 500)
    );
  });
}

/** True when somebody else holds the key: at once (`waiting`), or still at the end of the wait. */
export function isBusy(error: unknown): boolean {
  return some(
    error,
    (candidate) => candidate instanceof LockdApiError && candidate.code === "waiting",
  );
}

/** True when another node owns the store. */
export function isNodePassive(error: unknown): boolean {
  return some(
    error,
    (candidate) => candidate instanceof LockdApiError && candidate.code === "node_passive",
  );
}

/** True when the lease is gone. */
export function isLeaseLost(error: unknown): boolean {
  return some(error, (candidate) => candidate instanceof LeaseLostError);
}

/** True when a create-only acquire found the key. */
export function isAlreadyExists(error: unknown): boolean {
  return some(error, (candidate) => candidate instanceof AlreadyExistsError);
}

/** Tests the error, its causes, and the errors of an AggregateError. */
function some(error: unknown, test: (candidate: unknown) => boolean, depth = 0): boolean {
  if (test(error)) return true;
  if (!(error instanceof Error) || depth >= causeDepthMax) return false;
  if (some(error.cause, test, depth + 1)) return true;
  const inner: unknown[] = error instanceof AggregateError ? error.errors : [];
  return inner.some((cause) => some(cause, test, depth + 1));
}
