/** Retry policy for broken connections and unavailable servers. */
import { exitCodes } from "../../api/error-registry.ts";
import { LockdApiError, LockdError } from "../../api/errors.ts";
import { exitCodeOf } from "../output/failure-report.ts";

/** The pause doubles with each consecutive failure, up to the maximum. */
const pauseMsFirst = 250;
const pauseMsMax = 30_000;

const transientExits: ReadonlySet<number> = new Set([
  exitCodes.unavailable,
  exitCodes.throttled,
  exitCodes.timeout,
]);

/** True for transient errors, after which the same request may succeed. */
export function isPassing(error: unknown): boolean {
  if (!(error instanceof LockdError)) return false;
  if (error instanceof LockdApiError && error.status >= 500 && error.status !== 501) return true;
  return transientExits.has(exitCodeOf(error)) || error.code === "cas_mismatch";
}

/** Backoff after consecutive failures; honours the server's retry delay, up to the maximum. */
export function reconnectPauseMs(failures: number, error?: unknown): number {
  const own = Math.min(pauseMsMax, pauseMsFirst * 2 ** Math.min(failures, 30));
  const asked = error instanceof LockdApiError ? (error.retryAfterMs ?? 0) : 0;
  return Math.max(own, Math.min(pauseMsMax, asked));
}
