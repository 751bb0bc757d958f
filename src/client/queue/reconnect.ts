/** The retry policy of long-running commands, which outlast broken connections and outages. */

import { exitCodes } from "../../api/error-registry.ts";
import { LockdApiError, LockdError, LockdTransportError } from "../../api/errors.ts";
import { exitCodeOf, reasonOf } from "../../api/usage-error.ts";
import {
  type ClientClock,
  type ClientRandom,
  systemClientRandom,
} from "../../platform/client-ports.ts";
import { isProxyResponse } from "../retry/failures.ts";
import { giveUp, type RetryPolicy, retryAfter, retryStream, StreamEnded } from "../retry/retry.ts";
import { restartDefault, restartPauseMs } from "./retry-pauses.ts";

/** Milliseconds for which a command that waits less, or not at all, still outlasts an outage. */
const outageMsMin = 10_000;

/** The transport of a command has made the immediate retries already. */
const commandRestart = { ...restartDefault, immediateRetries: 0 };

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

/** The pause after a refusal: servers block an address that keeps failing its handshakes. */
export const refusedPauseMs = 60_000;

interface OutageOptions {
  readonly clock: ClientClock;
  readonly random?: ClientRandom;
  /** Called for the first of several failures in a row. */
  readonly onOutage: (error: unknown) => void;
}

/** Decides whether a command asks again after a failure, with the pauses of a consumer. */
export class Outages {
  readonly #options: OutageOptions;
  #isFirstRequest = true;
  /** When the current outage began. */
  #sinceMs: number | undefined;

  constructor(options: OutageOptions) {
    this.#options = options;
  }

  get isOngoing(): boolean {
    return this.#sinceMs !== undefined;
  }

  /** A request has succeeded, if only by finding the queue empty. */
  responded(): void {
    this.#isFirstRequest = false;
    this.#sinceMs = undefined;
  }

  /**
   * The pause after so many failures in a row, or undefined to give up: the error is permanent, or
   * the outage has lasted longer than the command would wait for a message.
   */
  failed(error: unknown, failures: number, waitMs = Infinity): number | undefined {
    const { clock, random = systemClientRandom, onOutage } = this.#options;
    // A proxy that refuses the very first request more likely means a wrong address or login.
    if (!mayRetry(error) && (this.#isFirstRequest || !isProxyResponse(error))) return undefined;
    this.#isFirstRequest = false;
    const nowMs = clock.monotonicMs();
    if (this.#sinceMs === undefined) onOutage(error);
    this.#sinceMs ??= nowMs;
    const leftMs = this.#sinceMs + Math.max(waitMs, outageMsMin) - nowMs;
    if (leftMs <= 0) return undefined;
    return Math.min(leftMs, restartPauseMs(commandRestart, random, { failures, error }));
  }
}

interface ReconnectOptions extends OutageOptions {
  readonly signal: AbortSignal;
  /** True for an error that ends the stream although another attempt could succeed. */
  readonly isFinal: (error: unknown) => boolean;
  /** How long the command waits for an item. Default: forever. */
  readonly waitMs?: number;
}

/**
 * Yields the items of a stream, and reopens it whenever it ends, finds its queue empty or fails
 * transiently. @throws the signal's reason, permanent errors
 */
export async function* reconnecting<Item>(
  open: () => AsyncIterable<Item>,
  options: ReconnectOptions,
): AsyncGenerator<Item> {
  const { clock, random = systemClientRandom, signal, isFinal, waitMs } = options;
  const outages = new Outages(options);
  const policy: RetryPolicy = (error, failures) => {
    if (signal.aborted) return giveUp(signal.reason);
    const hasEnded = error instanceof StreamEnded;
    if (!hasEnded && isFinal(error)) return giveUp(error);
    if (hasEnded || isEmptyQueue(error)) {
      outages.responded();
      return retryAfter(restartPauseMs(commandRestart, random, { failures, error }));
    }
    const pauseMs = outages.failed(error, failures, waitMs);
    return pauseMs === undefined ? giveUp(error) : retryAfter(pauseMs);
  };
  for await (const item of retryStream(open, { clock, signal, policy, endless: true })) {
    outages.responded();
    yield item;
  }
}

/** Why a worker takes no messages, with advice where waiting alone may not help. */
export function outageReason(error: unknown): string {
  const isReplaced = error instanceof LockdApiError && error.code === "store_replaced";
  return reasonOf(error) + (isReplaced ? " (restart the worker to use a new store)" : "");
}
