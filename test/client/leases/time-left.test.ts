/** How long a holder's call tells the transport that it may wait for a restart. */
import { expect, test, vi } from "vitest";
import { leaseLeftIn } from "../../../src/client/calls/holder-calls.ts";
import { sessionFixture } from "./session-fixture.ts";

function leftMsOf(call: object | undefined): number | undefined {
  return leaseLeftIn(call)?.();
}

test("an announced drain leaves a lease its time, because a restart may follow", async () => {
  const { client, lockd, draining } = sessionFixture();
  const lease = await client.acquire("k", { ttlMs: 30_000 });
  draining("fake://one");
  await lease.save(1);
  expect(leftMsOf(lockd.calls.at(-1)?.call)).toBe(30_000);
});

test("a call with a transaction's id has the time of the shortest open lease", async () => {
  const { client, lockd } = sessionFixture();
  const decide = vi.spyOn(lockd.transactions, "decide");
  const { txnId } = await client.acquire("long", { ttlMs: 30_000 });
  const short = await client.acquire("short", { ttlMs: 3_000, txnId });
  await client.txn.prepare({ txnId });
  const call = decide.mock.lastCall?.at(1);
  expect(leftMsOf(call)).toBe(3_000);
  await short.release();
  expect(leftMsOf(call)).toBe(30_000);
});

test("an ack has the time that is left of its message's lease", async () => {
  const { client, lockd, clock } = sessionFixture();
  const ack = vi.spyOn(lockd.queues, "ack");
  await client.enqueue("q", {});
  const message = await client.dequeue("q", { owner: "w", visibilityMs: 30_000 });
  await clock.advance(28_000);
  await message?.ack();
  expect(leftMsOf(ack.mock.lastCall?.[1])).toBe(2_000);
});
