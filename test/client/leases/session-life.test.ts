import { describe, expect, it } from "vitest";
import { LeaseLostError, LockdConfigError } from "../../../src/api/errors.ts";
import { withCorrelation } from "../../../src/client/client.ts";
import {
  keepAliveLease,
  releaseLease,
  updateState,
  withLease,
} from "../../../src/client/free-functions.ts";
import type { LeaseSession } from "../../../src/client/types.ts";
import { until } from "../../support/until.ts";
import { failureOf } from "../transports/http/http-fixture.ts";
import { leaseRequired, passive, request, sessionFixture } from "./session-fixture.ts";

describe("keepalive", () => {
  it("renews every half of the ttl and aborts the signal when it is refused", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, ttlMs: 4_000, autoKeepAlive: true });
    await clock.advance(6_000);
    expect(lockd.requests("keepAlive")).toHaveLength(3);
    expect(lockd.requests("keepAlive")[0]).toMatchObject({ ttlSeconds: 4 });
    lockd.fail("keepAlive", leaseRequired);
    await clock.advance(2_000);
    expect(session.signal.reason).toBeInstanceOf(LeaseLostError);
    await clock.advance(10_000);
    expect(lockd.requests("keepAlive")).toHaveLength(4);
  });

  it("aborts the signal without a renewal when the machine slept through the lease", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    lockd.next("keepAlive", () => new Promise(() => {}));
    await clock.sleep(3_600_000);
    expect(session.signal.reason).toBeInstanceOf(LeaseLostError);
    expect(lockd.requests("keepAlive")).toHaveLength(0);
  });

  it("renews after a short sleep", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    await clock.sleep(20_000);
    expect(session.signal.aborted).toBe(false);
    expect(lockd.requests("keepAlive")).toHaveLength(1);
  });

  it("stops with the release and with the fused release", async () => {
    const { client, clock } = sessionFixture();
    const one = await client.acquire({ ...request, autoKeepAlive: true });
    await one.release();
    const two = await client.acquire({ ...request, autoKeepAlive: true });
    await two.saveAndRelease(1);
    expect(clock.scheduled).toBe(0);
    expect(two.signal.aborted).toBe(false);
  });

  it("nothing is renewed while a release is in flight", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, ttlMs: 4_000, autoKeepAlive: true });
    lockd.next("release", async (_probed, through) => {
      await through();
      await clock.advance(5_000);
      return { released: true };
    });
    await session.release();
    expect(session.signal.aborted).toBe(false);
    expect(lockd.requests("keepAlive")).toHaveLength(0);
  });

  it("a renewal whose response arrives after a release is ignored", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, ttlMs: 4_000, autoKeepAlive: true });
    let releasing: Promise<void> | undefined;
    lockd.next("keepAlive", async (_probed, through) => {
      releasing = session.release();
      await until(() => expect(session.released).toBe(true));
      return await through();
    });
    await clock.advance(2_000);
    await until(() => expect(session.released).toBe(true));
    await releasing;
    expect(session.signal.aborted).toBe(false);
  });

  it("renews nothing once a release was asked for, whatever became of it", async () => {
    const failing: readonly ((session: LeaseSession) => Promise<unknown>)[] = [
      (session) => session.release(),
      (session) => session.release({ rollback: true }),
      (session) => session.close(),
      (session) => session.release(AbortSignal.abort()),
      (session) => session.saveAndRelease(1),
      (session) => session.saveAndRelease(1, AbortSignal.abort()),
    ];
    for (const end of failing) {
      const { client, lockd, clock } = sessionFixture();
      const session = await client.acquire({ ...request, ttlMs: 4_000, autoKeepAlive: true });
      lockd.fail("release", passive);
      lockd.fail("update", passive);
      await failureOf(end(session));
      await clock.advance(10_000);
      expect(lockd.requests("keepAlive")).toHaveLength(0);
      expect(session.signal.reason).toBeInstanceOf(LeaseLostError);
      await client.acquire({ ...request, waitMs: "none" });
    }
  });

  it("a release that failed can be asked for again", async () => {
    const { client, lockd } = sessionFixture();
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    await session.save("kept");
    lockd.fail("release", passive);
    await failureOf(session.release());
    await session.release();
    expect(await client.load("orders/1")).toBe("kept");
  });

  it("keeps a lease of which the server grants less than was asked for", async () => {
    const { client, clock } = sessionFixture();
    const session = await client.acquire({ ...request, ttlMs: 7_200_000, autoKeepAlive: true });
    await clock.advance(20_000_000);
    expect(session.signal.aborted).toBe(false);
    expect((await client.describe("orders/1")).leaseId).toBe(session.leaseId);
  });

  it("does not mistake a grant that was read late for a capped lease", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.next("acquire", async (_probed, through) => {
      const granted = await through();
      clock.work(25_000);
      return granted;
    });
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    await clock.advance(5_000);
    lockd.fail("keepAlive", passive, 10);
    await clock.advance(20_000);
    expect(session.signal.aborted).toBe(false);
  });

  it("a server that is away for a while does not end the lease", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    lockd.fail("keepAlive", passive, 10);
    await clock.advance(60_000);
    expect(session.signal.aborted).toBe(false);
    expect((await client.describe("orders/1")).leaseId).toBe(session.leaseId);
  });

  it("moves the end of the lease", async () => {
    const { client, clock } = sessionFixture();
    const session = await client.acquire(request);
    await clock.advance(10_000);
    const before = session.raw.expiresAtUnix;
    const end = await session.keepAlive({ ttlMs: 60_000 });
    expect(session.raw.expiresAtUnix - before).toBe(40);
    expect(end).toEqual(session.expiresAt);
  });
});

