/** A machine whose process, steady clock and wall clock can each stand still. */
import type { Instant, MachineClock, Monotonic } from "../../../src/ports/clock.ts";
import { SimProcess } from "../process.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";
import type { StoreLink } from "./sim-blobs.ts";

/** What is paused: only the process; its timers too; or the machine with all its clocks. */
export type PauseKind = "freeze" | "sleep" | "clocks-stop";

export class Machine {
  readonly process = new SimProcess();
  readonly link: StoreLink = { state: "works" };
  readonly #scheduler: Scheduler;
  readonly #claimMs: number;
  readonly #rate: number;
  /** On some systems only the wall clock shows that the machine slept. */
  readonly #upCountsSleep: boolean;
  #wallOffsetMs: number;
  #sleptMs = 0;
  #stoppedMs = 0;
  #paused: { readonly how: PauseKind; readonly sinceMs: number } | undefined;
  #misledUpMs = -Infinity;

  constructor(scheduler: Scheduler, rng: Rng, claimMs: number, rate = rng.pick([0.9, 1, 1.1])) {
    this.#claimMs = claimMs;
    this.#scheduler = scheduler;
    this.#rate = rate;
    this.#upCountsSleep = rng.chance(0.7);
    this.#wallOffsetMs = rng.pick([0, 0, -3_600_000, 3_600_000]);
  }

  /**
   * True while a lease may be running that began before a pause which no clock here has counted.
   */
  get isMisled(): boolean {
    return this.#upMs() - this.#misledUpMs < this.#claimMs;
  }

  /** The store has counted time that no clock here has. */
  mislead(): void {
    this.#misledUpMs = this.#upMs();
  }

  pause(how: PauseKind): void {
    this.#paused = { how, sinceMs: this.#scheduler.now };
    this.process.freeze();
  }

  resume(): void {
    if (this.#paused === undefined) return;
    const { how, sinceMs } = this.#paused;
    this.#paused = undefined;
    if (how === "sleep") this.#sleptMs += this.#scheduler.now - sinceMs;
    if (how === "clocks-stop") {
      this.#stoppedMs += this.#scheduler.now - sinceMs;
      this.mislead();
    }
    for (const run of this.process.thaw()) this.#scheduler.after(0, run);
  }

  setWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
    if (byMs < 0 && !this.#upCountsSleep) this.mislead();
  }

  /** The clock port of the current run of the process. */
  clock(): MachineClock {
    const { process } = this;
    const { life } = process;
    const wallMs = (): Instant =>
      Math.floor(epochMs + this.#wallOffsetMs + this.#scheduler.now - this.#stoppedMs) as Instant;
    return {
      wallMs,
      monotonicMs: () => this.#steadyMs() as Monotonic,
      read: () => ({ boot: "", upMs: this.#upMs(), wallMs: wallMs() }),
      schedule: (delayMs, run) => {
        const dueMs = this.#steadyMs() + delayMs;
        let isCancelled = false;
        // A timer that finds its clock behind, after sleep, waits for the rest.
        const wait = (leftMs: number) =>
          this.#scheduler.after(leftMs / this.#rate + 0.001, () => process.deliver(life, ring));
        const ring = (): void => {
          if (isCancelled) return;
          if (this.#steadyMs() >= dueMs) run();
          else event = wait(dueMs - this.#steadyMs());
        };
        let event = wait(delayMs);
        return {
          cancel: () => {
            isCancelled = true;
            event.cancelled = true;
          },
        };
      },
    };
  }

  #steadyMs(): number {
    return (this.#scheduler.now - this.#stoppedMs - this.#sleptMs) * this.#rate;
  }

  #upMs(): number {
    return this.#steadyMs() + (this.#upCountsSleep ? this.#sleptMs : 0);
  }
}
