/** Transactions that a database decides, on every transport and store. */
import { systemRandom } from "../../src/platform/random.ts";
import { addressOf, expect, json, type LockdFixture, refusal, test } from "./lockd-suite.ts";

const random = systemRandom();

/** Prepares a transaction with a changed key, an unchanged key and an enqueued message. */
async function prepared(fixture: LockdFixture) {
  const { lockd } = fixture;
  const txnId = random.xid();
  const decider = `postgres:shop:${txnId}`;
  const queue = `q-${txnId}`;
  const changed = addressOf(await fixture.acquire({ txnId }));
  const unchanged = addressOf(await fixture.acquire({ txnId }));
  await lockd.update(changed, json(1));
  await lockd.queues.enqueue({ queue, txnId }, json(2));
  const participants = [{ namespace: unchanged.namespace, key: unchanged.key }];
  const request = { txnId, state: "pending", decider, participants };
  expect(await lockd.transactions.decide(request)).toEqual({ txnId, state: "pending", decider });
  return { txnId, decider, queue, changed, unchanged };
}

export function txnPreparedCases(fixture: LockdFixture): void {
  test("only its database ends a prepared transaction, and frees all its keys", async () => {
    for (const state of ["commit", "rollback"]) {
      const { lockd } = fixture;
      const { txnId, decider, queue, changed, unchanged } = await prepared(fixture);
      expect(await refusal(lockd.transactions.decide({ txnId, state }))).toBe("txn_prepared");
      expect(await refusal(lockd.release(unchanged))).toBe("txn_prepared");
      const report = { txnId, state, decider };
      expect(await lockd.transactions.decide(report)).toEqual(report);
      const isCommit = state === "commit";
      expect(await fixture.publicText(changed.key)).toBe(isCommit ? "1" : undefined);
      expect(await lockd.status(unchanged)).toMatchObject({ held: false, version: 0 });
      const taken = lockd.queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
      expect(await refusal(taken)).toBe(isCommit ? "" : "waiting");
    }
  });

  test("a prepared transaction is listed by its decider, and names its database", async () => {
    const { transactions } = fixture.lockd;
    const { txnId, decider } = await prepared(fixture);
    const named = { txnId, state: "pending", decider, waitsFor: "PostgreSQL shop" };
    expect((await transactions.list({ decider })).transactions).toMatchObject([named]);
    expect((await transactions.list({ decider: `${decider}0` })).transactions).toEqual([]);
    expect(await transactions.explain({ txnId })).toMatchObject(named);
    const forced = await transactions.resolve({ txnId, state: "rollback", force: true });
    expect(forced).toEqual({ txnId, state: "rollback", heuristic: true });
    expect((await transactions.list({ decider })).transactions).toEqual([]);
  });
}
