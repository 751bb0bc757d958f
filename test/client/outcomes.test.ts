/** The caller hears the true outcome or that it is unknown, and committed work never runs again. */
import { describe, expect, test } from "vitest";
import { failure, LockdTimeoutError } from "../../src/api/errors.ts";
import type { QueueMessage } from "../../src/client/queue/queue-types.ts";
import type { LockdClient, Transaction, UpdateContext } from "../../src/client/types.ts";
import {
  advancing,
  leaseExpired,
  leaseRequired,
  lostResponse,
  request,
  sessionFixture,
} from "./leases/session-fixture.ts";
import { queueFixture } from "./queue/queue-fixture.ts";
import { TxnProbe } from "./txn/txn-probe.ts";

const unknown = { outcomeUnknown: true };
const countOf = async (client: LockdClient) => (await client.loadOr(request.key, { n: 0 })).n;
const write = (client: LockdClient, n: number) =>
  client.withLease(request.key, (lease) => lease.save({ n }));

describe("a transaction", () => {
  function counting(last: (tx: Transaction) => unknown = () => {}) {
    const fixture = sessionFixture();
    const work = async (tx: Transaction) => {
      await (await tx.acquire(request.key)).mutate("/n++");
      if (tx.attempt === 1) await last(tx);
    };
    const run = () => advancing(fixture.clock, fixture.client.transaction(work, { retries: 2 }));
    return { ...fixture, run };
  }

  test.each([
    failure("txn_conflict", "transaction x is over islands here, and the call says otherwise"),
    failure("namespace_forbidden", "no longer allowed"),
  ])("whose repeated commit gets $code has an unknown outcome", async (refusal) => {
    const { client, lockd, run } = counting();
    const probe = new TxnProbe(lockd);
    const { decide } = lockd.transactions;
    probe.lose(lostResponse(), 1);
    lockd.transactions.decide = (asked) =>
      probe.decisions.length === 0 ? decide(asked) : Promise.reject(refusal);
    await expect(run()).rejects.toMatchObject(unknown);
    expect(await countOf(client)).toBe(1);
  });

  test("that was committed by its id does not run again when its key is gone", async () => {
    const { client, run } = counting(async (tx) => {
      await client.txn.commit(tx);
      await (await tx.acquire(request.key)).mutate("/n++");
    });
    const message = expect.stringContaining("was committed");
    await expect(run()).rejects.toMatchObject({ ...unknown, message });
    expect(await countOf(client)).toBe(1);
  });

  test("that was committed by its id succeeds, although its leases ended", async () => {
    const { client, clock, run } = counting(async (tx) => {
      await client.txn.commit(tx);
      await new Promise<void>((resolve) => clock.schedule(20_000, resolve));
    });
    await run();
    expect(await countOf(client)).toBe(1);
  });

  test("that its ack has committed does not run again, whatever it staged later", async () => {
    const { client, run } = counting(async (tx) => {
      const later = await tx.acquire("later");
      // The type hides `ack`, but nothing keeps JavaScript from calling it.
      await ((await tx.dequeue("jobs")) as QueueMessage).ack();
      await later.save({ n: 1 });
      throw failure("txn_conflict", "worth another run");
    });
    await client.enqueue("jobs", "x");
    const message = expect.stringContaining("was committed");
    await expect(run()).rejects.toMatchObject({ ...unknown, message });
    expect(await countOf(client)).toBe(1);
  });

  test("runs again if the server is silent before the commit is sent", async () => {
    const { client, clock, lockd, run } = counting(async () => {
      lockd.fail("keepAlive", new LockdTimeoutError("timeout", "no answer", unknown), 100);
      // So close to its end, the lease is renewed before the commit.
      await new Promise<void>((resolve) => clock.schedule(27_600, resolve));
    });
    await run();
    expect([await countOf(client), lockd.requests("acquire").length]).toEqual([1, 2]);
  });
});

