import type { Clock, Monotonic } from "../ports/clock.ts";

/** The time slice of a walk, after which it yields to leases, other calls and other walks. */
const scanSliceMs = 5;

/**
 * Keeps long walks from blocking the event loop. A walk works in time slices, and only one walk of
 * the process gets a slice at a time, so other work (above all leases) waits for at most one slice
 * however many walks are running.
 */
export class ScanTurns {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #isArmed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The pacer for a new walk, which gets a slice at once unless other walks are waiting. */
  newPacer(): Pacer {
    return new Pacer(this.#clock, this, this.#waiting.length > 0);
  }

  /** Resolves when it is the caller's turn, after others had theirs. */
  turn(place: "first" | "last"): Promise<void> {
    return new Promise((resolve) => {
      if (place === "first") this.#waiting.unshift(resolve);
      else this.#waiting.push(resolve);
      this.#arm();
    });
  }

  #arm(): void {
    if (this.#isArmed || this.#waiting.length === 0) return;
    this.#isArmed = true;
    this.#clock.schedule(0, () => {
      this.#isArmed = false;
      const next = this.#waiting.shift();
      this.#arm();
      next?.();
    });
  }
}

/** Tracks one walk's time slice. */
export class Pacer {
  readonly #clock: Clock;
  readonly #turns: ScanTurns;
  #sliceBegan: Monotonic | undefined;
  #isNew = true;

  constructor(clock: Clock, turns: ScanTurns, waits: boolean) {
    this.#clock = clock;
    this.#turns = turns;
    this.#sliceBegan = waits ? undefined : clock.monotonicMs();
  }

  /** True when the slice is used up. */
  isDue(nowMs: Monotonic): boolean {
    return this.#sliceBegan === undefined || nowMs - this.#sliceBegan >= scanSliceMs;
  }

  /**
   * If the slice is used up, yields to the event loop and waits for the next one. A new walk may be
   * short, so it goes to the front of the line once.
   */
  async restIfDue(): Promise<void> {
    if (!this.isDue(this.#clock.monotonicMs())) return;
    const place = this.#isNew ? "first" : "last";
    this.#isNew = false;
    await this.#turns.turn(place);
    this.#sliceBegan = this.#clock.monotonicMs();
  }
}
