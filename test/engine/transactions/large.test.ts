/** Transactions that are too large for one write. */
import { expect, test } from "vitest";
import { batchStepsMax } from "../../../src/ports/store.ts";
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