describe("acquireForUpdate", () => {
  function counting(last: (lease: UpdateContext) => unknown = () => {}) {
    const fixture = sessionFixture({ failureRetries: 1 });
    const work = async (lease: UpdateContext) => {
      await lease.mutate("/n++");
      if (lease.attempt === 1) await last(lease);
    };
    const run = () => advancing(fixture.clock, fixture.client.acquireForUpdate(request, work));
    return { ...fixture, run };
  }

  test.each([
    failure("txn_fanout_failed", "transaction x is committed, but not yet everywhere: b is away"),
    failure("tc_unavailable", "the voters did not respond"),
    failure("internal_error", "failed after the write"),
  ])("does not run again after a commit that took effect and failed with $code", async (error) => {
    const { client, lockd, run } = counting();
    lockd.lose("release", error);
    await run();
    expect(await countOf(client)).toBe(1);
  });

  test("finds its commit when the repeated release is refused", async () => {
    const { client, lockd, run } = counting();
    lockd.lose("release", lostResponse()).fail("release", leaseExpired);
    await run();
    expect(await countOf(client)).toBe(1);
  });

  test("does not run again after the work's own release got no response", async () => {
    const { client, lockd, run } = counting(({ session }) => session.release());
    lockd.lose("release", lostResponse()).fail("release", lostResponse(), 3);
    await expect(run()).rejects.toMatchObject(unknown);
    expect(await countOf(client)).toBe(1);
  });

  test("does not run again while a commit may still arrive", async () => {
    const { lockd, run } = counting();
    lockd.fail("release", lostResponse(), 12);
    await expect(run()).rejects.toMatchObject(unknown);
    expect(lockd.requests("acquire")).toHaveLength(1);
  });

  test("does not take the commits of later holders for its own", async () => {
    const { client, lockd, run } = counting();
    lockd.fail("release", lostResponse(), 8).next("describe", async (_probed, through) => {
      for (const n of [7, 8]) await write(client, n);
      return await through();
    });
    await expect(run()).rejects.toMatchObject(unknown);
  });

  test("fails when the closing client has rolled its work back", async () => {
    const { client, run } = counting(() => client.close({ releaseSessions: true }));
    await expect(run()).rejects.toThrow("closed");
  });

  test("tells the truth if its own commit races the rollback of a closing client", async () => {
    const outcomes = new Set<boolean>();
    for (let steps = 0; steps < 12; steps += 1) {
      const { client, lockd, run } = counting(async (lease) => {
        void client.close({ releaseSessions: true });
        for (let step = 0; step < steps; step += 1) await Promise.resolve();
        await lease.saveAndRelease({ n: 5 });
      });
      const [{ status }] = await Promise.allSettled([run()]);
      const isCommitted = lockd.requests("update").length > 0;
      expect(status, `after ${steps} steps`).toBe(isCommitted ? "fulfilled" : "rejected");
      outcomes.add(isCommitted);
    }
    expect(outcomes.size).toBe(2);
  });

  test("does not take the rollback of a closing client for its repeated commit", async () => {
    const { client, lockd, run } = counting();
    lockd.fail("release", lostResponse(), 3).next("release", () => {
      void client.close({ releaseSessions: true });
      return Promise.reject(lostResponse());
    });
    await expect(run()).rejects.toMatchObject(unknown);
    expect(lockd.requests("release").at(-1)).toMatchObject({ rollback: true });
  });
});

test("a repeated release that finds its lease expired claims neither outcome", async () => {
  const { client, clock, lockd } = sessionFixture();
  const lease = await client.acquire(request);
  await lease.save({ n: 1 });
  lockd.fail("release", lostResponse(), 4);
  await expect(advancing(clock, lease.release())).rejects.toMatchObject(unknown);
  await clock.advance(40_000);
  for (const n of [7, 8]) await write(client, n);
  lockd.fail("release", leaseRequired);
  await expect(lease.release()).rejects.toMatchObject({ ...unknown, code: "lease_required" });
});

describe("a message that is gone after an ack without a response", () => {
  async function taken(txnId?: string) {
    const fixture = queueFixture();
    const { client } = fixture;
    const take = async (more = {}) => {
      const message = await client.dequeue("q", { owner: "w", waitMs: "none", ...more });
      if (message === null) throw new Error("the queue is empty");
      return message;
    };
    await client.enqueue("q", "x");
    return { ...fixture, take, message: await take({ txnId }) };
  }
  const txnId = "c0000000000000000abg";

  test("was not acked by us if our nack may have given it to another", async () => {
    const { message, lose, fail, take } = await taken();
    lose("nack", lostResponse());
    await expect(message.defer()).rejects.toMatchObject(unknown);
    await (await take()).ack();
    fail("ack", lostResponse());
    await expect(message.ack()).rejects.toMatchObject(unknown);
    await expect(message.ack()).rejects.toMatchObject({ ...unknown, code: "not_found" });
  });

  test("was not acked by us if its transaction was rolled back", async () => {
    const { client, message, fail, take } = await taken(txnId);
    fail("ack", lostResponse());
    await expect(message.ack()).rejects.toMatchObject(unknown);
    await client.txn.rollback({ txnId });
    await (await take()).ack();
    await expect(message.ack()).rejects.toMatchObject({ code: "not_found" });
  });

  test("was acked by us if its transaction is committed, however long ago", async () => {
    const { clock, message, lose } = await taken(txnId);
    lose("ack", lostResponse());
    await expect(message.ack()).rejects.toMatchObject(unknown);
    await clock.advance(60_000);
    await message.ack();
    expect(message.settled).toBe(true);
  });
});
