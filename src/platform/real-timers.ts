/**
 * Timers that run under the fake timers of a program's tests. Test runners replace the global
 * functions and those of `node:timers`, possibly before lockd is loaded, so a copy taken at import
 * may be fake already. They leave the methods of the scheduler's class alone.
 */
import timers, { type TimerOptions } from "node:timers";
import { scheduler } from "node:timers/promises";
import { promisify } from "node:util";

/** Node's own function has a getter for its promise form, which the fakes lack. */
const isReal =
  Object.getOwnPropertyDescriptor(timers.setImmediate, promisify.custom)?.get !== undefined;

/** As `setImmediate`. Most calls pass here, so it avoids the scheduler's promises if it can. */
export const nextTurn: (run: () => void) => void = isReal
  ? timers.setImmediate
  : (run) => void scheduler.yield().then(run);

/** As `setTimeout` of `node:timers/promises`. */
export function sleep(delayMs: number, options?: TimerOptions): Promise<void> {
  // `node:test` hides the method behind one on the object. In Bun, the object has no class.
  const { wait = scheduler.wait } = Object.getPrototypeOf(scheduler);
  return wait.call(scheduler, delayMs, options);
}

/** As `setTimeout`. With `ref`, it keeps the process alive. */
export function realTimer(delayMs: number, run: () => void, { ref = true } = {}) {
  const cancelled = new AbortController();
  const { signal } = cancelled;
  sleep(delayMs, { signal, ref }).then(run, () => {});
  // The default reason would cost a stack trace.
  return { cancel: () => cancelled.abort("cancelled") };
}
