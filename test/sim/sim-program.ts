/** One life of a program that uses the library: a process with a clock of its own. */
import { SimProcess } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";
import { HardwareClock, SimClock } from "./sim-clock.ts";

export class SimProgram {
  readonly process = new SimProcess();
  readonly hardware: HardwareClock;
  readonly clock: SimClock;
  readonly #scheduler: Scheduler;

  /** Its wall clock is `offsetMs` ahead of the true time. */
  constructor(scheduler: Scheduler, offsetMs: number) {
    this.#scheduler = scheduler;
    this.hardware = new HardwareClock(scheduler, { originMs: 1e6, offsetMs, rate: 1 });
    this.clock = new SimClock({ scheduler, hardware: this.hardware, process: this.process });
  }

  get isAlive(): boolean {
    return this.process.up;
  }

  thaw(): void {
    for (const run of this.process.thaw()) this.#scheduler.after(0, run);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.schedule(ms, resolve));
  }
}
