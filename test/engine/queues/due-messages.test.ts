import { expect, test } from "vitest";
import type { Instant } from "../../../src/ports/clock.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { testEngine } from "../../support/test-engine.ts";

/** Real timers may fire a moment early: this clock is behind for its next few readings. */
class LateClock extends ManualClock {
  lateReadings = 0;

  override wallMs(): Instant {
    if (this.lateReadings === 0) return super.wallMs();
    this.lateReadings -= 1;
    return (super.wallMs() - 1) as Instant;
  }
}

test.each([1, 2, 3])(
  "a waiting consumer gets a message that falls due after %i readings of the clock",
  async (readings) => {
    const clock = new LateClock();
    const { queues } = testEngine({ clock }).engine;
    await queues.enqueue({ queue: "q", delaySeconds: 2 }, Buffer.from("x"));
    let delivered = 0;
    void queues.dequeue({ queue: "q", owner: "w", waitSeconds: 120 }).then((page) => {
      delivered = page.length;
    });
    await clock.advance(1_999);
    clock.lateReadings = readings;
    await clock.advance(100);
    expect(delivered).toBe(1);
  },
);
