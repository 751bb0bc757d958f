/** Acquire, keepalive, release and expiry. */
import type { AcquireResult } from "../../src/api/keys.ts";
import { until } from "../support/until.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  lasts,
  longAgo,
  test,
} from "./lockd-suite.ts";

export function acquireCases(fixture: LockdFixture): void {
  test("a new key gives version 0, token 1, xids and no etag", async () => {
    const lease = await fixture.acquire();
    expect(lease).toMatchObject({ version: 0, fencingToken: 1, namespace: "default", owner: "w" });
    expect(lease.stateEtag).toBeUndefined();
    expect(lease.leaseId).toMatch(/^[0-9a-v]{19}[0g]$/);
    expect(lease.txnId).toMatch(/^[0-9a-v]{19}[0g]$/);
    expect(lease.correlationId).not.toBe("");
  });

  test("without a key one is generated, a UUIDv7", async () => {
    const lease = await fixture.acquire({ key: undefined });
    expect(lease.key).toMatch(
      /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/,
    );
  });

  test("a held key refuses, also its own owner and transaction", async ({ expect }) => {
    const held = await fixture.acquire({ owner: "holder" });
    const refused = fixture.acquire({ key: held.key, txnId: held.txnId, owner: "holder" });
    await expect(refused).rejects.toMatchObject({ code: "waiting" });
    const error = await refused.catch((caught: { retryAfterMs: number }) => caught);
    expect((error as { retryAfterMs: number }).retryAfterMs).toBeGreaterThanOrEqual(1000);
  });

  test("a bounded wait ends after its time, not earlier", async ({ expect }) => {
    const held = await fixture.acquire();
    const from = performance.now();
    const refused = fixture.acquire({ key: held.key, blockSeconds: 1 });
    await expect(refused).rejects.toMatchObject({ code: "waiting" });
    expect(performance.now() - from).toBeGreaterThan(950);
  });

  test("a release serves one waiter with the next token", async () => {
    let holder = await fixture.acquire();
    const { key } = holder;
    const served: AcquireResult[] = [];
    for (let n = 0; n < 3; n += 1) {
      void fixture.acquire({ key, blockSeconds: 0 }).then((lease) => served.push(lease));
    }
    await fixture.waiters(key, 3);
    for (let token = 2; token <= 4; token += 1) {
      await fixture.lockd.release(addressOf(holder));
      holder = await until(() => served[token - 2] ?? false);
      await fixture.waiters(key, 4 - token);
      expect(served.map(({ fencingToken }) => fencingToken).at(-1)).toBe(token);
    }
    await fixture.lockd.release(addressOf(holder));
    expect(served).toHaveLength(3);
  });

  test("expiry serves a waiter", async () => {
    const held = await fixture.acquire();
    const waiter = fixture.acquire({ key: held.key, blockSeconds: 0 });
    await fixture.waiters(held.key, 1);
    await fixture.lockd.keepAlive({ ...addressOf(held), ttlSeconds: 1 });
    expect((await waiter).fencingToken).toBe(2);
  });

  test("a waiter that went away is never granted", async ({ expect }) => {
    const held = await fixture.acquire();
    const leaving = new AbortController();
    const request = { key: held.key, owner: "gone", ttlSeconds: 600, blockSeconds: 0 };
    const waiter = fixture.lockd.acquire(request, { signal: leaving.signal });
    await fixture.waiters(held.key, 1);
    leaving.abort(new Error("went away"));
    await expect(waiter).rejects.toThrow("went away");
    await fixture.waiters(held.key, 0);
    // If waiters cannot be counted, this call queues behind the aborted waiter's last attempt.
    await expect(fixture.acquire({ key: held.key })).rejects.toMatchObject({ code: "waiting" });
    await fixture.lockd.release(addressOf(held));
    await expect(fixture.acquire({ key: held.key })).resolves.toMatchObject({ fencingToken: 2 });
  });

  test("the lease time has a default and a maximum", async () => {
    const from = Date.now();
    const usual = await fixture.acquire({ ttlSeconds: 0 });
    const longest = await fixture.acquire({ ttlSeconds: 999_999 });
    expect(lasts(30, usual.expiresAtUnix, from)).toBe(true);
    expect(lasts(1_800, longest.expiresAtUnix, from)).toBe(true);
  });

  test("create-only refuses a released key at once", async ({ expect }) => {
    const held = await fixture.acquire();
    await fixture.lockd.release(addressOf(held));
    // With an unlimited wait, getting any response proves that the call did not wait.
    const refused = fixture.acquire({ key: held.key, ifNotExists: true, blockSeconds: 0 });
    await expect(refused).rejects.toMatchObject({ code: "already_exists" });
  });

  test("of two racing creators one wins", async () => {
    const key = freshKey();
    const both = await Promise.allSettled([
      fixture.acquire({ key, ifNotExists: true }),
      fixture.acquire({ key, ifNotExists: true }),
    ]);
    expect(both.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
    const loser = both.find(({ status }) => status === "rejected");
    expect(loser).toMatchObject({ reason: { code: "already_exists" } });
  });

  test("bad requests name their mistake", async ({ expect }) => {
    await expect(fixture.acquire({ owner: " " })).rejects.toMatchObject({ code: "missing_owner" });
    await expect(fixture.acquire({ txnId: "nope" })).rejects.toMatchObject({ code: "invalid_txn" });
    const wrongEnd = `${longAgo.slice(0, 19)}1`;
    await expect(fixture.acquire({ txnId: wrongEnd })).rejects.toMatchObject({
      code: "invalid_txn",
    });
    const long = fixture.acquire({ owner: "x".repeat(2000) });
    await expect(long).rejects.toMatchObject({ code: "invalid_body" });
  });

  test("a transaction id of the caller's is used", async ({ expect }) => {
    const { txnId } = await fixture.acquire();
    await expect(fixture.acquire({ txnId })).resolves.toMatchObject({ txnId });
  });

  test("names are checked and normalised", async ({ expect }) => {
    const refused = fixture.acquire({ namespace: ".txns" });
    await expect(refused).rejects.toMatchObject({ code: "invalid_namespace" });
    const accepted = await fixture.acquire({ namespace: "A_b.C" });
    expect(accepted.namespace).toBe("a_b.c");
    for (const key of [
      "a//b",
      "a/",
      "ta\tb",
      "a/../b",
      "a/./b",
      "//a",
      "\u202ea",
      "x".repeat(513),
    ]) {
      await expect(fixture.acquire({ key })).rejects.toMatchObject({ code: "invalid_key" });
    }
    for (const key of ["a..b/c", "x".repeat(512), "a/.../b"]) {
      const lease = await fixture.acquire({ key });
      await fixture.lockd.release(addressOf(lease));
    }
  });

  test("keys ignore case, and a leading namespace is dropped", async () => {
    const key = freshKey("Orders");
    const lease = await fixture.acquire({ key });
    expect(lease.key).toBe(key);
    const found = await fixture.lockd.describe({ key: key.toLowerCase() });
    expect(found.leaseId).toBe(lease.leaseId);
    const other = freshKey();
    expect((await fixture.acquire({ key: `default/${other}` })).key).toBe(other);
  });

  test("a hundred callers of one key get the tokens 1 to 100, one at a time", async () => {
    const key = freshKey();
    let inside = 0;
    const tokens = await Promise.all(
      Array.from({ length: 100 }, async () => {
        const lease = await fixture.acquire({ key, blockSeconds: 0 });
        inside += 1;
        expect(inside).toBe(1);
        await Promise.resolve();
        inside -= 1;
        await fixture.lockd.release(addressOf(lease));
        return lease.fencingToken;
      }),
    );
    expect(tokens.sort((a, b) => a - b)).toEqual(Array.from({ length: 100 }, (_, n) => n + 1));
  });
}

export function holdingCases(fixture: LockdFixture): void {
  test("keepalive extends the lease", async () => {
    const lease = addressOf(await fixture.acquire());
    const from = Date.now();
    const renewal = await fixture.lockd.keepAlive({ ...lease, ttlSeconds: 60 });
    expect(lasts(60, renewal.expiresAtUnix, from)).toBe(true);
    expect(renewal.fencingToken).toBe(1);
  });

  test("keepalive checks token, transaction and lease", async ({ expect }) => {
    const lease = addressOf(await fixture.acquire());
    const keep = (change: object) => fixture.lockd.keepAlive({ ...lease, ...change });
    await expect(keep({ fencingToken: undefined })).rejects.toMatchObject({
      code: "missing_fencing_token",
    });
    await expect(keep({ fencingToken: 2 })).rejects.toMatchObject({ code: "fencing_mismatch" });
    await expect(keep({ txnId: undefined })).rejects.toMatchObject({ code: "missing_txn" });
    await expect(keep({ txnId: longAgo })).rejects.toMatchObject({ code: "txn_mismatch" });
    await expect(keep({ leaseId: longAgo })).rejects.toMatchObject({ code: "lease_required" });
    await expect(keep({ key: freshKey() })).rejects.toMatchObject({ code: "lease_required" });
  });

  test("an expired lease loses its staged changes and reports lease_expired once", async ({
    expect,
  }) => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.update(lease, json({ n: 2 }));
    await fixture.expire(lease);
    await expect(fixture.lockd.keepAlive(lease)).rejects.toMatchObject({ code: "lease_expired" });
    await expect(fixture.lockd.keepAlive(lease)).rejects.toMatchObject({ code: "lease_required" });
    const late = { released: true, lost: true };
    await expect(fixture.lockd.release(lease)).resolves.toEqual(late);
    const next = await fixture.acquire({ key });
    expect(await fixture.leasedText(addressOf(next))).toBe('{"n":1}');
  });

  test("the lease of a message's state cannot be renewed separately", async ({ expect }) => {
    const key = `q/${freshKey("x").replace("/", "-")}/state/${freshKey("y").replace("/", "-")}`;
    const lease = addressOf(await fixture.acquire({ key }));
    await expect(fixture.lockd.keepAlive(lease)).rejects.toMatchObject({
      code: "queue_state_keepalive_unsupported",
    });
  });

  test("rollback discards", async () => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.update(lease, json({ n: 2 }));
    await fixture.lockd.release({ ...lease, rollback: true });
    expect(await fixture.publicText(key)).toBe('{"n":1}');
    expect((await fixture.lockd.describe({ key })).version).toBe(1);
  });

  test("release is idempotent, and a wrong token or transaction releases nothing", async ({
    expect,
  }) => {
    const lease = addressOf(await fixture.acquire());
    const release = (change: object) => fixture.lockd.release({ ...lease, ...change });
    await expect(release({ fencingToken: 9 })).resolves.toEqual({ released: true });
    await fixture.lockd.keepAlive(lease);
    await expect(release({ txnId: longAgo })).rejects.toMatchObject({ code: "txn_mismatch" });
    await expect(release({ txnId: undefined })).rejects.toMatchObject({ code: "missing_txn" });
    await expect(release({})).resolves.toEqual({ released: true });
    await expect(release({})).resolves.toEqual({ released: true });
    await expect(release({ key: freshKey() })).resolves.toEqual({ released: true });
  });

  test("describe and status tell who holds a key, without side effects", async () => {
    const key = freshKey();
    const unknown = await fixture.lockd.describe({ key });
    expect(unknown).toMatchObject({ version: 0, metadata: {} });
    expect(unknown.updatedAtUnix).toBeUndefined();
    const lease = await fixture.acquire({ key, owner: "somebody" });
    const status = await fixture.lockd.status({ key });
    expect(status).toMatchObject({
      held: true,
      owner: "somebody",
      leaseId: lease.leaseId,
      fencingToken: 1,
      txnId: lease.txnId,
      staged: false,
    });
    expect(status.remainingMs).toBeGreaterThan(0);
    await fixture.lockd.release(addressOf(lease));
    const free = await fixture.lockd.status({ key });
    expect(free).toMatchObject({ held: false, fencingToken: 1 });
    expect(free.leaseId).toBeUndefined();
  });
}
