import type { Clock, ScheduledCall } from "../../engine/ports/clock.ts";

const tickMs = 1_000;

/** A tick that is this late means that the process stood still, or the machine. */
const stallMs = 1_000;

/** How long after a stall the connections that piled up meanwhile may take to be worked off. */
const catchUpMs = 5_000;

/** Knows whether the server has just stalled. Clients that gave up on it are not to blame then. */
export class StallWatch {
  readonly #clock: Clock;
  #dueAtMs = Infinity;
  #caughtUpAtMs = -Infinity;
  #timer: ScheduledCall;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#timer = this.#tick();
  }

  get hasStalled(): boolean {
    const nowMs = this.#clock.monotonicMs();
    return nowMs - this.#dueAtMs >= stallMs || nowMs < this.#caughtUpAtMs;
  }

  stop(): void {
    this.#timer.cancel();
  }

  #tick(): ScheduledCall {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#dueAtMs >= stallMs) this.#caughtUpAtMs = nowMs + catchUpMs;
    this.#dueAtMs = nowMs + tickMs;
    return this.#clock.schedule(tickMs, () => {
      this.#timer = this.#tick();
    });
  }
}
