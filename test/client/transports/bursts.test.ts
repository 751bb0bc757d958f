/** A burst of calls waits in the client, and delays no holder. */

import { PassThrough } from "node:stream";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import type { ClientBase } from "../../../src/client/calls/client-base.ts";
import { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import { EndpointSender } from "../../../src/client/transports/http/endpoint-sender.ts";
import { OutgoingCall } from "../../../src/client/transports/http/outgoing-call.ts";
import { VersionChecks } from "../../../src/client/transports/http/version-checks.ts";
import { Lanes } from "../../../src/client/transports/lanes.ts";
import { createClient, type LeaseSession, type Lockd, openLockd } from "../../../src/index.ts";
import type { WireUse } from "../../../src/platform/client-ports.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";
import { failureOf } from "./http/http-fixture.ts";
import { Front } from "./websocket/front.ts";

const places = lanePlaces.http;
const long = { ttlMs: 600_000 };

/** The client's clock stands still. `stall` makes the server hold the calls that arrive then. */
async function served(wire: WireUse = "never") {
  let resumed = Promise.withResolvers<undefined>();
  const stall = {
    isOn: false,
    calls: 0,
    resume: () => resumed.resolve(undefined),
    again() {
      resumed = Promise.withResolvers();
      stall.calls = 0;
    },
  };
  const gate = {
    admit() {
      if (stall.isOn) stall.calls += 1;
      return stall.isOn ? resumed.promise : undefined;
    },
    poll: async () => undefined,
    isOwnershipLoss: () => false,
    status: () => expect.unreachable(),
  };
  // Calls must reach a stalling server, not wait in the client for its version.
  const { hasPassed } = VersionChecks.prototype;
  VersionChecks.prototype.hasPassed = function (this: VersionChecks, endpoint) {
    return stall.isOn || hasPassed.call(this, endpoint);
  };
  onTestFinished(() => void Object.assign(VersionChecks.prototype, { hasPassed }));
  const server = await startRealServer({ serverOptions: { gate } });
  const front = await Front.before(server.url);
  const clock = new ManualClock();
  await clock.sleep(Date.now() - clock.wallMs());
  const client = createClient({ endpoints: front.url, disableMtls: true, wire, clock });
  onTestFinished(async () => {
    stall.resume();
    await server.stop();
  });
  /** Fills the lane of a call with calls that the server holds, and lets later ones pass. */
  const fill = async <T>(
    call: (n: number) => Promise<T>,
    count = places,
  ): Promise<Promise<T>[]> => {
    stall.isOn = true;
    const calls = times(count, call);
    await until(() => stall.calls === places);
    stall.isOn = false;
    return calls;
  };
  return { engine: server.lockd, front, clock, client, stall, fill };
}

function times<T>(count: number, make: (n: number) => T): T[] {
  return Array.from({ length: count }, (_, n) => make(n));
}

function isUnknown(error: unknown): boolean {
  return (error as { outcomeUnknown?: boolean }).outcomeUnknown === true;
}

describe("connections", () => {
  test.each([
    ["announced", 1_300, 24],
    ["never", 400, 3 * places],
  ] as const)("wire %s: %i locks on a new client open at most %i", async (wire, count, most) => {
    const { client, front } = await served(wire);
    await Promise.all(times(count, (n) => client.withLease(`k${n}`, () => n, long)));
    expect(front.connections.made).toBeLessThanOrEqual(most);
  });

  test("the waiters of more keys than a WebSocket takes get a second one", async () => {
    const { client, front, engine } = await served("first");
    const taking = { owner: "other", ttlSeconds: 600 };
    const held = await Promise.all(
      times(1_100, (n) => engine.acquire({ ...taking, key: `k${n}` })),
    );
    const waiting = times(1_100, (n) => client.acquire(`k${n}`, long));
    await until(async () => (await engine.status({ key: "k1099" })).waiters === 1);
    await client.withLease("free", () => {}, long);
    await Promise.all(held.map((lease) => engine.release(lease)));
    await Promise.all(waiting);
    expect([front.paths, front.upgrades]).toEqual([[], 2]);
  });

  test("while no server takes calls, only those with a place retry", async () => {
    const { client, front, clock, engine } = await served();
    const refusing = vi.spyOn(engine, "acquire").mockRejectedValue(failure("node_passive", "no"));
    const calls = times(400, (n) => client.acquire(`k${n}`, long));
    await until(() => refusing.mock.calls.length >= 2 * places);
    await client.describe("k0").catch(() => {});
    expect(refusing).toHaveBeenCalledTimes(2 * places);
    refusing.mockRestore();
    let isDone = false;
    const done = Promise.all(calls).finally(() => (isDone = true));
    await until(() => clock.advance(250).then(() => isDone));
    await done;
    expect(front.connections.made).toBeLessThanOrEqual(2 * places + 1);
  });
});

describe("a holder", () => {
  test("renews, saves and releases past a burst that the server holds", async () => {
    const { client, fill, stall } = await served();
    const lease = await client.acquire("mine", long);
    const burst = await fill((n) => client.modify(`k${n}`, () => n), 2 * places);
    await lease.keepAlive();
    await lease.save((await lease.loadOr(0)) + 1);
    await lease.release();
    stall.resume();
    await Promise.all(burst);
  });

  test("is not blocked by the waiters for its key, of which most wait in the client", async () => {
    const { client, engine, front } = await served();
    let waiting: Promise<unknown>[] = [];
    const work = async (): Promise<void> => {
      waiting = times(5 * places, () => client.withLease("k", () => {}, long));
      await until(async () => (await engine.status({ key: "k" })).waiters === 2 * places);
      await client.withLease("nested", () => client.enqueue("jobs", {}), long);
    };
    await client.withLease("k", work, long);
    await Promise.all(waiting);
    expect(front.connections.made).toBeLessThan(4 * places);
  });
});

describe("a burst of leases", () => {
  const leasing = {
    acquire: (client: Lockd, n: number, ttlMs: number, signal?: AbortSignal) =>
      client.acquire(`k${n}`, { ttlMs, waitMs: "none", signal }),
    dequeue: (client: Lockd, _n: number, visibilityMs: number, signal?: AbortSignal) =>
      client.dequeue("jobs", { owner: "w", visibilityMs, waitMs: "none", signal }),
  };
  const kinds = ["acquire", "dequeue"] as const;
  const jobs = times(2 * places, () => ({ payload: "job" }));

  test("holds few keys at a time, although each needs many calls", async () => {
    const { client } = await served();
    const held = { now: 0, most: 0 };
    const work = async (lease: LeaseSession): Promise<void> => {
      held.now += 1;
      held.most = Math.max(held.most, held.now);
      for (let saves = 0; saves < 4; saves += 1) await lease.save(saves);
      held.now -= 1;
    };
    await Promise.all(times(8 * places, (n) => client.withLease(`k${n}`, work, long)));
    expect(held.most).toBeLessThan(3 * places);
  });

  test.each(kinds)("%s has few places beside other calls, and all after them", async (kind) => {
    const { client, fill, stall } = await served();
    await client.enqueueMany("jobs", jobs);
    const others = await fill((n) => client.load(`other${n}`).catch(() => {}));
    stall.isOn = true;
    const abort = new AbortController();
    const take = (n: number) => leasing[kind](client, n, long.ttlMs, abort.signal);
    const calls = times(places, take);
    await until(() => stall.calls >= places + 4);
    stall.isOn = false;
    await client.enqueue("round-trip", {});
    expect(stall.calls).toBe(places + 4);
    stall.resume();
    await Promise.all([...others, ...calls]);
    stall.again();
    const later = await fill(async (n) => await take(places + n));
    stall.resume();
    await Promise.all(later);
  });

  test.each(kinds)("%s renews only the grants that were long on their way", async (kind) => {
    const { client, clock, engine, fill, stall } = await served();
    await client.enqueueMany("jobs", jobs);
    const renew =
      kind === "acquire" ? vi.spyOn(engine, "keepAlive") : vi.spyOn(engine.queues, "extend");
    const take = async (n: number) =>
      await leasing[kind](client, n, 20_000, new AbortController().signal);
    const calls = await fill(take, 2 * places);
    await clock.advance(10_000);
    stall.resume();
    await Promise.all(calls);
    expect(renew).toHaveBeenCalledTimes(places);
  });

  test("a lease counts from the first request, which may have got it", async () => {
    const { client, clock, engine } = await served();
    const grant = engine.acquire.bind(engine);
    const renew = vi.spyOn(engine, "keepAlive");
    vi.spyOn(engine, "acquire").mockImplementationOnce(async (request) => {
      await grant(request);
      await clock.advance(10_000);
      throw failure("node_passive", "no");
    });
    const acquiring = client.acquire("k", { ttlMs: 20_000 });
    await until(() => Promise.race([acquiring, clock.advance(10).then(() => false)]));
    expect(renew).toHaveBeenCalledTimes(1);
  });

  test("a lease knows its server, also if its call could be aborted", async () => {
    const { client, front } = await served();
    const lease = await client.acquire("k", { ...long, signal: new AbortController().signal });
    expect(lease.endpoint).toBe(front.url);
  });
});

test("the consumers of an empty queue do not delay those of another", async () => {
  const { client, engine } = await served();
  const dequeue = vi.spyOn(engine.queues, "dequeue");
  const waiting = (queue: string): number =>
    dequeue.mock.calls.filter(([one]) => one.queue === queue && one.waitSeconds !== -1).length;
  const abort = new AbortController();
  const options = { owner: "w", waitMs: 600_000, signal: abort.signal };
  const idle = times(2 * places, () => failureOf(client.dequeue("idle", options)));
  await until(() => waiting("idle") === 2 * places);
  const taking = client.dequeue("busy", options);
  await until(() => waiting("busy") === 1);
  await client.enqueue("busy", "job");
  expect(await (await taking)?.payload.text()).toBe("job");
  abort.abort();
  await Promise.all(idle);
});

test("a change that was sent over a WebSocket is in doubt after an abort", async () => {
  const { client, front, stall } = await served("first");
  await client.enqueue("jobs", {});
  stall.isOn = true;
  const abort = new AbortController();
  const call = failureOf(client.enqueue("jobs", {}, { signal: abort.signal }));
  await until(() => stall.calls === 1);
  abort.abort();
  expect([isUnknown(await call), front.paths]).toEqual([true, []]);
});

test("a long timeout holds in a request that it shares with a call without one", async () => {
  const { client, clock, stall } = await served();
  stall.isOn = true;
  const limits = [200, 120_000, undefined];
  const calls = Promise.allSettled(
    limits.map((timeoutMs) => client.enqueue("q", {}, { group: "g", timeoutMs })),
  );
  await until(() => stall.calls === 1);
  await clock.advance(200);
  await until(() => stall.calls === 2);
  await clock.advance(100_000);
  stall.resume();
  expect((await calls).map(({ status }) => status)).toEqual(["rejected", "fulfilled", "fulfilled"]);
});

describe("close", () => {
  test.each(["served", "embedded"])("ends waits before it waits for enqueues: %s", async (how) => {
    const client =
      how === "served"
        ? (await served()).client
        : await openLockd({ store: "mem://", closeTimeoutMs: 600_000 });
    await client.acquire("k", long);
    const waits = [
      failureOf(client.dequeue("q", { owner: "w", waitMs: "forever" })),
      failureOf(client.acquire("k", long)),
    ];
    const { lockd } = client as unknown as ClientBase;
    await until(async () => (await lockd.status({ key: "k" })).waiters === 1);
    const payload = new PassThrough();
    const enqueued = client.enqueue("q", payload);
    const closed = client.close();
    for (const wait of waits) expect(String(await wait)).toContain("client was closed");
    payload.end("job");
    expect(await enqueued).toHaveProperty("messageId");
    await closed;
  });

  test("finishes enqueues that need further requests", async () => {
    const { client } = await served();
    const many = client.enqueueMany(
      "q",
      times(600, () => ({ payload: {} })),
    );
    const refused = failureOf(client.enqueue("r", {}, { priority: 101 }));
    const beside = client.enqueue("r", {});
    await client.close();
    expect(await many).toHaveLength(600);
    expect(await beside).toHaveProperty("messageId");
    expect(await refused).toMatchObject({ code: "invalid_queue_option" });
  });

  test("keeps its time limit, and tells the other enqueues why they failed", async () => {
    const { client, clock, stall } = await served();
    stall.isOn = true;
    const sent = failureOf(client.enqueue("q", {}, { group: "g" }));
    await until(() => stall.calls === 1);
    const waiting = failureOf(client.enqueue("q", {}, { group: "g" }));
    const many = failureOf(client.enqueueMany("q", [{ payload: {}, group: "g" }]));
    const closed = client.close();
    await clock.advance(5_000);
    await closed;
    const message = expect.stringContaining("did not end within closeTimeoutMs");
    expect(await sent).toMatchObject({ outcomeUnknown: true });
    expect(await waiting).toMatchObject({ code: "timeout", message, outcomeUnknown: false });
    expect(await many).toMatchObject({ code: "timeout", message, enqueued: 0 });
    await expect(client.enqueue("q", {})).rejects.toMatchObject({ code: "invalid_option" });
  });
});

describe("a call that waits in the client", () => {
  test("times out at its own time, and is not sent when the calls before it time out", async () => {
    const { client, clock, front, stall } = await served();
    stall.isOn = true;
    const cancel = (timeoutMs: number) => failureOf(client.queues.cancel("q", "m", { timeoutMs }));
    const sent = times(places, () => cancel(1_000));
    const early = cancel(300);
    const late = times(places, () => cancel(1_100));
    await until(() => stall.calls === places);
    await clock.advance(300);
    expect(await early).toMatchObject({ code: "timeout", outcomeUnknown: false });
    expect(String(await early)).toContain("timed out in the client, while earlier calls waited");
    await clock.advance(700);
    expect((await Promise.all(sent)).every(isUnknown)).toBe(true);
    await clock.advance(100);
    expect((await Promise.all(late)).some(isUnknown)).toBe(false);
    expect(front.connections.used).toBe(places);
  });

  test("stays in doubt if it was sent before, over a WebSocket that was cut", async () => {
    const { client, clock, front, stall } = await served("first");
    await client.enqueue("jobs", {});
    stall.isOn = true;
    const count = places + 8;
    const options = { dedupeKey: "once", timeoutMs: 5_000 };
    const calls = times(count, (n) => failureOf(client.enqueue(`q${n}`, {}, options)));
    await until(() => stall.calls === count);
    front.cut();
    await until(() => clock.advance(1).then(() => stall.calls === count + places));
    await clock.advance(5_000);
    expect((await Promise.all(calls)).filter(isUnknown)).toHaveLength(count);
  });

  test("fails with those before it when the server is silent", async () => {
    const { client, clock, stall } = await served();
    stall.isOn = true;
    const calls = times(3 * places, () => failureOf(client.queues.cancel("q", "m")));
    await until(() => stall.calls === places);
    await clock.advance(15_000);
    expect((await Promise.all(calls)).filter(isUnknown)).toHaveLength(places);
  });

  test("is aborted with its signal's reason, which is marked only if it was sent", async () => {
    const { client, stall } = await served();
    stall.isOn = true;
    const aborts = times(places + 1, () => new AbortController());
    const calls = aborts.map(({ signal }, n) => failureOf(client.enqueue(`q${n}`, {}, { signal })));
    await until(() => stall.calls === places);
    for (const abort of aborts.toReversed()) abort.abort();
    const errors = await Promise.all(calls);
    expect(errors.at(-1)).toBe(aborts.at(-1)?.signal.reason);
    expect(errors.map(isUnknown)).toEqual([...times(places, () => true), false]);
  });

  test("gets the place of an aborted call at once if it is the newest", async () => {
    const { client, clock, stall } = await served();
    stall.isOn = true;
    const aborts = times(4 * places, () => new AbortController());
    const calls = aborts.map(({ signal }, n) => failureOf(client.enqueue(`q${n}`, {}, { signal })));
    await until(() => stall.calls === places);
    await clock.advance(100);
    for (const [at, abort] of aborts.entries()) {
      abort.abort();
      await calls[at];
      await settled();
    }
    const wereSent = (await Promise.all(calls)).map(isUnknown);
    expect(wereSent).toEqual(times(4 * places, (n) => n < places || n >= 3 * places));
  });

  test("keeps its turn for a key when an earlier waiter is aborted", async () => {
    const { client, clock, engine } = await served();
    await client.acquire("k", long);
    const acquire = vi.spyOn(engine, "acquire");
    const waits = vi.spyOn(Lanes.prototype, "wait");
    onTestFinished(() => waits.mockRestore());
    const [one, rest] = [new AbortController(), new AbortController()];
    const wait = (owner: string, { signal } = rest) =>
      failureOf(client.acquire("k", { ...long, owner, signal: AbortSignal.any([signal]) }));
    const atServer = (count: number) =>
      until(async () => (await engine.status({ key: "k" })).waiters === count);
    const calls = times(2 * places - 1, () => wait("early"));
    await atServer(2 * places - 1);
    calls.push(wait("aborted", one));
    await atServer(2 * places);
    for (const owner of ["older", "newer"]) {
      waits.mockClear();
      calls.push(wait(owner));
      await until(() => waits.mock.calls.some(([lane]) => lane.startsWith("waits of")));
    }
    await clock.advance(100);
    acquire.mockClear();
    one.abort();
    await until(() => acquire.mock.calls.length > 0);
    expect(acquire.mock.calls[0]?.[0].owner).toBe("older");
    rest.abort();
    await Promise.all(calls);
  });

  describe.each([
    ["acquire", "never", lanePlaces.http],
    ["acquire", "first", lanePlaces.all],
    ["dequeue", "never", lanePlaces.http],
  ] as const)("as a waiting %s with wire %s", (kind, wire, count) => {
    test.each(["abort", "timeout"])("keeps its turn after the %s of others", async (cause) => {
      const { client, clock, stall } = await served(wire);
      await client.withLease("warm-up", () => {}, long);
      const sent = vi.spyOn(EndpointSender.prototype, "send");
      const sentByHttp = vi.spyOn(OutgoingCall.prototype, "asHttp");
      onTestFinished(() => void vi.restoreAllMocks());
      // Over HTTP, a call waits for a connection after it has reached the sender.
      const sentIds = () =>
        wire === "never"
          ? sentByHttp.mock.calls.map(([, correlationId]) => correlationId)
          : sent.mock.calls.map(([, , scope]) => scope.call.correlationId);
      const wait = (name: string, options: object): Promise<unknown> =>
        client[kind](name, { owner: "other", waitMs: "forever", ...options }).catch(() => {});
      const aborts = times(2 * count, () => new AbortController());
      const endsEarly = (n: number) => n === 0 || n === count;
      stall.isOn = true;
      const others = aborts.map(({ signal }, n) =>
        wait(`k${n}`, cause === "timeout" && endsEarly(n) ? { timeoutMs: 5_000 } : { signal }),
      );
      await until(() => stall.calls === 2 * count);
      const rest = new AbortController();
      const waiter = (correlationId: string) => wait("k", { correlationId, signal: rest.signal });
      const waiters = ["1", "2", "3"].map(waiter);
      await clock.advance(7_000);
      for (const abort of aborts.filter((_, n) => endsEarly(n))) abort.abort();
      await Promise.all(others.filter((_, n) => endsEarly(n)));
      waiters.push(waiter("4"));
      await settled();
      for (const abort of aborts.slice(count)) abort.abort();
      const order = () => sentIds().filter((id) => id?.length === 1);
      stall.resume();
      await until(() => new Set(order()).size === 4);
      expect([...new Set(order())]).toEqual(["1", "2", "3", "4"]);
      for (const abort of [...aborts, rest]) abort.abort();
      await Promise.all([...others, ...waiters]);
    });
  });

  test("is not abandoned at the server after its abort or timeout", async () => {
    const { client, clock, fill, stall, engine } = await served();
    const abandon = vi.spyOn(engine, "abandon");
    const sent = await fill((n) => client.tryAcquire(`k${n}`, long));
    const abort = new AbortController();
    const limits = [{ signal: abort.signal }, { timeoutMs: 100 }];
    const calls = limits.map((limit) => failureOf(client.tryAcquire("k", { ...long, ...limit })));
    await settled();
    abort.abort();
    await clock.advance(100);
    await Promise.all(calls);
    stall.resume();
    await Promise.all(sent);
    await client.close();
    expect(abandon).not.toHaveBeenCalled();
  });

  test("is known not to have committed after an abort", async () => {
    const { client, clock, fill, stall, engine } = await served();
    const leases = await Promise.all(times(places, (n) => client.acquire(`k${n}`, long)));
    const releases = await fill(async (n) => await leases[n]?.release());
    const abort = new AbortController();
    const saved = Promise.withResolvers<unknown>();
    const options = { ...long, signal: abort.signal };
    const call = failureOf(client.withLease("k", (l) => l.save(1).then(saved.resolve), options));
    await saved.promise;
    await settled();
    abort.abort();
    await clock.advance(1_000);
    expect(isUnknown(await call)).toBe(false);
    stall.resume();
    await Promise.all(releases);
    expect(await engine.status({ key: "k" })).toMatchObject({ staged: true });
  });

  test("is known not to have committed a transaction when its time runs out", async () => {
    const { client, clock, fill, stall } = await served();
    const staged = Promise.withResolvers<void>();
    const filled = Promise.withResolvers<void>();
    const call = failureOf(
      client.transaction(async (tx) => {
        await (await tx.acquire("k")).save(1);
        staged.resolve();
        await filled.promise;
      }),
    );
    await staged.promise;
    const decide = (n: number) => ({ txnId: `${10_000_000_000_000_000_000n + 10n * BigInt(n)}` });
    const others = await fill((n) => client.txn.rollback(decide(n), { timeoutMs: 600_000 }));
    filled.resolve();
    await settled();
    await clock.advance(30_000);
    expect(await call).toMatchObject({ code: "timeout", outcomeUnknown: false });
    stall.resume();
    await Promise.all(others);
  });

  test("asks the server only for the rest of its wait, and ends with it", async () => {
    const { client, clock, engine } = await served();
    await client.acquire("k", long);
    const acquire = vi.spyOn(engine, "acquire");
    const aborts = times(2 * places, () => new AbortController());
    const first = aborts.map(({ signal }) => failureOf(client.acquire("k", { ...long, signal })));
    await until(async () => (await engine.status({ key: "k" })).waiters === 2 * places);
    const brief = failureOf(client.acquire("k", { ...long, waitMs: 4_000 }));
    void failureOf(client.acquire("k", { ...long, waitMs: 15_000 }));
    await until(
      () => clock.scheduled === 2 * places + 2 && acquire.mock.calls.length === 3 * places + 2,
    );
    await clock.advance(4_000);
    expect(await brief).toMatchObject({ code: "acquire_timeout" });
    for (const abort of aborts) abort.abort();
    await Promise.all(first);
    await until(() => acquire.mock.calls.some(([{ blockSeconds }]) => blockSeconds === 11));
  });

  test("is still sent when the client closes, unless the time for that runs out", async () => {
    const { client, engine } = await served();
    const calls = times(3 * places, (n) => client.queues.cancel("q", `m${n}`).catch(() => {}));
    const cancel = vi.spyOn(engine.queues, "cancel");
    await Promise.all([client.close(), ...calls]);
    expect(cancel).toHaveBeenCalledTimes(3 * places);

    const stalled = await served();
    const cut = await stalled.fill(() => failureOf(stalled.client.queues.cancel("q", "m")), 100);
    let isClosed = false;
    void stalled.client.close().then(() => (isClosed = true));
    await until(() => stalled.clock.advance(100).then(() => isClosed));
    expect((await Promise.all(cut)).filter(isUnknown)).toHaveLength(places);
  });
});
