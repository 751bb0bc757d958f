/** Acquires that name a finished transaction, as a user's shell does that keeps its exported id. */
import { expect, test } from "vitest";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { type TestEngine, testEngine } from "../../support/test-engine.ts";

const txnId = "000000000000000000v0";

/** Acquires a key under the transaction; it does not wait. */
function acquire({ engine }: TestEngine, key: string, named = txnId) {
  return engine.acquire({ key, owner: "w", txnId: named, ttlSeconds: 20, blockSeconds: -1 });
}

async function staged(tested: TestEngine, key: string, named = txnId) {
  const lease = await acquire(tested, key, named);
  await tested.engine.update({ ...lease, key }, Buffer.from(`{"of":"${key}"}`));
  return lease;
}

async function isCommitted({ engine }: TestEngine, key: string): Promise<boolean> {
  return (await engine.get({ key, public: true })).exists;
}

test.each([false, true])(
  "released with rollback %s: the next lease has a new id",
  async (rollback) => {
    const tested = testEngine();
    const { engine } = tested;
    await engine.release({ ...(await staged(tested, "a")), rollback });
    const next = await staged(tested, "a");
    expect(next.txnId).not.toBe(txnId);
    // Other keys join the new transaction.
    const other = await staged(tested, "b", next.txnId);
    expect(other.txnId).toBe(next.txnId);
    await engine.release(other);
    expect([await isCommitted(tested, "a"), await isCommitted(tested, "b")]).toEqual([true, true]);
  },
);

test("after a lease expires with staged changes, its key gets a new transaction", async () => {
  const tested = testEngine();
  await staged(tested, "a");
  await tested.clock.advance(20_000);
  const next = await staged(tested, "a");
  expect(next.txnId).not.toBe(txnId);
  await tested.engine.release(next);
  expect(await isCommitted(tested, "a")).toBe(true);
});

test("acquiring another key under that id does not revive the expired changes", async () => {
  const tested = testEngine();
  await staged(tested, "a");
  await tested.clock.advance(20_000);
  const next = await staged(tested, "b");
  expect(next.txnId).not.toBe(txnId);
  await tested.engine.release(next);
  expect([await isCommitted(tested, "a"), await isCommitted(tested, "b")]).toEqual([false, true]);
});

test("a transaction decided while the acquire waits counts as finished", async () => {
  const tested = testEngine();
  const { engine } = tested;
  const held = await engine.acquire({ key: "a", owner: "other" });
  await staged(tested, "b");
  const waiting = engine.acquire({ key: "a", owner: "w", txnId, blockSeconds: 0 });
  await engine.transactions.decide({ txnId, state: "rollback" });
  await engine.release(held);
  expect((await waiting).txnId).not.toBe(txnId);
});

test("while another lease is held under the old id, the key keeps that id", async () => {
  const tested = testEngine();
  const { engine } = tested;
  const untouched = await acquire(tested, "a");
  await engine.release({ ...(await staged(tested, "b")), rollback: true });
  const joined = await acquire(tested, "c");
  expect(joined.txnId).toBe(txnId);
  // Half of what was to be one transaction must not be committed.
  const late = engine.update({ ...joined, key: "c" }, Buffer.from("{}"));
  await expect(late).rejects.toMatchObject({ code: "txn_conflict" });
  await engine.release(untouched);
  await engine.release(joined);
  expect((await acquire(tested, "c")).txnId).not.toBe(txnId);
});

test("an undecided id is kept, even after a lease without changes was released", async () => {
  const tested = testEngine();
  await tested.engine.release(await acquire(tested, "a"));
  expect((await acquire(tested, "a")).txnId).toBe(txnId);
});

test("beyond its retention an id counts as unknown", async () => {
  const tested = testEngine();
  await tested.engine.release({ ...(await staged(tested, "a")), rollback: true });
  await tested.clock.advance(25 * 3_600_000);
  const next = await staged(tested, "a");
  expect(next.txnId).toBe(txnId);
  await tested.engine.release(next);
  expect(await isCommitted(tested, "a")).toBe(true);
});

test("a decision made by another process on the store is seen", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const one = testEngine({ store });
  const other = testEngine({ store });
  await one.engine.release({ ...(await staged(one, "a")), rollback: true });
  expect((await acquire(other, "a")).txnId).not.toBe(txnId);
});

test("a repeated acquire gets the same lease with the same new id", async () => {
  const tested = testEngine();
  const { engine } = tested;
  await engine.release(await staged(tested, "a"));
  const request = { key: "a", owner: "w", txnId, idempotencyKey: "0123456789abcdef" };
  const first = await engine.acquire(request);
  const again = await engine.acquire(request);
  expect(again).toMatchObject({ leaseId: first.leaseId, txnId: first.txnId, replayed: true });
  expect(first.txnId).not.toBe(txnId);
});

test("the lease of a state that went with its message does not keep the id in use", async () => {
  const { engine } = testEngine();
  await engine.queues.enqueue({ queue: "in" }, Buffer.from("x"));
  await engine.queues.dequeue({ queue: "in", owner: "w", txnId, withState: true });
  await engine.transactions.decide({ txnId, state: "commit" });
  expect((await engine.acquire({ key: "a", owner: "w", txnId })).txnId).not.toBe(txnId);
});
