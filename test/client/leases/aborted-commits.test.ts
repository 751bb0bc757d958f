/** A call that fails without `outcomeUnknown` has committed nothing, also after an abort. */
import { describe, expect, it, vi } from "vitest";
import { type LeaseSession, LockdError, type QueueMessage } from "../../../src/index.ts";
import { untilAborted } from "../../../src/platform/pause.ts";
import type { Verb } from "../../support/probed-lockd.ts";
import { advancing, lostResponse, sessionFixture } from "./session-fixture.ts";

/** The next call of `verb` takes effect, and `stop` aborts while its response is on its way. */
function abortingAt(verb: Verb, responseMs: number) {
  const fixture = sessionFixture();
  const stop = new AbortController();
  fixture.lockd.next(verb, async ({ call }, through) => {
    const response = await through();
    stop.abort();
    const arrival = new Promise<void>((resolve) => fixture.clock.schedule(responseMs, resolve));
    await untilAborted(arrival, call.signal);
    return response;
  });
  const outcomeOf = (call: Promise<unknown>) =>
    advancing(fixture.clock, call, 100).catch((error: unknown) => error);
  return { ...fixture, signal: stop.signal, outcomeOf };
}

const unknownAbort = { name: "AbortError", outcomeUnknown: true };

describe("withLease", () => {
  it.each([
    ["save", "release"],
    ["saveAndRelease", "update"],
  ] as const)("succeeds if the commit of %s responds soon after an abort", async (save, verb) => {
    const { client, signal, outcomeOf } = abortingAt(verb, 100);
    const work = (lease: LeaseSession) => lease[save](1).then(() => "done");
    expect(await outcomeOf(client.withLease("k", work, { signal }))).toBe("done");
    expect(await client.load("k")).toBe(1);
  });

  it("fails with the abort's reason and outcomeUnknown if the commit does not", async () => {
    const { client, signal, outcomeOf } = abortingAt("release", 60_000);
    const error = await outcomeOf(client.withLease("k", (lease) => lease.save(1), { signal }));
    expect(error).toBe(signal.reason);
    expect(error).toMatchObject(unknownAbort);
    expect(error).not.toBeInstanceOf(LockdError);
  });

  it("commits nothing after an abort during the work, and says no more than that", async () => {
    const { client, signal, outcomeOf } = abortingAt("update", 100);
    const error = await outcomeOf(client.withLease("k", (lease) => lease.save(1), { signal }));
    expect(error).toBe(signal.reason);
    expect(error).not.toHaveProperty("outcomeUnknown");
    expect(await client.getBytes("k")).toBeNull();
  });

  it("succeeds if the client closes after the work has committed", async () => {
    const { client, lockd } = sessionFixture();
    vi.spyOn(lockd, "close").mockResolvedValue();
    lockd.next("update", async (_probed, through) => {
      void client.close();
      return await through();
    });
    await client.withLease("k", (lease) => lease.saveAndRelease(1));
    expect(await lockd.status({ key: "k" })).toMatchObject({ held: false, version: 1 });
  });

  it("does not report an unconfirmed commit as discarded when it is aborted", async () => {
    const { client, lockd } = sessionFixture();
    const stop = new AbortController();
    lockd.lose("update", lostResponse());
    const work = (lease: LeaseSession) => lease.saveAndRelease(1).catch(() => stop.abort());
    await expect(client.withLease("k", work, stop.signal)).rejects.toMatchObject(unknownAbort);
  });
});

it.each(["withLease", "acquireForUpdate"] as const)(
  "%s marks what its function throws after that has committed",
  async (method) => {
    const { client } = sessionFixture();
    const failing = (thrown: unknown): Promise<unknown> => {
      const work = async (lease: Pick<LeaseSession, "saveAndRelease">): Promise<void> => {
        await lease.saveAndRelease(String(thrown));
        throw thrown;
      };
      const call =
        method === "withLease" ? client.withLease("k", work) : client.acquireForUpdate("k", work);
      return call.catch((error: unknown) => error);
    };
    const own = new RangeError("mine");
    expect(await failing(own)).toBe(own);
    expect(own).toHaveProperty("outcomeUnknown", true);
    expect(await failing("text")).toMatchObject({ outcomeUnknown: true, cause: "text" });
  },
);

it("an abort during an ack or a commit by id is marked", async () => {
  const { client, lockd } = sessionFixture();
  const first = new AbortController();
  const second = new AbortController();
  const aborting = (stop: AbortController) => async (): Promise<never> => {
    stop.abort();
    throw stop.signal.reason;
  };
  vi.spyOn(lockd.queues, "ack").mockImplementation(aborting(first));
  vi.spyOn(lockd.transactions, "decide").mockImplementation(aborting(second));
  await client.enqueue("q", "job");
  const message = await client.dequeue("q", { owner: "w" });
  await expect(message?.ack(first.signal)).rejects.toMatchObject(unknownAbort);
  await expect(client.txn.commit({ txnId: "t" }, second.signal)).rejects.toMatchObject(
    unknownAbort,
  );
});

it("an abort during an ack by ids, a cancel or the run of a schedule is marked", async () => {
  const { client, lockd } = sessionFixture();
  let stop = new AbortController();
  const aborting = async (): Promise<never> => {
    stop.abort();
    throw stop.signal.reason;
  };
  vi.spyOn(lockd.queues, "ack").mockImplementation(aborting);
  vi.spyOn(lockd.queues, "cancel").mockImplementation(aborting);
  vi.spyOn(lockd.schedules, "run").mockImplementation(aborting);
  const ids = { queue: "q", messageId: "m", leaseId: "l", fencingToken: 1, metaEtag: "e" };
  for (const call of [
    () => client.queues.ack(ids, stop.signal),
    () => client.queues.cancel("q", "m", stop.signal),
    () => client.schedules.run("daily", stop.signal),
  ]) {
    stop = new AbortController();
    await expect(call()).rejects.toMatchObject(unknownAbort);
  }
});

it("a transaction whose own ack may have committed it does not report a rollback", async () => {
  const { client, lockd } = sessionFixture();
  await client.enqueue("q", "job");
  vi.spyOn(lockd.queues, "ack").mockRejectedValue(lostResponse());
  const run = client.transaction(async (tx) => {
    const message = (await tx.dequeue("q")) as QueueMessage;
    await message.ack().catch(() => {});
    throw new Error("mine");
  });
  await expect(run).rejects.toMatchObject({ message: "mine", outcomeUnknown: true });
});

describe("a session", () => {
  it("marks an abort during its release or saveAndRelease", async () => {
    const first = abortingAt("release", 60_000);
    const saved = await first.client.acquire("k");
    await saved.save(1);
    expect(await first.outcomeOf(saved.release(first.signal))).toMatchObject(unknownAbort);
    const second = abortingAt("update", 60_000);
    const saving = (await second.client.acquire("k")).saveAndRelease(1, second.signal);
    expect(await second.outcomeOf(saving)).toMatchObject(unknownAbort);
  });

  it("does not mark an abort that came before the call", async () => {
    const { client } = sessionFixture();
    const session = await client.acquire("k");
    await session.save(1);
    const signal = AbortSignal.abort();
    await expect(session.release(signal)).rejects.toBe(signal.reason);
    await expect(session.saveAndRelease(2, signal)).rejects.toBe(signal.reason);
    expect(signal.reason).not.toHaveProperty("outcomeUnknown");
  });
});
