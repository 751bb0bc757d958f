import { nextTurn } from "../platform/real-timers.ts";
import type { Clock, Instant, Monotonic, ScheduledCall } from "../ports/clock.ts";

/** Lets all pending promise callbacks run. */
export async function settled(): Promise<void> {
  for (let turn = 0; turn < 3; turn += 1) await new Promise<void>((resolve) => nextTurn(resolve));
}

/** A clock that stands still until a test advances it. */
export class ManualClock implements Clock {
  protected nowMs: number;
  /** In the order of scheduling, which decides between timers of the same time. */
  protected readonly pending = new Set<{ readonly atMs: number; readonly run: () => void }>();

  constructor(startMs: number) {
    this.nowMs = startMs;
  }

  wallMs(): Instant {
    return this.nowMs as Instant;
  }

  /** Differs from the wall time, so that a test notices code that confuses the two. */
  monotonicMs(): Monotonic {
    return (this.nowMs - 1_000_000_000) as Monotonic;
  }

  schedule(delayMs: number, run: () => void): ScheduledCall {
    const timer = { atMs: this.nowMs + delayMs, run };
    this.pending.add(timer);
    return { cancel: () => void this.pending.delete(timer) };
  }

  /** Advances time, running due timers in order, including those that they schedule. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.nowMs + ms;
    for (;;) {
      await settled();
      const timers = [...this.pending].filter(({ atMs }) => atMs <= untilMs);
      const [due] = timers.sort((one, other) => one.atMs - other.atMs);
      if (due === undefined) break;
      this.pending.delete(due);
      this.nowMs = Math.max(this.nowMs, due.atMs);
      due.run();
    }
    this.nowMs = Math.max(this.nowMs, untilMs);
    await settled();
  }
}
