import { once } from "node:events";
import { describe, expect, it, vi } from "vitest";
import { isBusy, LeaseLostError, type Lockd, withLease } from "../../../src/index.ts";
import { until } from "../../support/until.ts";
import { advancing, passive, request, sessionFixture } from "./session-fixture.ts";

describe("the state that comes with the grant", () => {
  it("serves the first read; later ones ask the server", async () => {
    const { client, lockd } = sessionFixture();
    for (const expected of [0, 1]) {
      await client.withLease("k", async (lease) => {
        expect(await lease.loadOr(0)).toBe(expected);
        await lease.save(expected + 1);
        expect(await lease.load()).toBe(expected + 1);
      });
    }
    expect(lockd.verbs).toBe("acquire update get release acquire update get release");
  });

  it("is read separately if it is large, or if the server does not send it", async () => {
    const { client, lockd } = sessionFixture();
    await client.withLease("large", (lease) => lease.save("x".repeat(20_000)));
    await client.withLease("small", (lease) => lease.save("x"));
    expect(await client.withLease("large", (lease) => lease.load())).toHaveLength(20_000);
    lockd.next("acquire", async (_, through) => ({ ...Object(await through()), state: undefined }));
    expect(await client.withLease("small", (lease) => lease.load())).toBe("x");
    expect(lockd.requests("get")).toHaveLength(2);
  });

  it("is not used once the lease's id is known, or the lease may have ended", async () => {
    const { client, lockd, clock } = sessionFixture();
    await client.withLease("k", (lease) => lease.loadOr({ ...lease }.leaseId));
    expect(lockd.verbs).toBe("acquire get release");
    const late = client.withLease("k", { ttlMs: 1_000 }, (lease) => {
      clock.work(2_000);
      return expect(lease.loadOr(0)).rejects.toThrow(LeaseLostError);
    });
    await expect(late).rejects.toThrow(LeaseLostError);
    expect(lockd.requests("get")).toHaveLength(2);
  });

  it("does not hide that somebody ended the lease while the work waited", async () => {
    const { client, lockd } = sessionFixture();
    const call = client.withLease("k", async (lease) => {
      const { leaseId = "", txnId, fencingToken } = await lockd.status({ key: "k" });
      await lockd.release({ key: "k", leaseId, txnId: txnId ?? "", fencingToken });
      await lease.loadOr(0);
    });
    await expect(call).rejects.toThrow(LeaseLostError);
  });

  it("does not hide what an earlier grant of the same request has staged", async () => {
    const { client } = sessionFixture();
    const repeated = { ...request, idempotencyKey: "0123456789abcdef" };
    await (await client.acquire(repeated)).save("staged");
    expect(await client.withLease(repeated, (lease) => lease.loadOr("none"))).toBe("staged");
  });
});

describe("withLease", () => {
  it("needs only a key, and takes options before or after the function", async () => {
    const { client, clock } = sessionFixture();
    const lockd: Lockd = client;
    const seen = await lockd.withLease("k", ({ owner, expiresAt }) => ({ owner, expiresAt }));
    expect(seen.owner).toMatch(new RegExp(`-${process.pid}$`));
    expect(seen.expiresAt.getTime()).toBe(clock.wallMs() + 30_000);
    expect(await lockd.withLease("k", { owner: "a" }, (lease) => lease.owner)).toBe("a");
    expect(await lockd.withLease("k", (lease) => lease.owner, { owner: "b" })).toBe("b");
    expect(await withLease(lockd, { key: "k" }, (lease) => lease.fencingToken)).toBe(4);
  });

  it("heeds a signal that stands beside the key", async () => {
    const { client } = sessionFixture();
    await client.acquire("k");
    const call = client.withLease({ key: "k", signal: AbortSignal.abort("stop") }, () => {});
    await expect(call).rejects.toBe("stop");
  });

  it("fails if the lease ended under work that saved nothing, which runs once", async () => {
    const { client, clock } = sessionFixture();
    let runs = 0;
    const blocking = () => {
      runs += 1;
      clock.work(1_000);
    };
    await expect(client.withLease("k", { ttlMs: 1_000 }, blocking)).rejects.toThrow(LeaseLostError);
    expect(runs).toBe(1);
    await client.withLease("k", { ttlMs: 1_001 }, blocking);
  });

  it("keeps a lease of 300 ms", async () => {
    const { client, clock } = sessionFixture();
    await client.withLease("k", { ttlMs: 300 }, async ({ signal }) => {
      await clock.advance(1_500);
      expect(signal.aborted).toBe(false);
    });
  });

  it("commits nothing of work that stopped because the lease seemed lost", async () => {
    const { client, clock, lockd } = sessionFixture();
    vi.spyOn(lockd, "keepAlive").mockRejectedValue(passive);
    const call = client.withLease("k", async (lease) => {
      await lease.save("half");
      while (!lease.signal.aborted) await clock.advance(250);
    });
    await expect(call).rejects.toThrow(LeaseLostError);
    expect(await client.getBytes("k")).toBeNull();
  });

  it.each([
    { heeds: true, releaseSessions: false },
    { heeds: false, releaseSessions: true },
  ])("close() frees the key and commits nothing: %o", async ({ heeds, releaseSessions }) => {
    const { client, clock, lockd } = sessionFixture();
    vi.spyOn(lockd, "close").mockResolvedValue();
    const saved = Promise.withResolvers<void>();
    const goOn = Promise.withResolvers<void>();
    const call = client.withLease("k", async (lease) => {
      await lease.save("half");
      saved.resolve();
      await (heeds ? once(lease.signal, "abort") : goOn.promise);
    });
    const failed = call.catch((error: Error) => error.message);
    await saved.promise;
    await advancing(clock, client.close({ releaseSessions }));
    goOn.resolve();
    expect(await failed).toContain("closed");
    expect(await lockd.status({ key: "k" })).toMatchObject({ held: false, version: 0 });
  });

  it("a draining server aborts the signal, and commits nothing under the work", async () => {
    const { client, draining } = sessionFixture();
    const call = client.withLease("k", async (lease) => {
      await lease.save("half");
      draining("fake://one");
      await lease.save("still ours");
      lease.signal.throwIfAborted();
    });
    await expect(call).rejects.toMatchObject({ code: "server_draining" });
    expect(await client.getBytes("k")).toBeNull();
  });
});

describe("a held key", () => {
  it("is a value that names the holder, at once or after the wait", async () => {
    const { client, clock } = sessionFixture();
    const held = await client.acquire(request);
    const { key, owner, expiresAt } = held;
    const busy = { acquired: false, holder: { owner, expiresAt } };
    expect(await client.tryAcquire(key)).toMatchObject(busy);
    const waiting = client.tryWithLease(key, () => expect.unreachable(), { waitMs: 200 });
    expect(await advancing(clock, waiting, 100)).toMatchObject(busy);
    await held.release();
    expect(await client.tryWithLease(key, () => 7)).toEqual({ acquired: true, value: 7 });
    expect(await client.tryAcquire(key)).toMatchObject({ acquired: true, lease: { key } });
  });

  it("is an error where the work itself meets one", async () => {
    const { client, clock, lockd } = sessionFixture();
    await client.acquire("other");
    const inner = client.tryWithLease("k", () => client.acquire("other", { waitMs: "none" }));
    expect(await inner.catch(isBusy)).toBe(true);
    const late = client.acquire("other", { waitMs: 200 }).catch(isBusy);
    await until(() => lockd.requests("acquire").length === 4);
    expect(await advancing(clock, late)).toBe(true);
  });
});
