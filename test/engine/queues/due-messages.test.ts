import { expect, test, vi } from "vitest";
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

test("a nack during the first scan of a restarted server makes its message due", async () => {
  const { engine, store, clock } = testEngine();
  const ask = { queue: "q", owner: "w", waitSeconds: -1 };
  const { messageId } = await engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  const [held] = await engine.queues.dequeue(ask);
  const { queues } = testEngine({ store, clock }).engine;
  const scan = store.scan.bind(store);
  vi.spyOn(store, "scan").mockImplementation(async (prefix, options) => {
    const page = await scan(prefix, options);
    // The page still shows the message as leased.
    if (page.objects.some(({ name }) => name.endsWith(messageId))) {
      await queues.nack({ ...held, delaySeconds: 0, intent: "defer" });
    }
    return page;
  });
  expect(await queues.dequeue(ask)).toMatchObject([{ messageId }]);
});
