import { ManualClock as ShippedClock } from "../../src/testing/manual-clock.ts";

export { settled } from "../../src/testing/manual-clock.ts";

/** The clock of `lockd/testing`, with the faults of a machine. */
export class ManualClock extends ShippedClock {
  #busyMs = 0;

  constructor() {
    super(1_700_000_000_000);
  }

  /** The number of pending timers. */
  get scheduled(): number {
    return this.pending.size;
  }

  /** Drops all timers, as if the process had died. */
  forgetAll(): void {
    this.pending.clear();
  }

  /** The machine sleeps: what falls due meanwhile runs when it is awake again. */
  async sleep(ms: number): Promise<void> {
    this.nowMs += ms;
    await this.advance(0);
  }

  /** Simulates blocking the thread for `ms`: timers that fall due run only afterwards. */
  work(ms: number): void {
    this.nowMs += ms;
    this.#busyMs += ms;
  }

  busyMs(): number {
    return this.#busyMs;
  }
}
