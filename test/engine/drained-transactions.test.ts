/** A drain waits for the leases of a transaction, so it must not refuse that one its next key. */
import { expect, test } from "vitest";
import { failure } from "../../src/api/errors.ts";
import { settled } from "../support/manual-clock.ts";
import { testEngine } from "../support/test-engine.ts";

const txnId = "000000000000000000v0";
const otherTxnId = "000000000000000001v0";
const terms = { owner: "w", ttlSeconds: 5, blockSeconds: 0 };
const draining = { code: "shutdown_draining" };

test.for([txnId, undefined])("a holder of a key gets a free one, with id %s", async (named) => {
  const { engine } = testEngine();
  const first = await engine.acquire({ ...terms, key: "a", txnId: named });
  engine.beginDrain(8_000);
  const second = await engine.acquire({ ...terms, key: "b", txnId: first.txnId });
  expect(second.txnId).toBe(first.txnId);
  for (const other of [undefined, otherTxnId]) {
    const acquiring = engine.acquire({ ...terms, key: "c", txnId: other });
    await expect(acquiring).rejects.toMatchObject(draining);
  }
});

test("a holder of a message gets a free key, until its delivery has ended", async () => {
  const { engine, clock } = testEngine();
  await engine.queues.enqueue({ queue: "jobs" }, Buffer.from("{}"));
  await engine.queues.dequeue({ queue: "jobs", owner: "w", txnId, visibilityTimeoutSeconds: 2 });
  engine.beginDrain(8_000);
  const stranger = engine.acquire({ ...terms, key: "a", txnId: otherTxnId });
  await expect(stranger).rejects.toMatchObject(draining);
  await engine.release(await engine.acquire({ ...terms, key: "a", txnId }));
  await clock.advance(3_000);
  await expect(engine.acquire({ ...terms, key: "a", txnId })).rejects.toMatchObject(draining);
});

test("a holder of a key gets a ready message, but neither waits nor subscribes", async () => {
  const { engine } = testEngine();
  await engine.queues.enqueue({ queue: "jobs" }, Buffer.from("{}"));
  await engine.acquire({ ...terms, key: "a", txnId });
  engine.beginDrain(8_000);
  const request = { queue: "jobs", owner: "w", txnId };
  const stranger = engine.queues.dequeue({ ...request, txnId: otherTxnId });
  await expect(stranger).rejects.toMatchObject(draining);
  await expect(engine.queues.subscribe(request)).rejects.toMatchObject(draining);
  expect(await engine.queues.dequeue(request)).toMatchObject([{ txnId }]);
  await expect(engine.queues.dequeue(request)).rejects.toMatchObject(draining);
});

test("a transaction whose lease has ended gets none", async () => {
  const { engine, clock } = testEngine();
  await engine.acquire({ ...terms, key: "a", txnId });
  engine.beginDrain(8_000);
  await clock.advance(6_000);
  await expect(engine.acquire({ ...terms, key: "b", txnId })).rejects.toMatchObject(draining);
});

test.for(["before", "during"])("it waits for a held key from %s the drain", async (since) => {
  const { engine } = testEngine();
  const held = await engine.acquire({ ...terms, key: "b" });
  await engine.acquire({ ...terms, key: "a", txnId });
  // Its transaction holds nothing, so no drain waits for it.
  const first = engine.acquire({ ...terms, key: "b", txnId: otherTxnId }).catch((error) => error);
  if (since === "during") engine.beginDrain(8_000);
  const second = engine.acquire({ ...terms, key: "b", txnId });
  await settled();
  engine.beginDrain(8_000);
  await engine.release(held);
  expect([await first, await second]).toMatchObject([draining, { txnId }]);
});

test("the end of the drain ends that wait, and all grants", async () => {
  const { engine } = testEngine();
  await engine.acquire({ ...terms, key: "b" });
  await engine.acquire({ ...terms, key: "a", txnId });
  engine.beginDrain(8_000);
  const waiting = engine.acquire({ ...terms, key: "b", txnId });
  await settled();
  engine.beginDrain(0);
  await expect(Promise.race([waiting, settled()])).rejects.toMatchObject(draining);
  engine.beginDrain(8_000);
  await expect(engine.acquire({ ...terms, key: "c", txnId })).rejects.toMatchObject(draining);
});

test("a server that hands its store over grants nothing", async () => {
  const { engine } = testEngine();
  await engine.acquire({ ...terms, key: "a", txnId });
  engine.beginDrain(0, () => failure("node_passive", "a standby is taking over"));
  engine.beginDrain(8_000);
  const acquiring = engine.acquire({ ...terms, key: "b", txnId });
  await expect(acquiring).rejects.toMatchObject({ code: "node_passive" });
});
