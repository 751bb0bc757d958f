/** What joins the id of an implicit lease or delivery: the cases that need a scripted store. */
import { expect, test } from "vitest";
import { stateKeyOf } from "../../../src/api/names.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { recordName } from "../../../src/engine/keys/key-record.ts";
import { batchStepsMax, StoreFailure } from "../../../src/ports/store.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const body = Buffer.from("{}");
const owner = "w";

async function statefulJob(engine: Engine) {
  await engine.queues.enqueue({ queue: "in" }, body);
  const request = { queue: "in", owner, waitSeconds: -1, withState: true };
  const [delivery] = await engine.queues.dequeue(request);
  if (delivery?.state === undefined) throw new Error("no delivery");
  const state = { ...delivery.state, key: stateKeyOf(delivery), txnId: delivery.txnId };
  await engine.update(state, body);
  return { txnId: delivery.txnId, state };
}

test("a commit by id that names only the state of a job leaves it alone", async () => {
  const { engine } = testEngine();
  const { txnId, state } = await statefulJob(engine);
  const participants = [{ namespace: "default", key: state.key }];
  await engine.transactions.decide({ txnId, state: "commit", participants });
  expect(await engine.status(state)).toMatchObject({ held: true });
});

test("after a rollback under a stateful job's id, the next key gets a new id", async () => {
  const { engine } = testEngine();
  const { txnId } = await statefulJob(engine);
  const first = await engine.acquire({ key: "a", owner, txnId });
  await engine.release({ ...first, rollback: true });
  const second = await engine.acquire({ key: "b", owner, txnId });
  await expect(engine.update(second, body)).resolves.toMatchObject({ newVersion: 1 });
});

test("an expiry does not discard a change whose commit is recorded but not applied", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const { engine } = testEngine({ store });
  const lease = await engine.acquire({ key: "k", owner });
  await engine.update(lease, body);
  for (let at = 0; at < batchStepsMax; at += 1) {
    await engine.queues.enqueue({ queue: "out", txnId: lease.txnId }, body);
  }
  // The first write finds the record. The lease becomes explicit, and the outcome is recorded.
  const failure = new StoreFailure("corrupt", "the process dies here");
  const works = Array.from({ length: 3 }, () => ({ kind: "work" }) as const);
  store.scripts.push(...works, ...Array(1_000).fill({ kind: "fail", failure }));
  await expect(engine.release(lease)).rejects.toThrow();
  await engine.close();
  store.scripts.length = 0;
  const next = testEngine({ store });
  await next.clock.advance(60_000);
  expect(await next.engine.acquire({ key: "k", owner })).toMatchObject({ version: 1 });
});

test("without a server, a lock cycle and a job read no record of a transaction", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const { engine } = testEngine({ store });
  const names: string[] = [];
  const get = store.get.bind(store);
  store.get = (name) => {
    names.push(name);
    return get(name);
  };
  const lease = await engine.acquire({ key: "k", owner });
  await engine.update(lease, body);
  await engine.keepAlive(lease);
  await engine.release(lease);
  await engine.queues.enqueue({ queue: "in" }, body);
  for (const delivery of await engine.queues.dequeue({ queue: "in", owner, waitSeconds: -1 })) {
    await engine.queues.extend(delivery);
    await engine.queues.ack(delivery);
  }
  expect([...new Set(names.map((name) => name.split("/")[0]))]).not.toContain("t");
  expect(names).toContain(recordName("default", "k"));
});

test("a damaged key does not fail a join after a restart", async () => {
  const { engine: before, store } = testEngine();
  const { txnId } = await before.acquire({ key: "first", owner });
  await before.acquire({ key: "damaged", owner });
  const name = recordName("default", "damaged");
  const stored = store.objects.get(name);
  if (stored === undefined) throw new Error("no record");
  store.objects.set(name, { ...stored, bytes: Buffer.from("rubbish") });
  const { engine } = testEngine({ store });
  await expect(engine.acquire({ key: "second", owner, txnId })).resolves.toMatchObject({ txnId });
});

