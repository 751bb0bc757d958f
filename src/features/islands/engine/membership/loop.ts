/** A background loop that can be woken, and a mutex. */
import { pause } from "../../../../ports/clock.ts";
import { type NodeServices, reasonOf } from "./dependencies.ts";

/** Milliseconds after a step that has failed. */
const retryMs = 1_000;

/** Runs one piece of work at a time, in the order of arrival. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }
}

type Dependencies = Pick<NodeServices, "clock" | "telemetry" | "ended">;

/** Repeats a step, which returns the milliseconds until the next one, until the node ends. */
export class Loop {
  readonly #deps: Dependencies;
  readonly #sys: string;
  readonly #step: () => Promise<number>;
  readonly #mutex = new Mutex();
  #sleep = new AbortController();

  constructor(deps: Dependencies, sys: string, step: () => Promise<number>) {
    this.#deps = deps;
    this.#sys = sys;
    this.#step = step;
    deps.ended.addEventListener("abort", () => this.wake(), { once: true });
  }

  /** Never rejects. */
  async run(): Promise<void> {
    while (!this.#deps.ended.aborted) {
      this.#sleep = new AbortController();
      const delayMs = await this.once();
      await pause(this.#deps.clock, Math.max(0, delayMs), this.#sleep.signal);
    }
  }

  /** Runs the next step now, or right after the one in progress. */
  wake(): void {
    this.#sleep.abort();
  }

  /** Runs one step, after the one in progress. Never rejects. */
  once(): Promise<number> {
    const { ended, telemetry } = this.#deps;
    return this.#mutex
      .run(async () => (ended.aborted ? 0 : this.#step()))
      .catch((error: unknown) => {
        const fields = { error: reasonOf(error) };
        if (!ended.aborted) telemetry.warn(this.#sys, `${this.#sys}.failed`, fields);
        return retryMs;
      });
  }
}