describe("withLease", () => {
  it("forwards an abort to the work, and frees the key when the work has ended", async () => {
    const { client } = sessionFixture();
    const abort = new AbortController();
    const held = withLease(
      client,
      request,
      async (session) => {
        await session.save("half done");
        abort.abort("stop");
        expect(session.signal.reason).toBe("stop");
        expect((await client.describe("orders/1")).leaseId).toBe(session.leaseId);
      },
      abort.signal,
    );
    expect(await failureOf(held)).toBe("stop");
    expect((await client.describe("orders/1")).leaseId).toBeUndefined();
    expect(await client.getBytes("orders/1")).toBeNull();
  });
});

describe("leases obtained elsewhere", () => {
  it("without a token there is no session and no request", async () => {
    const { client, lockd } = sessionFixture();
    const ids = { key: "orders/1", leaseId: "c5v9d0sl70b3m3q8ndg0", txnId: "x" };
    expect(() => client.attachSession(ids)).toThrow(LockdConfigError);
    try {
      client.attachSession(ids);
    } catch (error) {
      expect(error).toMatchObject({ code: "missing_fencing_token" });
    }
    client.registerLeaseToken(ids.leaseId, 4);
    expect(client.attachSession(ids).fencingToken).toBe(4);
    expect(lockd.calls).toHaveLength(0);
  });

  it("raw calls use the registered token again and again", async () => {
    const { client, lockd } = sessionFixture();
    const { key, leaseId, txnId } = await client.acquire(request);
    const ids = { key, leaseId, txnId };
    await updateState(client, ids, '{"n":1}');
    await updateState(client, ids, '{"n":2}');
    await keepAliveLease(client, ids, { ttlMs: 60_000 });
    await releaseLease(client, ids);
    expect(lockd.requests("update")[1]).toMatchObject({ ifVersion: undefined, fencingToken: 1 });
    expect(await client.load("orders/1")).toEqual({ n: 2 });
    const error = await failureOf(updateState(client, ids, "3"));
    expect(error).toMatchObject({ code: "missing_fencing_token" });
  });

  it("a sticky lease makes reads private until it is released", async () => {
    const { client } = sessionFixture();
    const session = await client.acquire(request);
    await session.save("staged");
    expect(await client.getBytes("orders/1")).toBeNull();
    client.useLeaseId(session.leaseId);
    expect(await client.load("orders/1")).toBe("staged");
    expect(await client.getBytes("orders/1", { public: true })).toBeNull();
    await session.release({ rollback: true });
    expect(await client.getBytes("orders/1")).toBeNull();
    const error = await failureOf(client.get("orders/1", { public: false }));
    expect(error).toMatchObject({ code: "missing_lease" });
  });
});

describe("the client", () => {
  it("uses its namespace and checks it", async () => {
    const { client, lockd } = sessionFixture({ namespace: "Orders" });
    expect(client.namespace).toBe("orders");
    client.useNamespace("billing");
    await client.acquire(request);
    expect(lockd.requests("acquire")[0]).toMatchObject({ namespace: "billing" });
    expect(() => client.useNamespace(".hidden")).toThrow(LockdConfigError);
  });

  it("a view sends its correlation id", async () => {
    const { client, lockd } = sessionFixture();
    await withCorrelation(client, "cid-7").describe("k");
    expect(lockd.calls[0]?.call.correlationId).toBe("cid-7");
    expect(() => withCorrelation(client, "ä")).toThrow(LockdConfigError);
  });

  it("closing leaves leases alone unless asked to release them", async () => {
    const { client, lockd, clock } = sessionFixture();
    const session = await client.acquire({ ...request, autoKeepAlive: true });
    await client.close();
    await client.close();
    expect(lockd.verbs).toBe("acquire");
    expect(lockd.closed).toBe(1);
    expect(session.signal.aborted).toBe(true);
    expect(clock.scheduled).toBe(0);
    expect(await failureOf(client.get("k"))).toBeInstanceOf(LockdConfigError);

    const other = sessionFixture();
    await other.client.acquire(request);
    await other.client.close({ releaseSessions: true });
    expect(other.lockd.verbs).toBe("acquire release");
  });

  it("withLease commits what succeeds and rolls back what throws", async () => {
    const { client } = sessionFixture();
    expect(await withLease(client, request, async (session) => session.save(1))).toMatchObject({
      newVersion: 1,
    });
    const boom = new Error("boom");
    const error = await failureOf(
      withLease(client, request, async (session) => {
        await session.save(2);
        throw boom;
      }),
    );
    expect(error).toBe(boom);
    expect(await client.load("orders/1")).toBe(1);
    expect((await client.describe("orders/1")).leaseId).toBeUndefined();
  });
});
