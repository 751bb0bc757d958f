/** The retry policy of long-running commands, which outlast broken connections and outages. */

import { exitCodes } from "../../api/error-registry.ts";
import { LockdApiError, LockdError, LockdTransportError } from "../../api/errors.ts";
import { exitCodeOf } from "../../api/usage-error.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { doublingPauses } from "../retry/backoff.ts";
import { giveUp, type RetryPolicy, retryAfter, retryStream, StreamEnded } from "../retry/retry.ts";

/** The pause doubles with each consecutive failure, up to the maximum. */
const pauseMs = doublingPauses(250, 30_000);

const transientExits: ReadonlySet<number> = new Set([
  exitCodes.unavailable,
  exitCodes.throttled,
  exitCodes.timeout,
]);

/** True when the error only means that no message arrived in time. */
export function isEmptyQueue(error: unknown): boolean {
  return error instanceof LockdError && error.code === "waiting";
}

/** True for transient errors, after which the same request may succeed. */
export function mayRetry(error: unknown): boolean {
  if (!(error instanceof LockdError)) return false;
  if (error instanceof LockdTransportError) return !error.fatal;
  if (error instanceof LockdApiError && error.status >= 500 && error.status !== 501) return true;
  return transientExits.has(exitCodeOf(error)) || error.code === "cas_mismatch";
}

/**
 * True when the client's certificate, or the lack of one, is refused: a prompt retry cannot help.
 */
export function isRefusal(error: unknown): boolean {
  return exitCodeOf(error) === exitCodes.denied;
}

/** Backoff after consecutive failures; honours the server's retry delay, up to the maximum. */
export function reconnectPauseMs(failures: number, error?: unknown): number {
  return pauseMs(failures + 1, error instanceof LockdApiError ? error.retryAfterMs : 0);
}

/** The pause after a refusal: servers block an address that keeps failing its handshakes. */
export const refusedPauseMs = 60_000;

interface ReconnectOptions {
  readonly clock: ClientClock;
  readonly signal: AbortSignal;
  /** True for an error that ends the stream although another attempt could succeed. */
  readonly isFinal: (error: unknown) => boolean;
  /** Called for the first of several failures in a row. */
  readonly onOutage: (error: unknown) => void;
}

/**
 * Yields the items of a stream, and reopens it whenever it ends, finds its queue empty or fails
 * transiently. @throws the signal's reason, permanent errors
 */
export function reconnecting<Item>(
  open: () => AsyncIterable<Item>,
  { clock, signal, isFinal, onOutage }: ReconnectOptions,
): AsyncGenerator<Item> {
  const policy: RetryPolicy = (error, failures) => {
    if (signal.aborted) return giveUp(signal.reason);
    const hasEnded = error instanceof StreamEnded;
    const hasFailed = !hasEnded && !isEmptyQueue(error);
    if ((!hasEnded && isFinal(error)) || (hasFailed && !mayRetry(error))) return giveUp(error);
    if (hasFailed && failures === 1) onOutage(error);
    return retryAfter(reconnectPauseMs(failures - 1, error));
  };
  return retryStream(open, { clock, signal, policy, endless: true });
}
