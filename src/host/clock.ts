import { readFileSync, readlinkSync } from "node:fs";
// Not the global one: programs replace that in their tests.
import { performance } from "node:perf_hooks";
import { orUndefined } from "../api/or-undefined.ts";
import type {
  Instant,
  MachineClock,
  MachineTime,
  Monotonic,
  ScheduledCall,
} from "../engine/ports/clock.ts";
import { LeaseClock } from "./lease-clock.ts";

/**
 * Longest single timer. Timers stop while the machine sleeps, so a longer delay is split up and the
 * remaining time is recomputed after each part.
 */
const timeoutMsMax = 1_000;

export class SystemClock implements MachineClock {
  readonly #leaseClock = new LeaseClock();
  #boot: string | undefined;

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

  schedule(delayMs: number, run: () => void): ScheduledCall {
    const until = this.#leaseClock.nowMs() + delayMs;
    const arm = (leftMs: number): NodeJS.Timeout => {
      const last = leftMs <= timeoutMsMax;
      const timer = setTimeout(
        () => {
          if (last) run();
          else pending = arm(Math.max(0, until - this.#leaseClock.nowMs()));
        },
        Math.min(Math.ceil(leftMs), timeoutMsMax),
      );
      return timer.unref();
    };
    let pending = arm(Math.max(0, delayMs));
    return { cancel: () => clearTimeout(pending) };
  }
}

/** Identifies the boot. Includes the time namespace: a container may count uptime differently. */
function bootOfMachine(): string {
  const boot = orUndefined(() => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
  const times = orUndefined(() => readlinkSync("/proc/self/ns/time"));
  return `${boot ?? ""} ${times ?? ""}`.trim();
}
