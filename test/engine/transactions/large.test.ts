/** Transactions that are too large for one write. */
import { expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { batchStepsMax, StoreFailure } from "../../../src/ports/store.ts";
import { settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const count = batchStepsMax + 44;
const txnId = "00000000000000000tg0";

test("a commit of more messages and keys than fit into one batch reaches them all", async () => {
  const { engine, store } = testEngine();
  await engine.queues.enqueue({ queue: "orders" }, Buffer.from("order"));
  const taken = { queue: "orders", owner: "w", txnId, waitSeconds: -1, withState: true };
  const [delivery] = await engine.queues.dequeue(taken);
  const lease = await engine.acquire({ key: "k", owner: "w", txnId, ttlSeconds: 30 });
  await engine.update({ ...lease, key: "k" }, Buffer.from('{"n":1}'));
  for (let at = 0; at < count; at += 1) {
    await engine.queues.enqueue({ queue: "parcels", txnId }, Buffer.from(String(at)));
  }
  const applied = store.applies;
  expect((await engine.transactions.decide({ txnId, state: "commit" })).state).toBe("commit");
  expect(store.applies - applied).toBeGreaterThan(1);
  expect(await engine.queues.stats({ queue: "parcels" })).toMatchObject({
    pendingCandidates: count,
  });
  expect((await engine.get({ key: "k", public: true })).version).toBe(1);
  // The consumed message is gone, and so is its state.
  const left = [...store.objects.keys()].filter((name) =>
    name.includes(delivery?.messageId ?? "?"),
  );
  expect(left).toEqual([]);
  await engine.close();
});

test.each([
  [1, true],
  [count, false],
])("an update that commits, beside %i other keys, is one write: %s", async (others, isOne) => {
  const { engine, store } = testEngine();
  const keys = Array.from({ length: others + 1 }, (_, at) => `k${at}`);
  const leases = await Promise.all(keys.map((key) => engine.acquire({ key, owner: "w", txnId })));
  for (const lease of leases.slice(1)) await engine.update(lease, Buffer.from("{}"));
  const applied = store.applies;
  const last = await engine.update({ ...leases[0], release: "commit" }, Buffer.from("{}"));
  expect([last.released, store.applies - applied === 1]).toEqual([true, isOne]);
  for (const key of keys) {
    expect(await engine.status({ key })).toMatchObject({ version: 1, held: false });
  }
  expect((await engine.transactions.replay({ txnId })).state).toBe("commit");
  await engine.close();
});

const keys = Array.from({ length: count }, (_, at) => `k${1000 + at}`);
const last = { key: keys.at(-1), public: true };

/** A store whose only writer has recorded a commit, applied it to half of its keys, and stopped. */
async function halfApplied(exclusive: boolean): Promise<ScriptedStore> {
  const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive }) });
  for (const key of keys) {
    const lease = await engine.acquire({ key, owner: "w", txnId });
    await engine.update(lease, Buffer.from('{"new":true}'));
    if (key !== last.key) continue;
    await engine.attachments.attach({ ...lease, name: "a" }, Buffer.from("attached"));
  }
  store.scripts.push({ kind: "work" }, { kind: "work" }, { kind: "wait", until: never });
  void engine.transactions.decide({ txnId, state: "commit" });
  await settled();
  expect(store.scripts).toEqual([]);
  return store;
}

const never = new Promise(() => {});

test("reads of a key agree on a commit that is recorded, but not yet applied to it", async () => {
  const store = await halfApplied(false);
  const { engine } = testEngine({ store });
  const applies = store.applies;
  const { exists, version, etag } = await engine.get(last);
  expect([exists, version]).toEqual([true, 1]);
  expect(await engine.describe(last)).toMatchObject({ version, stateEtag: etag, owner: "w" });
  expect((await engine.attachments.list(last)).attachments).toMatchObject([{ name: "a" }]);
  expect((await engine.attachments.retrieve({ ...last, name: "a" })).attachment.size).toBe(8);
  expect(store.applies).toBe(applies);
});

test("a read fails if it cannot learn the outcome, unless the transaction is damaged", async () => {
  const store = await halfApplied(false);
  const { engine, clock } = testEngine({ store });
  const get = store.get.bind(store);
  let failure = new StoreFailure("failed", "the disk is gone");
  store.get = (name) => (name.endsWith(txnId) ? Promise.reject(failure) : get(name));
  const failed = expect(engine.get(last)).rejects.toMatchObject({ code: "store_failed" });
  await clock.advance(5_000);
  await failed;
  failure = new StoreFailure("corrupt", "the record is damaged");
  expect((await engine.get(last)).exists).toBe(false);
});

test.each([
  ["without a server", false],
  ["of a server that has just started", true],
])("a query %s finds all of a commit that a dead process has recorded", async (_, exclusive) => {
  const { engine } = testEngine({ store: await halfApplied(exclusive) });
  expect((await engine.queries.keys({ limit: 1_000 })).keys).toEqual(keys);
});

test("a process finishes such a commit for a query, however recently it has looked", async () => {
  const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  expect((await engine.queries.keys({})).keys).toEqual([]);
  for (const [name, object] of (await halfApplied(false)).objects) store.objects.set(name, object);
  expect((await engine.queries.keys({ limit: 1_000 })).keys).toEqual(keys);
});

/** Stages a state, and returns its lease. */
async function stage(engine: Engine, text: string) {
  const lease = await engine.acquire({ key: "k", owner: "w", txnId });
  await engine.update(lease, Buffer.from(text));
  return lease;
}

test.each([
  ["replaces its draft and commits", false],
  ["commits, and stages a draft under the same id", true],
])("a slow reader sees no draft if the holder %s", async (_, isReused) => {
  const { engine: writer, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const lease = await stage(writer, '"draft"');
  const get = store.get.bind(store);
  store.get = async (name) => {
    if (!name.endsWith(txnId)) return await get(name);
    store.get = get;
    await writer.update(lease, Buffer.from('"final"'));
    await writer.transactions.decide({ txnId, state: "commit" });
    await settled();
    const markers = new Map(store.objects);
    if (isReused) await stage(writer, '"draft"');
    return markers.get(name);
  };
  const { body } = await testEngine({ store }).engine.get({ key: "k", public: true });
  expect(Buffer.from(body as Uint8Array).toString()).toBe('"final"');
});

test("a key without staged changes costs a reader one read", async () => {
  const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  await engine.acquire({ key: "k", owner: "w", txnId });
  const gets = store.gets;
  await engine.get({ key: "k", public: true });
  expect(store.gets - gets).toBe(1);
});
