/** A transaction stays open for as long as a lease of it runs, whether or not that key changed. */
import { expect, test } from "vitest";
import { testEngine } from "../../support/test-engine.ts";

const txnId = "000000000000000000v0";
const take = { queue: "q", owner: "w", waitSeconds: -1 };

async function sent(ttlSeconds: number) {
  const tested = testEngine();
  const { engine } = tested;
  const lease = await engine.acquire({ key: "a", owner: "w", txnId, ttlSeconds });
  await engine.queues.enqueue({ queue: "q", txnId }, Buffer.from("x"));
  return { ...tested, lease };
}

test("a message waits for the outcome while the key's lease runs", async () => {
  const { engine, clock } = await sent(600);
  await clock.advance(500_000);
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "pending" });
  expect(await engine.transactions.decide({ txnId, state: "commit" })).toMatchObject({
    state: "commit",
  });
  await expect(engine.queues.dequeue(take)).resolves.toHaveLength(1);
});

test("renewing the lease renews the transaction, which expires with its last lease", async () => {
  const { engine, clock, lease } = await sent(20);
  for (let time = 0; time < 10; time += 1) {
    await clock.advance(10_000);
    await engine.keepAlive({ ...lease, ttlSeconds: 20 });
  }
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "pending" });
  await clock.advance(21_000);
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "rollback" });
  await expect(engine.queues.dequeue(take)).rejects.toMatchObject({ code: "waiting" });
});

test("a released lease does not keep the transaction open", async () => {
  const { engine, clock, lease } = await sent(20);
  await engine.release({ ...lease, rollback: false });
  await engine.queues.enqueue({ queue: "q", txnId }, Buffer.from("y"));
  await clock.advance(31_000);
  expect(await engine.transactions.replay({ txnId })).toMatchObject({ state: "rollback" });
});
