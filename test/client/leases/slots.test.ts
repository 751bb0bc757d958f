/** At most N at a time, over an engine whose time stands still unless a test moves it. */
import { describe, expect, test } from "vitest";
import { apiErrorOf } from "../../../src/api/errors.ts";
import { settled } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { advancing, lostResponse, sessionFixture } from "./session-fixture.ts";

const request = { key: "Jobs", owner: "me", ttlMs: 600_000, slots: 3 };

/** All slots are held by others, each named after its slot. */
async function full(slots = 3) {
  const fixture = sessionFixture();
  const take = (at: number) =>
    fixture.client.acquire({ key: `jobs/${at + 1}`, owner: `w${at + 1}`, ttlMs: 600_000 });
  const holders = await Promise.all(Array.from({ length: slots }, (_, at) => take(at)));
  fixture.lockd.calls.length = 0;
  return { ...fixture, holders };
}

test("slots are taken from the lowest, each with two requests", async () => {
  const { client, lockd } = sessionFixture();
  const first = await client.acquire(request);
  expect(lockd.verbs).toBe("awaitSlot acquire");
  const others = [await client.acquire(request), await client.acquire(request)];
  expect([first, ...others].map(({ key }) => key)).toEqual(["Jobs/1", "Jobs/2", "Jobs/3"]);
  expect((await client.acquire({ ...request, key: "one", slots: 1 })).key).toBe("one/1");
});

test("when all are held, the failure names the holders", async () => {
  const { client, clock } = await full(7);
  await expect(client.acquire({ ...request, slots: 7, waitMs: "none" })).rejects.toMatchObject({
    code: "waiting",
    detail: "all 7 slots of default/Jobs are held by w1, w2, w3, w4, w5 and others",
  });
  const waiting = client.acquire({ ...request, waitMs: 2_000 });
  await expect(advancing(clock, waiting)).rejects.toMatchObject({
    code: "acquire_timeout",
    message: expect.stringContaining("w1, w2, w3"),
  });
});

test("holders are named in the order of their slots, whichever status comes first", async () => {
  const { client, lockd } = await full(2);
  const second = Promise.withResolvers<void>();
  lockd.next("status", (_probed, through) => second.promise.then(through));
  lockd.next("status", (_probed, through) => through().finally(second.resolve));
  await expect(client.acquire({ ...request, slots: 2, waitMs: "none" })).rejects.toMatchObject({
    detail: "all 2 slots of default/Jobs are held by w1, w2",
  });
});

describe("callers that wait", () => {
  test.each([1, 3])("a waiter gets slot %i as it ends, with no time passing", async (slot) => {
    const { client, holders } = await full();
    const waiting = client.acquire(request);
    await settled();
    await holders[slot - 1]?.release();
    expect(await waiting).toMatchObject({ key: `Jobs/${slot}`, fencingToken: 2 });
  });

  test("who waits for a slot is reported as a waiter of the first", async () => {
    const { client, lockd, holders } = await full();
    const waiters = async () => (await lockd.status({ key: "jobs/1" })).waiting;
    const waiting = client.acquire(request);
    await until(async () => expect(await waiters()).toMatchObject([{ owner: "me" }]));
    await holders[2]?.release();
    await waiting;
    await until(async () => expect(await waiters()).toBeUndefined());
  });

  test("slots that end together give a waiter one, and leave the others untouched", async () => {
    const { client, lockd, holders } = await full();
    const waiting = client.acquire(request);
    await settled();
    await Promise.all(holders.map((holder) => holder.release()));
    await waiting;
    const found = await Promise.all([1, 2, 3].map((slot) => lockd.status({ key: `jobs/${slot}` })));
    expect(found.map(({ fencingToken }) => fencingToken).sort()).toEqual([1, 1, 2]);
  });

  test("callers that give up hold nothing, and the next in line goes on", async () => {
    const { client, lockd, holders } = await full();
    const leaving = new AbortController();
    const gone = [1, 2].map(() => client.acquire(request, leaving.signal).catch((error) => error));
    const staying = client.acquire({ ...request, owner: "last" });
    await settled();
    leaving.abort("enough");
    expect(await Promise.all(gone)).toEqual(["enough", "enough"]);
    await holders[1]?.release();
    await staying;
    expect(await lockd.status({ key: "jobs/2" })).toMatchObject({ owner: "last", fencingToken: 2 });
  });

  test("a crowd in one client runs three at a time, in order, with few requests each", async () => {
    const { client, lockd } = sessionFixture();
    const order: number[] = [];
    const gate = Promise.withResolvers<void>();
    const crowd = Array.from({ length: 100 }, (_, at) =>
      client.acquireForUpdate({ ...request, key: "jobs" }, async () => {
        order.push(at);
        await gate.promise;
      }),
    );
    await settled();
    expect(order).toEqual([0, 1, 2]);
    gate.resolve();
    await Promise.all(crowd);
    expect(order).toEqual(crowd.map((_, at) => at));
    expect(lockd.requests("acquire").length + lockd.requests("status").length).toBeLessThan(300);
  });
});

test("without the right to read, a slot that expires is found", async () => {
  const { client, lockd, clock, holders } = await full();
  lockd.fail("status", apiErrorOf("namespace_forbidden", "write only", { status: 403 }), 100);
  await holders[1]?.keepAlive({ ttlMs: 2_000 });
  expect((await advancing(clock, client.acquire(request), 200)).key).toBe("Jobs/2");
});

test("a grant whose response was lost is found again, and no second slot is taken", async () => {
  const { client, lockd, clock } = sessionFixture();
  lockd.lose("acquire", lostResponse());
  const lease = await advancing(clock, client.acquire(request));
  expect(lease).toMatchObject({ key: "Jobs/1", fencingToken: 1 });
});

test("a server that remains unreachable ends the wait after the usual retries", async () => {
  const { client, lockd, clock } = sessionFixture({ failureRetries: 2 });
  lockd.fail("acquire", lostResponse(), 9);
  await expect(advancing(clock, client.acquire(request))).rejects.toMatchObject({
    code: "transport",
  });
  expect(lockd.verbs).toBe("awaitSlot acquire acquire acquire");
});

test("the last free one of a thousand is found by reading, not by a thousand tries", async () => {
  const { client, lockd } = await full(999);
  const lease = await client.acquire({ ...request, slots: 1_000, waitMs: "none" });
  expect([lease.key, lockd.requests("acquire").length]).toEqual(["Jobs/1000", 2]);
});

test.each([{ slots: 0 }, { slots: 1.5 }, { slots: 1e6 }, { key: "" }, { ifNotExists: true }])(
  "%j is refused before any request",
  async (wrong) => {
    const { client, lockd } = sessionFixture();
    await expect(client.acquire({ ...request, ...wrong })).rejects.toMatchObject({
      code: "invalid_option",
    });
    expect(lockd.calls).toEqual([]);
  },
);
