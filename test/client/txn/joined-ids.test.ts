/** What the library adds to the engine's rules for messages and keys that join an id. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { apiErrorOf } from "../../../src/api/errors.ts";
import { silentLogger } from "../../../src/client/calls/client-options.ts";
import { clientOver } from "../../../src/client/client.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { defineQueue, type LeaseSession, type QueueMessage } from "../../../src/index.ts";
import { until } from "../../support/until.ts";
import { advancing, lostResponse, sessionFixture } from "../leases/session-fixture.ts";

const chosenId = "000000000000000000v0";
const long = { owner: "w", ttlMs: 600_000 };
const take = { owner: "w", waitMs: 0, visibilityMs: 600_000 };

function fixture() {
  const warnings: string[] = [];
  const warn = (event: string, fields?: object) => {
    warnings.push(`${event} ${Object(fields).message}`);
  };
  const given = sessionFixture({ logger: { ...silentLogger, warn } });
  const { client, lockd, clock } = given;
  const other = clientOver(() => lockd, { clock });
  const sent = async () => (await Array.fromAsync(client.queues.peek("out"))).length;
  const job = async (txnId?: string) => {
    await client.enqueue("in", "job");
    const message = await client.dequeue("in", { ...take, txnId });
    if (message === null) throw new Error("no job");
    return message;
  };
  return { ...given, other, warnings, sent, job };
}

type Work = (txnId: string) => Promise<unknown>;

const runners: Record<string, (client: LockdClient, work: Work) => Promise<unknown>> = {
  withLease: (client, work) => client.withLease("k", ({ txnId }) => work(txnId), long),
  acquireForUpdate: (client, work) =>
    client.acquireForUpdate({ key: "k", ...long }, ({ session }) => work(session.txnId)),
};

function failNested(client: LockdClient, txnId: string | undefined): Promise<never> {
  return client.withLease("inner", () => Promise.reject(new Error("nested")), { txnId });
}

describe.each(Object.entries(runners))("%s with an unchanged key", (_name, run) => {
  test.each(["enqueue", "enqueueMany"] as const)("commits the message of %s", async (call) => {
    const { client, sent, warnings } = fixture();
    await run(client, (txnId) =>
      call === "enqueue"
        ? client.enqueue("out", "x", { txnId })
        : client.enqueueMany("out", [{ payload: "x" }], { txnId }),
    );
    expect([await sent(), warnings]).toEqual([1, []]);
  });

  test("rolls its message back if the work throws", async () => {
    const { client, warnings } = fixture();
    let id = "";
    const work = async (txnId: string) => {
      id = txnId;
      await client.enqueue("out", "x", { txnId });
      throw new Error("half-way");
    };
    await expect(run(client, work)).rejects.toThrow("half-way");
    expect([(await client.txn.replay(id)).state, warnings]).toEqual(["rollback", []]);
  });

  test("sends its message once although the response to the commit is lost", async () => {
    const { client, lockd, clock, sent } = fixture();
    lockd.lose("release", lostResponse());
    const work = (txnId: string) => client.enqueue("out", "x", { txnId });
    await advancing(clock, run(client, work));
    expect(await sent()).toBe(1);
  });

  test("leaves the message of another client to that one", async () => {
    const { client, other, sent, warnings } = fixture();
    await run(client, (txnId) => other.enqueue("out", "x", { txnId }));
    expect([await sent(), warnings]).toEqual([0, []]);
  });

  test("leaves a joined key that is still in use to its own release", async () => {
    const { client, sent, warnings } = fixture();
    const joined = Promise.withResolvers<LeaseSession>();
    await run(client, async (txnId) => {
      const second = await client.acquire("second", { txnId });
      await second.save(1);
      await client.enqueue("out", "x", { txnId });
      joined.resolve(second);
    });
    expect([await client.loadOr("second", null), await sent()]).toEqual([null, 0]);
    await (await joined.promise).saveAndRelease(2);
    expect([await client.load("second"), await sent(), warnings]).toEqual([2, 1, []]);
  });

  test("leaves a joined delivery to its own nack", async () => {
    const { client, job, sent } = fixture();
    const joined = Promise.withResolvers<QueueMessage>();
    await run(client, async (txnId) => {
      joined.resolve(await job(txnId));
      await client.enqueue("out", "x", { txnId });
    });
    await (await joined.promise).nack();
    const jobs = await Array.fromAsync(client.queues.peek("in"));
    expect([jobs.length, await sent()]).toEqual([1, 0]);
  });

  test("warns if nested work has failed and so rolled its message back", async () => {
    const { client, sent, warnings } = fixture();
    await run(client, async (txnId) => {
      await client.enqueue("out", "x", { txnId });
      await failNested(client, txnId).catch(() => {});
    });
    expect([await sent(), warnings]).toEqual([0, [expect.stringContaining("rolled back")]]);
  });

  test("succeeds after the work has rolled back through a second key", async () => {
    const { client, sent, warnings } = fixture();
    await run(client, async (txnId) => {
      await client.enqueue("out", "x", { txnId });
      await (await client.acquire("second", { txnId })).release({ rollback: true });
    });
    expect([await sent(), warnings]).toEqual([0, []]);
  });
});

test("withLease fails if its lease was ended before it could commit its message", async () => {
  const { client, lockd, sent } = fixture();
  const work = client.withLease("k", async (lease) => {
    const { key, leaseId, txnId, fencingToken } = lease;
    await client.enqueue("out", "x", { txnId });
    await lockd.release({ key, leaseId, txnId, fencingToken, rollback: true });
  });
  await expect(work).rejects.toMatchObject({ code: "lease_required", staged: true });
  expect(await sent()).toBe(0);
});

test("withLease decides nothing under an id that the caller has named", async () => {
  const { client, sent, job, warnings } = fixture();
  const message = await job();
  const { txnId } = message;
  await client.withLease("k", () => client.enqueue("out", "x", { txnId }), { txnId });
  expect(await sent()).toBe(0);
  await message.ack();
  expect([await sent(), warnings]).toEqual([1, []]);
});

test("a worker commits its follow-up with an ack of its own", async () => {
  const { client, lockd, clock, sent, warnings } = fixture();
  const batches = vi.spyOn(lockd.queues, "ackMany");
  await client.enqueue("in", {});
  const group = defineQueue(client, "in").work(async ({ message: { txnId } }) => {
    await client.enqueue("out", "x", { txnId });
  });
  onTestFinished(() => advancing(clock, group.stop()));
  await until(async () => (await sent()) === 1);
  expect([batches.mock.calls, warnings]).toEqual([[], []]);
});

test("a message lives as long as the delivery under whose id it was sent", async () => {
  const { client, clock, job, sent } = fixture();
  const message = await job();
  const { txnId = "" } = message;
  await client.enqueue("out", "x", { txnId });
  await clock.advance(590_000);
  expect((await client.txn.replay(txnId)).state).toBe("pending");
  await message.ack();
  expect(await sent()).toBe(1);
});

test("the ack of a joined delivery succeeds after the release has committed it", async () => {
  const { client, job } = fixture();
  const lease = await client.acquire("k", long);
  const message = await job(lease.txnId);
  await lease.saveAndRelease(1);
  await message.ack();
  expect(message.settled).toBe(true);
});

test("that ack fails if another consumer has finished the message", async () => {
  const { client, other, clock, job } = fixture();
  const message = await job(chosenId);
  await client.txn.prepare({ txnId: chosenId, expiresAt: new Date(clock.wallMs() + 900_000) });
  await clock.advance(601_000);
  await (await other.dequeue("in", take))?.ack();
  await client.txn.commit({ txnId: chosenId });
  await expect(message.ack()).rejects.toMatchObject({ code: "not_found" });
});

describe("the warning of a message that is left staged", () => {
  test.each([undefined, chosenId])("comes once after a plain release, with id %s", async (id) => {
    const { client, other, warnings, sent } = fixture();
    for (const key of ["a", "b"]) {
      const lease = await client.acquire(key, { ...long, txnId: id });
      await client.enqueue("out", "x", { txnId: lease.txnId });
      await other.enqueue("out", "y", { txnId: lease.txnId });
      await lease.release();
    }
    const text = /^client.queue.left_staged the release of the unchanged key "a" .*transaction\(\)/;
    expect([await sent(), warnings]).toEqual([0, [expect.stringMatching(text)]]);
  });

  test("comes after an ack whose message somebody else has rolled back", async () => {
    const { client, other, job, warnings } = fixture();
    const message = await job();
    const { txnId = "" } = message;
    await client.enqueue("out", "x", { txnId });
    await other.txn.rollback({ txnId });
    await message.ack();
    expect(warnings).toEqual([expect.stringMatching(/the ack of message .* rolled back/)]);
  });

  test("comes after an ack whose handler has caught the failure of a nested lease", async () => {
    const { client, job, warnings } = fixture();
    const message = await job();
    await client.enqueue("out", "x", { txnId: message.txnId });
    await failNested(client, message.txnId).catch(() => {});
    await message.ack();
    expect(warnings).toEqual([expect.stringMatching(/the ack of message .* rolled back/)]);
  });

  test.each(["save", "saveAndRelease"] as const)(
    "comes after a change by %s that was committed without its message",
    async (call) => {
      const { client, other, warnings } = fixture();
      await client.withLease("k", async (lease) => {
        await client.enqueue("out", "x", { txnId: lease.txnId });
        await other.txn.rollback({ txnId: lease.txnId });
        await lease[call](1);
      });
      expect(warnings).toEqual([expect.stringMatching(/the commit of "k" .* rolled back/)]);
    },
  );

  type Fixture = ReturnType<typeof fixture>;
  const rightPrograms: Record<string, (given: Fixture, txnId: string) => Promise<unknown>> = {
    "has committed by id": ({ client }, txnId) => client.txn.commit({ txnId }),
    "has rolled back by id": ({ client }, txnId) => client.txn.rollback({ txnId }),
    "has had another client commit": ({ other }, txnId) => other.txn.commit({ txnId }),
    "cleans up after a nested failure": ({ client }, txnId) =>
      failNested(client, txnId).catch(() => {}),
    "holds another key": ({ client }, txnId) => client.acquire("b", { txnId }),
    "holds a joined delivery": ({ job }, txnId) => job(txnId),
    "has nacked a joined delivery": async ({ job }, txnId) => (await job(txnId)).nack(),
    "has had another client change a key": async ({ other }, txnId) =>
      (await other.acquire("b", { txnId })).save(1),
  };

  test.each(Object.entries(rightPrograms))("spares a program that %s", async (_name, step) => {
    const given = fixture();
    const { client, warnings } = given;
    const lease = await client.acquire("k", long);
    await client.enqueue("out", "x", { txnId: lease.txnId });
    await step(given, lease.txnId);
    await lease.release();
    expect(warnings).toEqual([]);
  });

  test("spares a job that is nacked", async () => {
    const { client, job, warnings } = fixture();
    const message = await job();
    await client.enqueue("out", "x", { txnId: message.txnId });
    await message.nack();
    expect(warnings).toEqual([]);
  });

  test("spares a client whose own message was a duplicate", async () => {
    const { client, other, warnings } = fixture();
    await client.enqueue("out", "x", { dedupeKey: "d" });
    const lease = await client.acquire("k", long);
    await client.enqueue("out", "x", { txnId: lease.txnId, dedupeKey: "d" });
    await other.enqueue("out", "y", { txnId: lease.txnId });
    await lease.release();
    expect(warnings).toEqual([]);
  });

  test("comes after an ack although many other ids have come and gone", async () => {
    const { client, other, lockd, job, warnings } = fixture();
    const message = await job();
    const { txnId = "" } = message;
    const result = await client.enqueue("out", "x", { txnId });
    vi.spyOn(lockd.queues, "enqueue").mockResolvedValue(result as never);
    for (let id = 0; id < 10_001; id += 1) await client.enqueue("out", "y", { txnId: `${id}` });
    await other.txn.rollback({ txnId });
    await message.ack();
    expect(warnings).toEqual([expect.stringContaining("rolled back")]);
  });

  test("spares a lease inside a transaction", async () => {
    const { client, warnings, sent } = fixture();
    await client.transaction(async ({ txnId }) => {
      await client.withLease("k", () => client.enqueue("out", "x", { txnId }), { txnId });
    });
    expect([await sent(), warnings]).toEqual([1, []]);
  });

  test("fails no release if the lookup fails", async () => {
    const { client, lockd, warnings } = fixture();
    vi.spyOn(lockd.transactions, "explain").mockRejectedValue(lostResponse());
    const lease = await client.acquire("k", long);
    await client.enqueue("out", "x", { txnId: lease.txnId });
    await lease.release();
    expect([lease.released, warnings]).toEqual([true, []]);
  });
});

test("withLease remembers its message while many other ids come and go", async () => {
  const { client, lockd, sent } = fixture();
  await client.withLease("k", async ({ txnId }) => {
    const result = await client.enqueue("out", "x", { txnId });
    vi.spyOn(lockd.queues, "enqueue").mockResolvedValue(result as never);
    for (let id = 0; id < 10_001; id += 1) await client.enqueue("out", "y", { txnId: `${id}` });
  });
  expect(await sent()).toBe(1);
});

describe("a transaction that changes nothing itself", () => {
  test.each(["its own", "its key's"])("commits what has joined %s txnId", async (whose) => {
    const { client, other, sent } = fixture();
    await client.transaction(async (tx) => {
      const { txnId } = whose === "its own" ? tx : await tx.acquire("k");
      await other.enqueue("out", "x", { txnId });
    });
    expect([await sent(), (await client.describe("k")).leaseId]).toEqual([1, undefined]);
  });

  test("rolls back what has joined if its function throws", async () => {
    const { client, other } = fixture();
    const joined = Promise.withResolvers<{ release(): Promise<void> }>();
    const run = client.transaction(async ({ txnId }) => {
      const lease = await other.acquire("k", { txnId });
      await lease.save(1);
      joined.resolve(lease);
      throw new Error("half-way");
    });
    await expect(run).rejects.toThrow("half-way");
    await expect((await joined.promise).release()).rejects.toMatchObject({ staged: true });
  });

  test("fails if what has joined was rolled back at its deadline", async () => {
    const { client, other, clock } = fixture();
    const run = client.transaction(async ({ txnId }) => {
      await other.enqueue("out", "x", { txnId });
      await clock.advance(31_000);
      await other.txn.replay(txnId);
    });
    await expect(run).rejects.toMatchObject({ code: "txn_conflict" });
  });

  test.each(["commit", "rollback"] as const)("resolves after its own %s by id", async (call) => {
    const { client, other } = fixture();
    const run = client.transaction(async (tx) => {
      await other.enqueue("out", "x", { txnId: tx.txnId });
      await client.txn[call]({ txnId: tx.txnId });
      return tx.txnId;
    });
    expect((await client.txn.replay(await run)).state).toBe(call);
  });

  test.each(["release", "nack"])("resolves after its own rollback by a %s", async (how) => {
    const { client, job } = fixture();
    let runs = 0;
    await client.transaction(async ({ txnId }) => {
      runs += 1;
      if (how === "nack") return await (await job(txnId)).nack();
      const lease = await client.acquire("k", { txnId });
      await lease.save(1);
      await lease.release({ rollback: true });
    });
    expect([runs, await client.loadOr("k", null)]).toEqual([1, null]);
  });

  test("fails if a key's disposal has rolled back its message", async () => {
    const { client } = fixture();
    const run = client.transaction(async ({ txnId }) => {
      await client.enqueue("out", "x", { txnId });
      await using lease = await client.acquire("k", { txnId });
      lease.rollbackOnDispose = true;
    });
    await expect(run).rejects.toMatchObject({ code: "txn_conflict" });
  });

  test("fails if nested work has failed and so rolled back another client's message", async () => {
    const { client, other } = fixture();
    const run = client.transaction(async ({ txnId }) => {
      await other.enqueue("out", "x", { txnId });
      await failNested(client, txnId).catch(() => {});
    });
    await expect(run).rejects.toMatchObject({ code: "txn_conflict" });
  });

  test("asks only once for an explanation that its certificate is refused", async () => {
    const { client, lockd, other, sent } = fixture();
    const refusal = apiErrorOf("namespace_forbidden", "no right", { status: 403 });
    const explain = vi.spyOn(lockd.transactions, "explain").mockRejectedValue(refusal);
    for (const text of ["a", "b"]) {
      await client.transaction(({ txnId }) => other.enqueue("out", text, { txnId }));
    }
    expect([explain.mock.calls.length, await sent()]).toEqual([1, 2]);
  });

  test("asks the store only if its id was read, and decides only if it must", async () => {
    const { client, lockd } = fixture();
    const explain = vi.spyOn(lockd.transactions, "explain");
    const decide = vi.spyOn(lockd.transactions, "decide");
    await client.transaction(async (tx) => void (await tx.acquire("k")));
    expect(explain).toHaveBeenCalledTimes(0);
    await client.transaction(async (tx) => tx.txnId);
    expect([explain.mock.calls.length, decide.mock.calls.length]).toEqual([1, 0]);
  });

  test("fails if the store cannot say whether something has joined", async () => {
    const { client, lockd } = fixture();
    const error = apiErrorOf("store_unavailable", "away", { status: 503 });
    vi.spyOn(lockd.transactions, "explain").mockRejectedValue(error);
    const run = client.transaction(async (tx) => tx.txnId, { retries: 0 });
    await expect(run).rejects.toBe(error);
  });
});
