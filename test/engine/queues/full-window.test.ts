/** While a subscriber's window is full, messages that become ready must not cause busy polling. */
import { expect, test } from "vitest";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";

test.each([
  ["becomes due", { delaySeconds: 5 }],
  ["expires", { ttlSeconds: 5 }],
  ["has used up its deliveries", { maxDeliveries: 1 }],
])("no timer runs for a message that %s", async (_, how) => {
  const { clock, engine } = testEngine();
  const { queues } = engine;
  const lapses = "maxDeliveries" in how;
  if (lapses) {
    await queues.enqueue({ queue, ...how }, Buffer.from("waits"));
    await queues.dequeue({ queue, owner: "lost", visibilityTimeoutSeconds: 5 });
  }
  await queues.enqueue({ queue }, Buffer.from("taken"));
  const request = { queue, owner: "busy", pageSize: 1, visibilityTimeoutSeconds: 600 };
  const stream = await queues.subscribe(request);
  const deliveries = stream[Symbol.asyncIterator]();
  await deliveries.next();
  const next = deliveries.next();
  if (!lapses) await queues.enqueue({ queue, ...how }, Buffer.from("waits"));
  let timers = 0;
  const { schedule } = clock;
  clock.schedule = (delayMs, run) => {
    timers += 1;
    return schedule.call(clock, delayMs, run);
  };
  await clock.advance(10_000);
  expect(timers).toBeLessThan(10);
  await stream.close();
  await next;
  await engine.close();
});
