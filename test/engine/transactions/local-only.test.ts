/** An engine without features, on the store of an island that is in a distributed transaction. */
import { expect, test } from "vitest";
import { CoreEngine, noFeatures } from "../../../src/engine/core-engine.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { hashOf, Islands } from "../../support/islands.ts";
import { countingRandom } from "../../support/test-engine.ts";

const unavailable = { code: "tc_unavailable" };
const request = { owner: "w", ttlSeconds: 30, blockSeconds: -1 };
const state = Buffer.from("1");

/** The key "staged" has a change in the transaction. The key "held" is leased in another. */
async function coreOnIslandStore() {
  const islands = await Islands.bootstrapped({ servers: ["a", "b", "c"] });
  const engine = islands.engine("a");
  const txnId = islands.txnId();
  const staged = await islands.run(engine.acquire({ ...request, key: "staged", txnId }));
  await islands.run(engine.update(staged, state));
  const other = { ...request, key: "held", txnId: islands.txnId() };
  const held = await islands.run(engine.acquire(other));
  for (const name of islands.running) islands.abort(name);
  const options = {
    store: islands.store("a"),
    clock: islands.clock,
    random: countingRandom(),
    telemetry: silentTelemetry,
    defaultNamespace: "default",
    jsonBytesMax: 1024,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1800,
    acquireBlockSeconds: 60,
    transactions: { backendHash: hashOf("a") },
  };
  return { islands, core: new CoreEngine(options, noFeatures), txnId, staged, held };
}

test("no call decides a distributed transaction, and neither does its deadline", async () => {
  const { islands, core, txnId, staged } = await coreOnIslandStore();
  const { transactions } = core;
  for (const call of [
    () => core.release(staged),
    () => core.release({ ...staged, rollback: true }),
    () => transactions.decide({ txnId, state: "commit" }),
    () => transactions.decide({ txnId, state: "rollback" }),
    () => transactions.decide({ txnId, state: "commit", forwarded: "1" }),
  ]) {
    await expect(islands.run<unknown>(call())).rejects.toMatchObject(unavailable);
  }

  await islands.clock.advance(60_000);
  await expect(islands.run(transactions.replay({ txnId }))).rejects.toMatchObject(unavailable);
  const forced = transactions.resolve({ txnId, state: "rollback", force: true });
  await expect(islands.run(forced)).rejects.toMatchObject(unavailable);
  const taken = core.acquire({ ...request, key: "staged" });
  await expect(islands.run(taken)).rejects.toMatchObject({ code: "waiting" });
  expect(await transactions.explain({ txnId })).toMatchObject({
    state: "pending",
    shared: true,
    participants: [{ key: "staged", now: "staged" }],
  });
});

test("nothing joins a distributed transaction, even if only a lease knows of it", async () => {
  const { islands, core, held } = await coreOnIslandStore();
  await expect(islands.run(core.update(held, state))).rejects.toMatchObject(unavailable);
  const byDefault = core.acquire({ ...request, key: "new", txnId: islands.txnId() });
  await expect(islands.run(byDefault)).rejects.toMatchObject(unavailable);
});

test("a transaction that is declared local commits", async () => {
  const { islands, core } = await coreOnIslandStore();
  const local = { ...request, key: "new", txnId: islands.txnId(), txnLocal: true };
  const lease = await islands.run(core.acquire(local));
  await islands.run(core.update(lease, state));
  await islands.run(core.release(lease));
  expect(await core.status({ key: "new" })).toMatchObject({ held: false, version: 1 });
});
