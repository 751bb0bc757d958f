/** Retry policy for broken connections and unavailable servers. */

import { exitCodes } from "../../api/error-registry.ts";
import { LockdApiError, LockdError, LockdTransportError } from "../../api/errors.ts";
import { exitCodeOf } from "../../api/usage-error.ts";
import { doublingPauses } from "../retry/backoff.ts";

/** The pause doubles with each consecutive failure, up to the maximum. */
const pauseMs = doublingPauses(250, 30_000);

const transientExits: ReadonlySet<number> = new Set([
  exitCodes.unavailable,
  exitCodes.throttled,
  exitCodes.timeout,
]);

/** True for transient errors, after which the same request may succeed. */
export function mayRetry(error: unknown): boolean {
  if (!(error instanceof LockdError)) return false;
  if (error instanceof LockdTransportError) return !error.fatal;
  if (error instanceof LockdApiError && error.status >= 500 && error.status !== 501) return true;
  return transientExits.has(exitCodeOf(error)) || error.code === "cas_mismatch";
}

/** True when our certificate, or the lack of one, is refused: asking again soon cannot help. */
export function isRefusal(error: unknown): boolean {
  return exitCodeOf(error) === exitCodes.denied;
}

/** Backoff after consecutive failures; honours the server's retry delay, up to the maximum. */
export function reconnectPauseMs(failures: number, error?: unknown): number {
  return pauseMs(failures + 1, error instanceof LockdApiError ? error.retryAfterMs : 0);
}

/** The pause after a refusal: servers block an address that keeps failing its handshakes. */
export const refusedPauseMs = 60_000;
