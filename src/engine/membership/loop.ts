/** A background loop that can be woken, and a mutex. */
import { pause } from "../ports/clock.ts";
import { type NodeParts, reasonOf } from "./node-parts.ts";

/** Milliseconds after a step that has failed. */
const retryMs = 1_000;

/** Runs one piece of work at a time, in the order of arrival. */
export class Turns {
  #last: Promise<unknown> = Promise.resolve();

  take<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }
}

/** Repeats a step, which returns the milliseconds until the next one, until the node ends. */
export class Loop {
  readonly #parts: NodeParts;
  readonly #sys: string;
  readonly #step: () => Promise<number>;
  readonly #turns = new Turns();
  #sleep = new AbortController();

  constructor(parts: NodeParts, sys: string, step: () => Promise<number>) {
    this.#parts = parts;
    this.#sys = sys;
    this.#step = step;
    parts.ended.addEventListener("abort", () => this.wake(), { once: true });
  }

  /** Never rejects. */
  async run(): Promise<void> {
    while (!this.#parts.ended.aborted) {
      this.#sleep = new AbortController();
      const delayMs = await this.once();
      await pause(this.#parts.clock, Math.max(0, delayMs), this.#sleep.signal);
    }
  }

  /** Runs the next step now, or right after the one in progress. */
  wake(): void {
    this.#sleep.abort();
  }

  /** Runs one step, after the one in progress. Never rejects. */
  once(): Promise<number> {
    const { ended, telemetry } = this.#parts;
    return this.#turns
      .take(async () => (ended.aborted ? 0 : this.#step()))
      .catch((error: unknown) => {
        const fields = { error: reasonOf(error) };
        if (!ended.aborted) telemetry.warn(this.#sys, `${this.#sys}.failed`, fields);
        return retryMs;
      });
  }
}
