/**
 * The client's one retry loop. It knows nothing about errors: a policy decides after each failure
 * whether another attempt follows, and when. `docs/internals/retries.md` lists the policies.
 */

import { pause } from "../../platform/pause.ts";
import type { Timers } from "../../ports/clock.ts";

export type RetryDecision =
  | { readonly kind: "retry"; readonly pauseMs: number | undefined }
  | { readonly kind: "give-up"; readonly error: unknown };

/** The next attempt starts without a timer, so the policy must bound how often it says this. */
export const retryAtOnce: RetryDecision = { kind: "retry", pauseMs: undefined };

export function retryAfter(pauseMs: number): RetryDecision {
  return { kind: "retry", pauseMs };
}

export function giveUp(error: unknown): RetryDecision {
  return { kind: "give-up", error };
}

/** Decides what follows a failed attempt. `failures` counts those in a row, from 1. */
export type RetryPolicy = (
  error: unknown,
  failures: number,
) => RetryDecision | Promise<RetryDecision>;

export interface RetryOptions {
  readonly clock: Timers;
  /** Ends a pause; the caller then gets the signal's reason. Attempts must watch it themselves. */
  readonly signal?: AbortSignal | undefined;
  readonly policy: RetryPolicy;
  /** Called once, however the attempts end. Unlike `finally`, it costs no promise. */
  readonly onEnd?: () => void;
}

/**
 * Runs `attempt` until it resolves or the policy gives up. Attempts are numbered from 1.
 *
 * @example
 * await retry(() => lockd.status(request), {
 *   clock,
 *   policy: (error, failures) => (failures <= 3 ? retryAfter(100) : giveUp(error)),
 * });
 */
export async function retry<T>(
  attempt: (number: number) => Promise<T>,
  options: RetryOptions,
): Promise<T> {
  try {
    for (let number = 1; ; number += 1) {
      try {
        return await attempt(number);
      } catch (error) {
        const decision = await options.policy(error, number);
        if (decision.kind === "give-up") throw decision.error;
        if (decision.pauseMs === undefined) continue;
        await pause(options.clock, decision.pauseMs, options.signal);
      }
    }
  } finally {
    options.onEnd?.();
  }
}

/** What a policy gets as the error when an `endless` stream ends without one. */
export class StreamEnded extends Error {
  override readonly name = "StreamEnded";
}

export interface StreamRetryOptions extends RetryOptions {
  /** The stream should never end, so its end goes to the policy too, as `StreamEnded`. */
  readonly endless?: boolean;
  /** True if an error that ends the retries should end the stream instead of being thrown. */
  readonly endsQuietly?: (error: unknown) => boolean;
}

/**
 * Yields the items of the stream that `open` returns, and opens a new one after a failure if the
 * policy says so. Each item resets the count of failures. A reader that stops early closes the
 * current stream.
 */
export async function* retryStream<Item>(
  open: () => AsyncIterable<Item> | Promise<AsyncIterable<Item>>,
  options: StreamRetryOptions,
): AsyncGenerator<Item> {
  let items: AsyncIterator<Item> | undefined;
  const readNext = async (): Promise<IteratorResult<Item>> => {
    const current = items ?? (await open())[Symbol.asyncIterator]();
    items = undefined;
    const next = await current.next();
    if (next.done !== true) items = current;
    else if (options.endless === true) throw new StreamEnded("the stream has ended");
    return next;
  };
  try {
    for (;;) {
      const next = await retry(readNext, options);
      if (next.done === true) return;
      yield next.value;
    }
  } catch (error) {
    if (options.endsQuietly?.(error) !== true) throw error;
  } finally {
    await items?.return?.();
  }
}

/** True if `failures` exceeds the allowed number of retries; a negative number allows any. */
export function isExhausted(failures: number, retriesMax: number): boolean {
  return retriesMax >= 0 && failures > retriesMax;
}
