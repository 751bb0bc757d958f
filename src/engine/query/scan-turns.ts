import type { Clock, Monotonic } from "../ports/clock.ts";

/** The time slice of a walk, after which it yields to leases, other calls and other walks. */
const scanSliceMs = 5;

type Place = "first" | "last";

/**
 * Keeps long walks from blocking the event loop. A walk works in time slices, and only one walk of
 * the process gets a slice at a time, so other work (above all leases) waits for at most one slice
 * however many walks are running. Certificates take turns, and so do the walks of each.
 */
export class ScanTurns {
  readonly #clock: Clock;
  /** By certificate, in the order of their turns. */
  readonly #waiting = new Map<string | undefined, (() => void)[]>();
  #isArmed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The pacer for a new walk, which gets a slice at once unless other walks are waiting. */
  newPacer(identity?: string): Pacer {
    return new Pacer(this.#clock, (place) => this.#turn(identity, place), this.#waiting.size > 0);
  }

  /** Resolves when it is the caller's turn, after others had theirs. */
  #turn(identity: string | undefined, place: Place): Promise<void> {
    return new Promise((resolve) => {
      const line = this.#waiting.get(identity) ?? [];
      this.#waiting.set(identity, line);
      if (place === "first") line.unshift(resolve);
      else line.push(resolve);
      this.#arm();
    });
  }

  #arm(): void {
    if (this.#isArmed || this.#waiting.size === 0) return;
    this.#isArmed = true;
    this.#clock.schedule(0, () => {
      this.#isArmed = false;
      const [identity, line = []] = this.#waiting.entries().next().value ?? [];
      const next = line.shift();
      this.#waiting.delete(identity);
      if (line.length > 0) this.#waiting.set(identity, line);
      this.#arm();
      next?.();
    });
  }
}

/** Tracks one walk's time slice. */
export class Pacer {
  readonly #clock: Clock;
  readonly #turn: (place: Place) => Promise<void>;
  #sliceBegan: Monotonic | undefined;
  #isNew = true;

  constructor(clock: Clock, turn: (place: Place) => Promise<void>, waits: boolean) {
    this.#clock = clock;
    this.#turn = turn;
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
    await this.#turn(place);
    this.#sliceBegan = this.#clock.monotonicMs();
  }
}
