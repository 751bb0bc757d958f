/** The real clock behind the engine's clock port. */
// Not the global one: programs replace that in their tests.
import { performance } from "node:perf_hooks";
import type {
  Instant,
  MachineClock,
  MachineTime,
  Monotonic,
  ScheduledCall,
} from "../ports/clock.ts";
import { bootId, namespaceId } from "./kernel-ids.ts";
import { LeaseClock } from "./lease-clock.ts";
import { realTimer } from "./real-timers.ts";

/**
 * Longest single timer. Timers stop while the machine sleeps, so a longer delay is split up and the
 * remaining time is recomputed after each part. A call that fell due during a sleep thus runs up to
 * this long after waking: Node.js is not told of a sleep.
 */
const timeoutMsMax = 1_000;

export class SystemClock implements MachineClock {
  readonly #leaseClock: LeaseClock;
  #boot: string | undefined;

  constructor(leaseClock: LeaseClock = new LeaseClock()) {
    this.#leaseClock = leaseClock;
  }

  wallMs(): Instant {
    return Date.now() as Instant;
  }

  monotonicMs(): Monotonic {
    return this.#leaseClock.nowMs() as Monotonic;
  }

  busyMs(): number {
    // Not `active`, which is counted only after the first turn of the event loop.
    return performance.now() - performance.eventLoopUtilization().idle;
  }

  read(): MachineTime {
    this.#boot ??= bootOfMachine();
    const { upMs, wallMs } = this.#leaseClock.read();
    return { boot: this.#boot, upMs, wallMs };
  }

  schedule(delayMs: number, run: () => void, isUnasked = false): ScheduledCall {
    if (!isUnasked) return new Timer(this.#leaseClock, delayMs, run);
    // The first of two timers ends the pause, so a test can still skip it with its fake timers.
    const cancel = (): void => {
      for (const timer of timers.splice(0)) timer.cancel();
    };
    const end = (): void => {
      if (timers.length === 0) return;
      cancel();
      run();
    };
    const timers = [realTimer(Math.ceil(delayMs), end), this.schedule(delayMs, end)];
    return { cancel };
  }
}

/**
 * This is a class because V8 may allocate the objects of a literal in the old generation. Each
 * would then keep everything that `run` refers to alive until the next full collection.
 */
class Timer implements ScheduledCall {
  readonly #clock: LeaseClock;
  readonly #until: number;
  readonly #run: () => void;
  #pending: NodeJS.Timeout;

  constructor(clock: LeaseClock, delayMs: number, run: () => void) {
    this.#clock = clock;
    this.#until = clock.nowMs() + delayMs;
    this.#run = run;
    this.#pending = this.#arm(delayMs);
  }

  cancel(): void {
    clearTimeout(this.#pending);
  }

  #arm(leftMs: number): NodeJS.Timeout {
    if (leftMs <= timeoutMsMax)
      return setTimeout(this.#run, Math.ceil(Math.max(0, leftMs))).unref();
    const next = (): void => {
      this.#pending = this.#arm(this.#until - this.#clock.nowMs());
    };
    return setTimeout(next, timeoutMsMax).unref();
  }
}

/** Identifies the boot. Includes the time namespace: a container may count uptime differently. */
function bootOfMachine(): string {
  return `${bootId() ?? ""} ${namespaceId("time") ?? ""}`.trim();
}
