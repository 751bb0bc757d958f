/**
 * Who has lately worked on one queue, as far as this process has seen. A worker that neither waits
 * nor holds a message is between two calls, and only this memory shows that it exists.
 */
import { workerAbsenceSecondsMax } from "../../api/queue-workers.ts";
import type { Clock } from "../../ports/clock.ts";

export const workerAbsenceMsMax = workerAbsenceSecondsMax * 1000;

/** Names remembered for one queue; a script that polls may use a new one for each call. */
const namesMax = 1_000;

export class RecentWorkers {
  /** The message that was next at the last look; see `queue-activity.ts`. */
  lastHead:
    | { readonly messageId: string; readonly attempts: number; readonly expiresAtMs: number }
    | undefined;
  readonly #clock: Clock;
  /** By owner name, on the monotonic clock. */
  readonly #seenMs = new Map<string, number>();
  #lastMs = Number.NEGATIVE_INFINITY;
  /** No name can be forgotten before this time, so a full list is not searched for every job. */
  #roomAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Milliseconds since any worker was seen; infinite if none was. */
  get absentMs(): number {
    return this.#clock.monotonicMs() - this.#lastMs;
  }

  /** True if further names may have been left out. */
  get isFull(): boolean {
    return this.#seenMs.size >= namesMax;
  }

  /** Without `owner`: somebody in another process. */
  saw(owner?: string): void {
    this.#lastMs = this.#clock.monotonicMs();
    if (owner === undefined) return;
    if (this.isFull && !this.#seenMs.has(owner)) {
      if (this.#lastMs >= this.#roomAtMs) this.#forgetAbsent();
      if (this.isFull) return;
    }
    this.#seenMs.set(owner, this.#lastMs);
  }

  names(): Iterable<string> {
    this.#forgetAbsent();
    return this.#seenMs.keys();
  }

  #forgetAbsent(): void {
    const oldestMs = this.#clock.monotonicMs() - workerAbsenceMsMax;
    for (const [owner, seenMs] of this.#seenMs) if (seenMs <= oldestMs) this.#seenMs.delete(owner);
    this.#roomAtMs = Math.min(this.#lastMs, ...this.#seenMs.values()) + workerAbsenceMsMax;
  }
}
