/** Pauses, and waits that end with a signal. */
import { pause as endOfPause, type Timers } from "../ports/clock.ts";

/** The longest delay that a Node timer accepts. */
export const timerMsMax = 2_147_483_647;

/** Keeps the process alive until it is cleared; not on a manual clock, where that would hang. */
export function keepAwake(clock: Timers): NodeJS.Timeout | undefined {
  return clock.isManual === true ? undefined : setInterval(() => {}, timerMsMax);
}

/**
 * Waits `delayMs`; rejects with the signal's reason as soon as it aborts. Unlike a bare scheduled
 * call it keeps the process alive: a caller that waits for a lease has nothing else that would.
 */
export async function pause(
  clock: Timers,
  delayMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  signal?.throwIfAborted();
  const awake = keepAwake(clock);
  await endOfPause(clock, delayMs, signal);
  // Fake timers that were turned on meanwhile do not clear a real timer.
  clearInterval(awake?.unref());
  signal?.throwIfAborted();
}

/** Settles like `promise`, but rejects with the signal's reason as soon as that aborts. */
export function untilAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise((resolve, reject) => {
    const aborted = (): void => reject(signal.reason);
    signal.addEventListener("abort", aborted, { once: true });
    if (signal.aborted) aborted();
    promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", aborted));
  });
}

/** Settles like `work`, or with undefined once `signal` has been aborted for `graceMs`. */
export async function withinGrace<T>(
  clock: Timers,
  work: Promise<T>,
  signal: AbortSignal,
  graceMs: number,
): Promise<T | undefined> {
  const first = Promise.withResolvers<T | undefined>();
  let grace: AbortController | undefined;
  const begin = (): void => {
    grace = new AbortController();
    const over = (): void => first.resolve(undefined);
    pause(clock, graceMs, grace.signal).then(over, over);
  };
  if (signal.aborted) begin();
  else signal.addEventListener("abort", begin, { once: true });
  try {
    work.then(first.resolve, first.reject);
    return await first.promise;
  } finally {
    grace?.abort();
    signal.removeEventListener("abort", begin);
  }
}

/**
 * How long a lease request keeps running after it is cancelled. A grant that is already being
 * written then still arrives and can be released, instead of being held until it expires.
 */
const inFlightMs = 250;

/** A signal that aborts `afterMs` after `signal`. Its timer does not keep the process alive. */
export function abortLater(signal: AbortSignal, afterMs = inFlightMs): AbortSignal {
  const later = new AbortController();
  const onAbort = (): void => {
    setTimeout(() => later.abort(signal.reason), afterMs).unref();
  };
  if (signal.aborted) onAbort();
  else signal.addEventListener("abort", onAbort, { once: true });
  return later.signal;
}
