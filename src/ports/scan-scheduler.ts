/**
 * Keeps long reads (queries, listings, scrapes and backups) from blocking the event loop. A local
 * store responds without any I/O, so awaiting it lets no other call run.
 */
import { type Clock, type Monotonic, unasked } from "./clock.ts";

/** The time slice of a scan, after which it yields to leases, other calls and other scans. */
const scanSliceMs = 5;

type SlicePosition = "first" | "last";

/**
 * A scan works in time slices, and only one scan gets a slice at a time, so other work (above all
 * leases) waits for at most one slice however many scans are running. Slices go round-robin to
 * certificates, and to the scans of each.
 */
export class ScanScheduler {
  readonly #clock: Clock;
  /** The waiting scans by certificate; the certificate that is served next comes first. */
  readonly #waiting = new Map<string | undefined, (() => void)[]>();
  #isArmed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The pacer for a new scan, which gets a slice at once unless other scans are waiting. */
  newPacer(identity?: string): Pacer {
    return new Pacer(
      this.#clock,
      (position) => this.#nextSlice(identity, position),
      this.#waiting.size > 0,
    );
  }

  /** Resolves when the caller gets its next slice. */
  #nextSlice(identity: string | undefined, position: SlicePosition): Promise<void> {
    return new Promise((resolve) => {
      const queue = this.#waiting.getOrInsert(identity, []);
      if (position === "first") queue.unshift(resolve);
      else queue.push(resolve);
      this.#arm();
    });
  }

  #arm(): void {
    if (this.#isArmed || this.#waiting.size === 0) return;
    this.#isArmed = true;
    unasked(this.#clock).schedule(0, () => {
      this.#isArmed = false;
      const [identity, queue = []] = this.#waiting.entries().next().value ?? [];
      const next = queue.shift();
      this.#waiting.delete(identity);
      if (queue.length > 0) this.#waiting.set(identity, queue);
      this.#arm();
      next?.();
    });
  }
}

/** Tracks one scan's time slice. */
export class Pacer {
  readonly #clock: Clock;
  readonly #nextSlice: (position: SlicePosition) => Promise<void>;
  #sliceBegan: Monotonic | undefined;
  #isNew = true;

  constructor(clock: Clock, nextSlice: (position: SlicePosition) => Promise<void>, waits: boolean) {
    this.#clock = clock;
    this.#nextSlice = nextSlice;
    this.#sliceBegan = waits ? undefined : clock.monotonicMs();
  }

  /** True when the slice is used up. */
  isDue(nowMs: Monotonic): boolean {
    return this.#sliceBegan === undefined || nowMs - this.#sliceBegan >= scanSliceMs;
  }

  /**
   * If the slice is used up, yields to the event loop and waits for the next one. A new scan may
   * be short, so it goes to the front once.
   */
  async restIfDue(): Promise<void> {
    if (!this.isDue(this.#clock.monotonicMs())) return;
    const position = this.#isNew ? "first" : "last";
    this.#isNew = false;
    await this.#nextSlice(position);
    this.#sliceBegan = this.#clock.monotonicMs();
  }
}
