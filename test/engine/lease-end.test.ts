/** Expiry is stored in whole seconds, yet a lease lasts at least its TTL. */
import { expect, test } from "vitest";
import { testEngine } from "../support/test-engine.ts";

const noWait = { key: "k", owner: "w", blockSeconds: -1, ttlSeconds: 1 };

test("a lease granted or renewed late in a second lasts its whole time", async () => {
  const { engine, clock } = testEngine();
  await clock.advance(900);
  const lease = await engine.acquire(noWait);
  await clock.advance(990);
  expect((await engine.status({ key: "k" })).held).toBe(true);
  await engine.keepAlive({ ...lease, ttlSeconds: 1 });
  await clock.advance(990);
  expect((await engine.status({ key: "k" })).held).toBe(true);
  await clock.advance(1_000);
  expect((await engine.status({ key: "k" })).held).toBe(false);
});

test("a delivery made or extended late in a second lasts its whole time", async () => {
  const { engine, clock } = testEngine();
  const once = { queue: "jobs", owner: "w", waitSeconds: -1 };
  await engine.queues.enqueue({ queue: "jobs" }, Buffer.from("x"));
  await clock.advance(900);
  const [message] = await engine.queues.dequeue({ ...once, visibilityTimeoutSeconds: 1 });
  if (message === undefined) throw new Error("there is a message");
  await clock.advance(990);
  await expect(engine.queues.dequeue(once)).rejects.toMatchObject({ code: "waiting" });
  const { messageId, leaseId, fencingToken, metaEtag, txnId } = message;
  const address = { queue: "jobs", messageId, leaseId, fencingToken, metaEtag, txnId };
  await engine.queues.extend({ ...address, extendBySeconds: 1 });
  await clock.advance(990);
  await expect(engine.queues.dequeue(once)).rejects.toMatchObject({ code: "waiting" });
  await clock.advance(1_000);
  expect(await engine.queues.dequeue(once)).toHaveLength(1);
});
