/** A delivery that nobody saw is undone. */
import { expect, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import { addressOf } from "../../../src/client/queue/message-fields.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = { queue: "q" };
const ask = { ...queue, owner: "w", waitSeconds: -1 };

function setUp() {
  const { engine, clock } = testEngine();
  const { queues } = engine;
  const put = (text: string, more = {}) => queues.enqueue({ ...queue, ...more }, Buffer.from(text));
  const take = async () => (await queues.dequeue(ask))[0] as Delivery;
  return { engine, queues, clock, put, take };
}

test.for(["giveBack", "nack"])("%s restores the due time and the last error", async (how) => {
  const { engine, queues, clock, put, take } = setUp();
  await put("retried");
  await put("delayed", { delaySeconds: 4 });
  await queues.nack({ ...addressOf(await take()), delaySeconds: 2, lastError: "550" });
  for (const text of ["at 1 s", "at 3 s", "at 5 s"]) {
    await clock.advance(1_000);
    await put(text);
    await clock.advance(1_000);
  }
  for (const delivery of await queues.dequeue({ ...ask, pageSize: 5 })) {
    if (how === "giveBack") await queues.giveBack(delivery);
    else await queues.nack({ ...addressOf(delivery), intent: "unseen" });
  }
  const { messages } = await engine.observation.messages(queue);
  expect(messages[0]).toMatchObject({ attempts: 1, failureAttempts: 1, lastError: "550" });
  const page = await queues.dequeue({ ...ask, pageSize: 5 });
  expect(page.map(({ payload }) => Buffer.from(payload as Uint8Array).toString())).toEqual([
    "at 1 s",
    "retried",
    "at 3 s",
    "delayed",
    "at 5 s",
  ]);
});

test("a delivery whose lease ends before its stream hands it out does not count", async () => {
  const { queues, clock, put } = setUp();
  for (const text of ["0", "1", "2"]) await put(text, { maxDeliveries: 1 });
  const seen: number[] = [];
  for await (const delivery of await queues.subscribe({ ...ask, pageSize: 3 })) {
    await queues.ack(addressOf(delivery));
    if (seen.push(delivery.attempts) === 2) await clock.advance(60_000);
  }
  expect(seen).toEqual([1, 1, 1]);
});

test("under a rate, a page has one message", async () => {
  const { queues, clock, put } = setUp();
  for (const text of ["0", "1", "2"]) await put(text);
  await queues.configure({ ...queue, rate: "1000/s" });
  const page = queues.dequeue({ ...ask, waitSeconds: 1, pageSize: 3 });
  await clock.advance(100);
  expect(await page).toHaveLength(1);
});
