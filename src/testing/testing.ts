/** `lockd/testing`: the real engine and library in memory, on a clock that the test advances. */
import { type Lockd, LockdConfigError, type OpenOptions, openLockd } from "../index.ts";
import { pause } from "../platform/pause.ts";
import { nextTurn } from "../platform/real-timers.ts";
import { ManualClock, settled } from "./manual-clock.ts";

/** The options of `openLockd` without `store` and `clock`, and the time at the start. */
export interface TestOptions extends Omit<OpenOptions, "store" | "clock"> {
  /** A date, an ISO 8601 text or milliseconds since 1970. Default: the present. */
  now?: Date | string | number | undefined;
}

/** The time of one test's lockd. It stands still between calls of `advance`. */
export interface TestClock {
  /** The time that lockd sees. */
  now(): Date;
  /**
   * Lets `ms` pass. Everything that falls due happens in order and at its time, and handlers run
   * until they end or wait for something other than lockd. `advance(0)` runs what is due now.
   */
  advance(ms: number): Promise<void>;
  /** For a handler that takes time: resolves after `ms` on this clock, or rejects with `signal`. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

/** What `openTestLockd` returns. */
export interface TestLockd {
  readonly lockd: Lockd;
  readonly clock: TestClock;
}

class TestTime extends ManualClock {
  readonly isManual = true;

  /** The engine yields with a delay of 0 in long calls, which must end without an `advance`. */
  override schedule(delayMs: number, run: () => void) {
    // Like a real clock, this one shows whole milliseconds only: ids and records hold its time.
    const timer = super.schedule(Math.ceil(delayMs), run);
    if (delayMs <= 0) nextTurn(() => void this.advance(0));
    return timer;
  }
}

/**
 * Opens a new, empty lockd in memory. Nothing in it keeps the process alive.
 *
 * @example
 * const { lockd, clock } = await openTestLockd();
 * await lockd.enqueue("mails", "hello", { delayMs: 60_000 });
 * await clock.advance(60_000);
 * @throws LockdConfigError
 */
export async function openTestLockd(options: TestOptions = {}): Promise<TestLockd> {
  const { now = Date.now(), ...rest } = options;
  if ("store" in rest || "clock" in rest) {
    throw new LockdConfigError("invalid_option", "openTestLockd has its own store and clock");
  }
  const time = new TestTime(new Date(now).getTime());
  // Ids hold the time as an unsigned 32-bit number of seconds.
  if (!(time.wallMs() >= Date.UTC(2000) && time.wallMs() < Date.UTC(2100))) {
    const rule = 'a time from 2000 to 2099, such as "2030-01-01T00:00:00Z"';
    throw new LockdConfigError("invalid_option", `openTestLockd: now must be ${rule}, not ${now}`);
  }
  // Steps of the golden ratio spread the jitter of retries evenly, and alike in every run.
  let draws = 0;
  const random = { fraction: () => (++draws * 0.618_034) % 1 };
  const lockd = await openLockd({ random, ...rest, store: "mem://", clock: time });
  const close = lockd.close.bind(lockd);
  lockd.close = async (closeOptions) => {
    const closing = close(closeOptions);
    // A handler that hangs gets `closeTimeoutMs`, which nobody else would let pass.
    const isSlow = await Promise.race([closing, settled().then(() => true)]);
    if (isSlow) await Promise.all([closing, time.advance(2 * (rest.closeTimeoutMs ?? 5_000))]);
  };
  const clock: TestClock = {
    now: () => new Date(time.wallMs()),
    advance: async (ms) => await time.advance(checkedMs("advance", ms)),
    sleep: async (ms, signal) => await pause(time, checkedMs("sleep", ms), signal),
  };
  return { lockd, clock };
}

function checkedMs(method: string, ms: number): number {
  if (Number.isSafeInteger(ms) && ms >= 0) return ms;
  const rule = "whole milliseconds from 0 up, such as 60_000";
  throw new LockdConfigError("invalid_option", `clock.${method} takes ${rule}, not ${String(ms)}`);
}
