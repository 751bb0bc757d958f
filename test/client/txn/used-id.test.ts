import { expect, test } from "vitest";
import { advancing, sessionFixture } from "../leases/session-fixture.ts";

const txnId = "000000000000000000v0";

test("a transaction that is over takes no more keys, and the key is given back", async () => {
  const { client, lockd } = sessionFixture();
  const one = await client.acquire({ key: "a", owner: "w", ttlMs: 30_000, txnId: txnId });
  await one.save(1);
  await one.release({ rollback: true });
  const late = client.acquire({ key: "b", owner: "w", ttlMs: 30_000, txnId: txnId });
  await expect(late).rejects.toMatchObject({ code: "txn_conflict" });
  expect(lockd.verbs).toBe("acquire update release acquire release");
  expect((await client.describe("b")).leaseId).toBeUndefined();
});

test("a message that arrives after the rollback is given back, not extended", async () => {
  const { client, clock } = sessionFixture();
  let late: Promise<unknown> | undefined;
  const work = client.transaction(async (tx) => {
    late = tx.dequeue("in").catch((error: unknown) => error);
    throw new Error("enough");
  });
  await expect(work).rejects.toThrow("enough");
  await client.enqueue("in", "x");
  await advancing(clock, Promise.resolve(late));
  const again = await client.dequeue("in", { owner: "w", waitMs: "none" });
  expect(again).toMatchObject({ attempts: 1, failureAttempts: 0 });
  expect(await late).toMatchObject({ code: "session_closed" });
});
