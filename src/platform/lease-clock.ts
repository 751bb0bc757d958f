/**
 * The clock that times leases. It never jumps, keeps running while the machine sleeps, and reads
 * the same in every process of the machine, so that a deadline can be passed to the watchdog.
 */
import { uptime } from "node:os";
import { performance } from "node:perf_hooks";

/** Raw clocks in milliseconds; the real ones unless a test says otherwise. */
export interface RawClocks {
  /** Never jumps; on Linux it stands still while the machine sleeps. */
  readonly steadyMs: () => number;
  /** Time since boot, sleep included, but coarse; undefined where the steady clock counts sleep. */
  readonly bootMs: (() => number) | undefined;
  readonly wallMs?: () => number;
}

/** Milliseconds by which two readings of one moment may differ. */
const coarseMs = 20;

function systemClocks(): RawClocks {
  const originMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();
  return {
    steadyMs: () => originMs + performance.now(),
    // Elsewhere uptime follows the wall clock, and the steady clock already counts sleep.
    bootMs: process.platform === "linux" ? () => uptime() * 1_000 : undefined,
  };
}

export class LeaseClock {
  readonly #steadyMs: () => number;
  readonly #bootMs: (() => number) | undefined;
  readonly #wallMs: () => number;
  /** How far time since boot is ahead of the steady clock: the time slept. Only ever grows. */
  #sleptMs = 0;
  /** The wall clock's lead over the steady clock when `#sleptMs` was last checked. */
  #wallAheadMs = Number.NaN;

  constructor(raw: RawClocks = systemClocks()) {
    this.#steadyMs = raw.steadyMs;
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
    const steadyMs = this.#steadyMs();
    const wallMs = this.#wallMs();
    // The wall clock gains on the steady clock after a sleep, but also when it is set. Time since
    // boot tells the two apart, but costs a hundred times as much to read.
    if (!(Math.abs(wallMs - steadyMs - this.#wallAheadMs) < coarseMs)) {
      this.#wallAheadMs = wallMs - steadyMs;
      const aheadMs = (this.#bootMs?.() ?? steadyMs) - steadyMs;
      if (aheadMs > this.#sleptMs + coarseMs) this.#sleptMs = aheadMs;
    }
    return { upMs: steadyMs + this.#sleptMs, wallMs };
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
