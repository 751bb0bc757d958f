/** Other consumers take a transaction's message while the transaction is being decided. */
import { expect, test } from "vitest";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const txnId = "000000000000000000v0";
const take = { queue: "orders", owner: "w", waitSeconds: -1 };

/** A message whose delivery in the transaction has expired, on a store shared by two processes. */
async function lapsed() {
  const store = new ScriptedStore({ exclusive: false });
  const one = testEngine({ store });
  const { clock } = one;
  const other = testEngine({ store, clock });
  const { engine } = one;
  await engine.queues.enqueue({ queue: "orders" }, Buffer.from("tea"));
  await engine.queues.dequeue({ ...take, txnId, visibilityTimeoutSeconds: 5 });
  const lease = await engine.acquire({ key: "k", owner: "w", txnId, ttlSeconds: 600 });
  await engine.update({ ...lease, key: "k" }, Buffer.from("1"));
  await clock.advance(6_000);
  return { store, engine, other: other.engine };
}

test("a commit returns rollback when another consumer has taken its message", async () => {
  const { engine, other } = await lapsed();
  expect(await other.queues.dequeue(take)).toHaveLength(1);
  await engine.queues.enqueue({ queue: "parcels", txnId }, Buffer.from("tea, wrapped"));
  const decided = await engine.transactions.decide({ txnId, state: "commit" });
  expect(decided.state).toBe("rollback");
  expect((await engine.get({ key: "k", public: true })).exists).toBe(false);
});

test("a message cannot be taken between a durable commit and its ack", async () => {
  const { store, engine, other } = await lapsed();
  const gate = Promise.withResolvers<void>();
  // The other process has checked the transaction, and is about to take the message.
  store.scripts.push({ kind: "wait", until: gate.promise });
  const taking = other.queues.dequeue(take).catch((error: { code?: string }) => error.code);
  while (store.scripts.length > 0) await new Promise(setImmediate);
  await engine.queues.enqueue({ queue: "parcels", txnId }, Buffer.from("tea, wrapped"));
  const rival = async (): Promise<void> => {
    gate.resolve();
    await taking;
  };
  // With a term, the decision is durable before it is applied.
  store.scripts.push({ kind: "work" }, { kind: "after", rival });
  const decided = await engine.transactions.decide({ txnId, state: "commit", tcTerm: 3 });
  expect(decided.state).toBe("commit");
  expect(await taking).toBe("waiting");
  expect((await engine.get({ key: "k", public: true })).exists).toBe(true);
});
