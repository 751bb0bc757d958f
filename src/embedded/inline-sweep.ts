/**
 * When a process takes its turn at sweeping a store without a server: in the background after it
 * has changed something, or else when it closes the store. A process that only reads never does.
 */
import type { Engine } from "../engine/engine.ts";
import { type Clock, type ScheduledCall, within } from "../ports/clock.ts";
import type { SharedLog } from "../ports/shared-log.ts";

/** No run starts this soon after the first change, so a command does its own work first. */
const firstDelayMs = 1_000;

/** The least pause between two runs of one process, in which its calls go on. */
const pauseMsMin = 20;

/** How long closing waits for a run on a slow store, and then for the run to stop. */
const closeWaitMsMax = 2_000;

/** After a failure, this process does not try again for so long. */
const retryMs = 60_000;

interface InlineSweepOptions {
  readonly engine: Pick<Engine, "takeSweepTurn">;
  readonly clock: Clock;
  /** It would retry the run's requests for minutes before it closes. */
  readonly log?: Pick<SharedLog, "abandon"> | undefined;
  /** As the store's record said when the store was opened. */
  readonly dueInMs: number;
  readonly onFailure?: ((error: unknown) => void) | undefined;
}

export class InlineSweep {
  readonly #options: InlineSweepOptions;
  readonly #signal = { aborted: false };
  #dueMs: number;
  #delayMs = firstDelayMs;
  #timer: ScheduledCall | undefined;
  #running: Promise<void> | undefined;

  constructor(options: InlineSweepOptions) {
    this.#options = options;
    this.#dueMs = options.clock.monotonicMs() + options.dueInMs;
  }

  /** To be called after each call that may have changed the store. */
  changed(): void {
    if (this.#timer !== undefined || this.#running !== undefined || this.#signal.aborted) return;
    const { clock } = this.#options;
    const delayMs = Math.max(this.#delayMs, this.#dueMs - clock.monotonicMs());
    this.#timer = clock.schedule(delayMs, () => this.#start());
  }

  /** Makes the run that is due, if any. Never rejects. */
  async close(): Promise<void> {
    const { clock, log } = this.#options;
    this.#timer?.cancel();
    if (this.#timer !== undefined && this.#dueMs <= clock.monotonicMs()) this.#start();
    if (this.#running !== undefined) await within(clock, closeWaitMsMax, this.#running);
    this.stop();
    if (this.#running !== undefined) await within(clock, closeWaitMsMax, this.#running);
    if (this.#running !== undefined) log?.abandon();
  }

  /** Starts no further run, and ends the current one at its next object. */
  stop(): void {
    this.#signal.aborted = true;
    this.#timer?.cancel();
  }

  #start(): void {
    this.#timer = undefined;
    this.#delayMs = pauseMsMin;
    this.#running = this.#run().then((dueInMs) => {
      this.#dueMs = this.#options.clock.monotonicMs() + dueInMs;
      this.#running = undefined;
      // Much is left to delete, so go on without waiting for the next change.
      if (dueInMs === 0) this.changed();
    });
  }

  async #run(): Promise<number> {
    const { engine, onFailure } = this.#options;
    try {
      return await engine.takeSweepTurn(this.#signal);
    } catch (error) {
      if (!this.#signal.aborted) onFailure?.(error);
      return retryMs;
    }
  }
}
