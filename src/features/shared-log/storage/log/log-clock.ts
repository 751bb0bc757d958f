/**
 * The clock of a shared log. It advances with the machine's uptime and is corrected by the times in
 * the store's responses, so that machines agree to within a second however their own clocks are
 * set. A machine whose wall clock agrees with those responses keeps its own, finer time. A large
 * correction forward is a step, which only this process knows of: the log does not store it.
 */
import type {
  Clock,
  ClockStep,
  Instant,
  MachineClock,
  Monotonic,
} from "../../../../ports/clock.ts";

/** Stores report whole seconds. */
export const resolutionMs = 1_000;

/**
 * The largest backward correction: a fixed part, plus a share of the time since the last response.
 */
const backMsMax = 2_000;
const driftMax = 0.15;

/** A clock that is further ahead runs slower by this share, until the store's has caught up. */
const slewShare = 0.01;

/** A larger correction forward is a step. Whole seconds and drift explain a smaller one. */
const stepMsMin = 2_000;
const stepsMax = 16;

export class LogClock implements Clock {
  steps: readonly ClockStep[] = [];
  /** Set once the tail of the log was seen. Earlier corrections only find the log's time. */
  isSettled = false;
  readonly #machine: MachineClock;
  /** The log's time minus the machine's uptime. */
  #baseMs: number;
  /** The base that the newest frame asked for, when the tail was last seen. */
  #frameBaseMs = Number.NEGATIVE_INFINITY;
  /** The highest base that the last response allowed. */
  #storeBaseMsMax = Number.POSITIVE_INFINITY;
  /** The last jump by which the store's clock has caught up with this one, after a step back. */
  #catchUp: { readonly at: number; readonly byMs: number } | undefined;
  #lastMs = 0;
  #observedUpMs: number | undefined;

  constructor(machine: MachineClock) {
    this.#machine = machine;
    const { upMs, wallMs } = machine.read();
    this.#baseMs = wallMs - upMs;
  }

  wallMs(): Instant {
    this.#lastMs = Math.max(this.#lastMs, Math.floor(this.upMs() + this.#baseMs));
    return this.#lastMs as Instant;
  }

  monotonicMs(): Monotonic {
    return this.#machine.monotonicMs();
  }

  schedule(delayMs: number, run: () => void): ReturnType<Clock["schedule"]> {
    return this.#machine.schedule(delayMs, run);
  }

  upMs(): number {
    return this.#machine.read().upMs;
  }

  /** The store's clock showed `at` at some moment between `sentUpMs` and now. */
  observeStoreTime(at: number, sentUpMs: number): void {
    const upMs = this.upMs();
    const least = at - upMs;
    const most = at + resolutionMs - sentUpMs;
    const lastUpMs = this.#observedUpMs;
    this.#observedUpMs = upMs;
    const caughtUpMs = Math.min(least, this.#baseMs) - this.#storeBaseMsMax;
    if (caughtUpMs > resolutionMs) this.#catchUp = { at, byMs: caughtUpMs };
    this.#storeBaseMsMax = most;
    if (lastUpMs === undefined) {
      if (this.#baseMs < least || this.#baseMs > most) this.#baseMs = least + resolutionMs / 2;
    } else if (this.#baseMs < least) this.#moveForward(least);
    else if (this.#baseMs > most) {
      const sinceMs = upMs - lastUpMs;
      // A large step means that the store's clock was set back. Following would stop all leases.
      const isSmall = this.#baseMs - most <= backMsMax + driftMax * sinceMs;
      this.#baseMs = isSmall ? most : this.#baseMs - slewShare * sinceMs;
    }
  }

  /** The time between two readings of the store's clock. No time passes when that catches up. */
  elapsedMs(fromAt: number, toAt: number): number {
    const { at, byMs } = this.#catchUp ?? { at: 0, byMs: 0 };
    return toAt - fromAt - (fromAt <= at - byMs && at <= toAt + resolutionMs ? byMs : 0);
  }

  /** Moves the clock past a frame that was dated `frameTime` and has been stored for `ageMs`. */
  advancePast(frameTime: number, ageMs: number): void {
    const atLeastMs = frameTime + Math.max(0, ageMs - resolutionMs);
    const baseMs = atLeastMs - this.upMs();
    // If the log leads the store's clock, each response takes that lead back. It is no new step.
    const isKnownLead = baseMs - this.#frameBaseMs <= stepMsMin;
    this.#frameBaseMs = baseMs;
    // A time that this clock has shown itself must not undo a correction made since.
    if (atLeastMs <= this.#lastMs) return;
    if (isKnownLead) this.#baseMs = Math.max(this.#baseMs, baseMs);
    else this.#moveForward(Math.max(this.#baseMs, baseMs));
    this.#lastMs = Math.max(this.#lastMs, frameTime);
  }

  #moveForward(baseMs: number): void {
    const upMs = this.upMs();
    const atMs = Math.max(this.#lastMs, Math.floor(upMs + this.#baseMs));
    const byMs = Math.floor(upMs + baseMs) - atMs;
    this.#baseMs = baseMs;
    if (!this.isSettled || byMs <= stepMsMin) return;
    this.steps = [...this.steps, { atMs, byMs, mayBeDowntime: true }].slice(-stepsMax);
  }
}
