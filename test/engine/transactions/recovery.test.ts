/** Startup recovery of the transactions that an earlier process left behind. */

import { expect, test } from "vitest";
import type { LeaseAddress } from "../../../src/api/lockd.ts";
import { decodeTxn, encodeTxn } from "../../../src/engine/transactions/txn-codec.ts";
import { markerName, txnName } from "../../../src/engine/transactions/txn-record.ts";
import { meterTotal } from "../../support/recording-meter.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const txnId = "000000000000000000v0";

/** Two keys with staged changes under one transaction, and the store they are in. */
async function leftBehind(): Promise<ScriptedStore> {
  const store = new ScriptedStore();
  const { engine } = testEngine({ store });
  for (const key of ["a", "b"]) {
    const lease: LeaseAddress = await engine.acquire({ key, owner: "w", txnId, ttlSeconds: 20 });
    await engine.update({ ...lease, key }, Buffer.from(`{"of":"${key}"}`));
  }
  return store;
}

/** The decision became durable, and then the process died. */
function decide(store: ScriptedStore, state: "commit" | "rollback"): void {
  const name = txnName(txnId);
  const stored = store.objects.get(name);
  if (stored === undefined) throw new Error("no record");
  const record = decodeTxn(name, stored.bytes);
  store.objects.set(name, { ...stored, bytes: encodeTxn({ ...record, state }, "w") });
}

test.each(["commit", "rollback"] as const)("startup applies a recorded %s", async (state) => {
  const store = await leftBehind();
  decide(store, state);
  const { engine } = testEngine({ store });
  await engine.transactions.recovery.started;
  await engine.close();
  for (const key of ["a", "b"]) {
    expect((await engine.get({ key, public: true })).exists).toBe(state === "commit");
    expect(await engine.status({ key })).toMatchObject({ held: false, staged: false });
  }
  expect(store.objects.has(txnName(txnId))).toBe(false);
  expect(store.objects.has(markerName(txnId))).toBe(true);
  expect((await engine.transactions.explain({ txnId })).state).toBe(state);
});

test.each(["commit", "rollback"] as const)(
  "a recorded %s is applied to its message before the first dequeue",
  async (state) => {
    const store = new ScriptedStore();
    const first = testEngine({ store });
    await first.engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
    const ask = { queue: "q", owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 600 };
    await first.engine.queues.dequeue({ ...ask, txnId });
    decide(store, state);
    const { engine, clock } = testEngine({ store });
    const taken = engine.queues.dequeue(ask);
    // No time passes: the lease of the dead process would hold for minutes.
    if (state === "rollback") {
      await expect(taken).resolves.toMatchObject([{ attempts: 2, failureAttempts: 0 }]);
      return;
    }
    await expect(taken).rejects.toMatchObject({ code: "waiting" });
    await clock.advance(700_000);
    await expect(engine.queues.dequeue(ask)).rejects.toMatchObject({ code: "waiting" });
  },
);

test("a pending transaction is kept until its deadline, then rolled back in traffic", async () => {
  const store = await leftBehind();
  const { engine, clock } = testEngine({ store });
  await engine.transactions.recovery.started;
  expect(await engine.transactions.replay({ txnId })).toEqual({ txnId, state: "pending" });
  await clock.advance(20_000);
  await engine.get({ key: "a", public: true });
  await clock.advance(1_000);
  await engine.close();
  expect(store.objects.has(txnName(txnId))).toBe(false);
  expect((await engine.transactions.explain({ txnId })).state).toBe("rollback");
  expect(await engine.status({ key: "b" })).toMatchObject({ held: false, staged: false });
});

test("an unreadable record is reported and kept; the others are recovered", async () => {
  const store = await leftBehind();
  decide(store, "commit");
  const damaged = Buffer.from("LT damaged");
  const stored = store.objects.get(txnName(txnId));
  if (stored === undefined) throw new Error("no record");
  store.objects.set("t/00000000000000000000", { ...stored, bytes: damaged });
  const { engine } = testEngine({ store });
  await engine.transactions.recovery.started;
  expect((await engine.get({ key: "a", public: true })).exists).toBe(true);
  expect(meterTotal(engine, "txn.sweep.load_errors")).toBe(1);
  expect(store.objects.has("t/00000000000000000000")).toBe(true);
});

test("a dequeue rolls back a local transaction without calling other stores", async () => {
  const { engine, clock } = testEngine();
  await engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  const dequeue = { queue: "q", owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 1 };
  await engine.queues.dequeue({ ...dequeue, txnId, txnBound: true });
  const participants = [{ namespace: "default", key: "k", backendHash: "other" }];
  const expiresAtUnix = Math.ceil(clock.wallMs() / 1000) + 100;
  await engine.transactions.decide({ txnId, state: "pending", expiresAtUnix, participants });
  await clock.advance(3_000);
  expect(await engine.queues.dequeue(dequeue)).toHaveLength(1);
  expect(meterTotal(engine, "txn.fanout.failed")).toBe(0);
});

test("explain prints a deadline that is beyond the range of dates", async () => {
  const { engine } = testEngine();
  await engine.transactions.decide({ txnId, state: "pending", expiresAtUnix: 1e13 });
  const { story } = await engine.transactions.explain({ txnId });
  expect(story.join("\n")).toContain("Unix time 10000000000000");
});