test("an acquire fails if the store cannot make the first lease a participant", async () => {
  const { engine, store } = testEngine();
  const first = await engine.acquire({ key: "first", owner });
  await engine.update(first, body);
  store.scripts.push({ kind: "work" }, { kind: "fail", failure: new StoreFailure("full", "full") });
  const request = { key: "second", owner, txnId: first.txnId, idempotencyKey: "x".repeat(16) };
  await expect(engine.acquire(request)).rejects.toMatchObject({ outcomeUnknown: true });
  await engine.release({ ...(await engine.acquire(request)), decide: true });
  expect(await engine.status({ key: "first" })).toMatchObject({ held: false, version: 1 });
});

test("a message lives as long as its delivery, also after one from another process", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const { engine, clock } = testEngine({ store });
  await engine.queues.enqueue({ queue: "in" }, body);
  const request = { queue: "in", owner, waitSeconds: -1, visibilityTimeoutSeconds: 600 };
  const [{ txnId = "" } = {}] = await engine.queues.dequeue(request);
  await testEngine({ store }).engine.queues.enqueue({ queue: "out", txnId }, body);
  await engine.queues.enqueue({ queue: "out", txnId }, body);
  await clock.advance(590_000);
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "pending" });
});

test("a replay reports the commit that has got ahead of its rollback at the deadline", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const holder = testEngine({ store });
  const other = testEngine({ store });
  const lease = await holder.engine.acquire({ key: "k", owner, ttlSeconds: 600 });
  const { txnId } = lease;
  await other.engine.queues.enqueue({ queue: "out", txnId }, body);
  await other.clock.advance(31_000);
  store.scripts.push({
    kind: "after",
    rival: () => holder.engine.release({ ...lease, decide: true }),
  });
  expect(await other.engine.transactions.replay({ txnId })).toMatchObject({ state: "commit" });
});

async function plainJob(engine: Engine) {
  await engine.queues.enqueue({ queue: "in" }, body);
  const request = { queue: "in", owner, waitSeconds: -1, visibilityTimeoutSeconds: 600 };
  const [delivery] = await engine.queues.dequeue(request);
  if (delivery === undefined) throw new Error("no delivery");
  return delivery;
}

test("an ack succeeds, and leaves the messages under its id to their database", async () => {
  const { engine } = testEngine();
  const delivery = await plainJob(engine);
  const { txnId } = delivery;
  await engine.queues.enqueue({ queue: "out", txnId }, body);
  await engine.transactions.decide({ txnId, state: "pending", decider: "shop" });
  await expect(engine.queues.ack(delivery)).resolves.toMatchObject({ acked: true });
  expect(await engine.transactions.explain({ txnId })).toMatchObject({ state: "pending" });
});

test("a delivery does not keep a message that was sent under another id", async () => {
  const { engine, clock } = testEngine();
  await plainJob(engine);
  const txnId = "000000000000000000v0";
  await engine.queues.enqueue({ queue: "out", txnId }, body);
  await clock.advance(60_000);
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "rollback" });
});

test("a release with a stale token writes nothing, although a message has joined", async () => {
  const store = new ScriptedStore();
  const { engine } = testEngine({ store });
  const lease = await engine.acquire({ key: "k", owner });
  await engine.update(lease, body);
  await engine.queues.enqueue({ queue: "out", txnId: lease.txnId }, body);
  const before = store.applies;
  await engine.release({ ...lease, fencingToken: lease.fencingToken + 1 });
  expect(store.applies).toBe(before);
});

test("a delivery keeps its etag if the commit of its ack fails", async () => {
  const { engine, store } = testEngine();
  await engine.queues.enqueue({ queue: "in" }, body);
  const [delivery] = await engine.queues.dequeue({ queue: "in", owner, waitSeconds: -1 });
  if (delivery === undefined) throw new Error("no delivery");
  await engine.queues.enqueue({ queue: "out", txnId: delivery.txnId }, body);
  store.scripts.push({ kind: "work" }, { kind: "fail", failure: new StoreFailure("full", "full") });
  await expect(engine.queues.ack(delivery)).rejects.toMatchObject({ code: "store_full" });
  await expect(engine.queues.nack(delivery)).resolves.toMatchObject({ requeued: true });
});
