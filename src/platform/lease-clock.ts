/**
 * The clock that times leases. It never jumps, keeps running while the machine sleeps, and reads
 * the same in every process of the machine, so that a deadline can be passed to the watchdog.
 *
 * A process may be paused between any two readings of its raw clocks. So each difference of two
 * readings is taken in the order in which a pause makes it too small, and the largest one counts.
 */
import { uptime } from "node:os";
import { performance } from "node:perf_hooks";

/** Raw clocks in milliseconds; the real ones unless a test says otherwise. */
export interface RawClocks {
  /** Never jumps; on Linux it stands still while the machine sleeps. */
  readonly steadyMs: () => number;
  /** The steady clock from an origin that all processes share; slower to read. */
  readonly sharedMs?: () => number;
  /** Time since boot, sleep included, but coarse; undefined where the steady clock counts sleep. */
  readonly bootMs: (() => number) | undefined;
  readonly wallMs?: () => number;
}

/** Milliseconds by which two readings of one moment may differ. */
const coarseMs = 20;

/** Attempts to read several clocks without a pause between them. */
const attemptsMax = 10;

function systemClocks(): RawClocks {
  return {
    steadyMs: () => performance.now(),
    sharedMs: () => Number(process.hrtime.bigint()) / 1e6,
    // Elsewhere uptime follows the wall clock, and the steady clock already counts sleep.
    bootMs: process.platform === "linux" ? () => uptime() * 1_000 : undefined,
  };
}

export class LeaseClock {
  readonly #steadyMs: () => number;
  /** What makes the steady clock read the same in all processes. */
  readonly #originMs: number;
  readonly #bootMs: (() => number) | undefined;
  readonly #wallMs: () => number;
  /** How far time since boot is ahead of the steady clock: the time slept. Only ever grows. */
  #sleptMs = 0;
  /** The wall clock's lead over the steady clock when `#sleptMs` was last checked. */
  #wallAheadMs = Number.NaN;

  constructor(raw: RawClocks = systemClocks()) {
    const { steadyMs, sharedMs } = raw;
    const sample = (): number => (sharedMs === undefined ? 0 : sharedMs() - steadyMs());
    this.#originMs = Math.max(...Array.from({ length: attemptsMax }, sample));
    this.#steadyMs = steadyMs;
    this.#bootMs = raw.bootMs;
    this.#wallMs = raw.wallMs ?? Date.now;
    this.read();
  }

  /** Milliseconds since an origin that all processes of this machine share. */
  nowMs(): number {
    return this.read().upMs;
  }

  /** `nowMs` together with the wall clock at the same moment. */
  read(): { readonly upMs: number; readonly wallMs: number } {
    for (let attempt = 1; ; attempt += 1) {
      let steadyMs = this.#originMs + this.#steadyMs();
      const wallMs = this.#wallMs();
      // The wall clock gains on the steady clock after a sleep or a pause, and when it is set. Time
      // since boot tells a sleep from the others, but costs a hundred times as much to read.
      const isUnchanged = Math.abs(wallMs - steadyMs - this.#wallAheadMs) < coarseMs;
      if (!isUnchanged) {
        const bootMs = this.#bootMs?.() ?? Number.NEGATIVE_INFINITY;
        steadyMs = this.#originMs + this.#steadyMs();
        // A pause that has hidden some sleep also spoils this lead, so the next attempt looks again.
        this.#wallAheadMs = wallMs - steadyMs;
        if (bootMs - steadyMs > this.#sleptMs + coarseMs) this.#sleptMs = bootMs - steadyMs;
      }
      if (isUnchanged || attempt === attemptsMax) return { upMs: steadyMs + this.#sleptMs, wallMs };
    }
  }

  /** The offset that another process needs to read the same time; see {@link follow}. */
  get sleptMs(): number {
    return this.#sleptMs;
  }

  /** Adopts another process's offset. Time since boot is coarse, so the larger offset wins. */
  follow(sleptMs: number): void {
    this.#sleptMs = Math.max(this.#sleptMs, sleptMs);
  }
}
