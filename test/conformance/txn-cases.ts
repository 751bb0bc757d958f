/** Transactions of several keys in one store, on every transport and store. */
import { setTimeout as sleep } from "node:timers/promises";
import type { AcquireResult } from "../../src/api/keys.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { until } from "../support/until.ts";
import {
  addressOf,
  bytesOf,
  expect,
  freshKey,
  inTime,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

const random = systemRandom();

function freshTxn(): string {
  return random.xid();
}

async function held(
  fixture: LockdFixture,
  txnId: string,
  namespace?: string,
): Promise<AcquireResult> {
  return fixture.acquire({ key: freshKey("txn"), txnId, namespace });
}

/** Acquires a key under the transaction and stages a state on it. */
async function staged(fixture: LockdFixture, txnId: string, value: unknown = { by: txnId }) {
  const lease = await held(fixture, txnId);
  await fixture.lockd.update(addressOf(lease), json(value));
  return lease;
}

async function isFree(fixture: LockdFixture, key: string): Promise<boolean> {
  const status = await fixture.lockd.status({ key });
  return !status.held && !status.staged;
}

export function txnCommitCases(fixture: LockdFixture): void {
  test("one key under an implicit transaction leaves no record of it", async () => {
    const lease = await fixture.acquire();
    await fixture.lockd.update(addressOf(lease), json({ n: 1 }));
    const { txnId } = lease;
    expect(await refusal(fixture.lockd.transactions.replay({ txnId }))).toBe("txn_not_found");
    await fixture.lockd.release(addressOf(lease));
    expect(await fixture.publicText(lease.key)).toBe('{"n":1}');
    expect(await refusal(fixture.lockd.transactions.explain({ txnId }))).toBe("txn_not_found");
  });

  test("an update under a chosen transaction makes its key a participant", async () => {
    const txnId = freshTxn();
    const lease = await held(fixture, txnId);
    expect(await refusal(fixture.lockd.transactions.replay({ txnId }))).toBe("txn_not_found");
    await fixture.lockd.update(addressOf(lease), json({ n: 1 }));
    const explanation = await fixture.lockd.transactions.explain({ txnId });
    expect(explanation).toMatchObject({
      state: "pending",
      record: "recorded",
      expiresAtUnix: lease.expiresAtUnix,
      participants: [{ namespace: "default", key: lease.key, applied: false, now: "staged" }],
    });
    await fixture.lockd.release({ ...addressOf(lease), rollback: true });
  });

  test("a transaction id that is not an xid is refused", async () => {
    expect(await refusal(fixture.acquire({ txnId: "nope" }))).toBe("invalid_txn");
  });

  test("releasing one key commits all; releasing the others changes nothing", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId, { k: "a" });
    const b = await staged(fixture, txnId, { k: "b" });
    expect(await fixture.publicText(a.key)).toBeUndefined();
    expect(await fixture.lockd.release(addressOf(a))).toEqual({ released: true });
    expect([await fixture.publicText(a.key), await fixture.publicText(b.key)]).toEqual([
      '{"k":"a"}',
      '{"k":"b"}',
    ]);
    expect([await isFree(fixture, a.key), await isFree(fixture, b.key)]).toEqual([true, true]);
    expect(await fixture.lockd.release(addressOf(b))).toEqual({ released: true });
    expect(await fixture.lockd.describe({ key: b.key })).toMatchObject({ version: 1 });
    expect(await fixture.lockd.transactions.replay({ txnId })).toEqual({ txnId, state: "commit" });
  });

  test("rolling one key back rolls all back, and all are free at once", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId);
    const b = await staged(fixture, txnId);
    await fixture.lockd.release({ ...addressOf(a), rollback: true });
    expect([await fixture.publicText(a.key), await fixture.publicText(b.key)]).toEqual([
      undefined,
      undefined,
    ]);
    for (const { key } of [a, b]) {
      expect((await fixture.acquire({ key })).fencingToken).toBe(2);
    }
    expect(await fixture.lockd.transactions.replay({ txnId })).toEqual({
      txnId,
      state: "rollback",
    });
  });

  test("releasing a key that changed nothing decides nothing", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId);
    const b = await held(fixture, txnId);
    await fixture.lockd.release(addressOf(b));
    expect(await isFree(fixture, b.key)).toBe(true);
    expect(await fixture.lockd.transactions.replay({ txnId })).toEqual({ txnId, state: "pending" });
    await fixture.lockd.release(addressOf(a));
    expect(await fixture.publicText(a.key)).toBeDefined();
  });

  test("keys of different namespaces commit together", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId);
    const b = await held(fixture, txnId, "elsewhere");
    await fixture.lockd.update(addressOf(b), json({ n: 2 }));
    await fixture.lockd.release(addressOf(a));
    const state = await fixture.lockd.get({ namespace: "elsewhere", key: b.key, public: true });
    expect((await bytesOf(state.body)).toString()).toBe('{"n":2}');
  });

  test("writes without the transaction's id, or with another, are refused", async () => {
    const lease = await held(fixture, freshTxn());
    const { txnId: _txnId, ...without } = addressOf(lease);
    const other = { ...without, txnId: freshTxn() };
    const { lockd } = fixture;
    expect(await refusal(lockd.update(without, json({})))).toBe("missing_txn");
    expect(await refusal(lockd.update(other, json({})))).toBe("txn_mismatch");
    expect(await refusal(lockd.keepAlive(without))).toBe("missing_txn");
    expect(await refusal(lockd.keepAlive(other))).toBe("txn_mismatch");
  });

  test("a staged removal follows its transaction", async () => {
    for (const rollback of [true, false]) {
      const txnId = freshTxn();
      const key = freshKey("gone");
      await fixture.commit(key, { n: 1 });
      const lease = await fixture.acquire({ key, txnId });
      const other = await staged(fixture, txnId);
      expect((await fixture.lockd.remove(addressOf(lease))).removed).toBe(true);
      expect(await fixture.publicText(key)).toBe('{"n":1}');
      await fixture.lockd.release({ ...addressOf(other), rollback });
      expect(await fixture.publicText(key)).toBe(rollback ? '{"n":1}' : undefined);
    }
  });

  test("a staged attachment is public after the commit, gone after a rollback", async () => {
    for (const rollback of [true, false]) {
      const txnId = freshTxn();
      const a = await held(fixture, txnId);
      const b = await staged(fixture, txnId);
      const { attachments } = fixture.lockd;
      await attachments.attach({ ...addressOf(a), name: "f" }, Buffer.from("hello"));
      const listed = async () =>
        (await attachments.list({ key: a.key, public: true })).attachments.map(({ name }) => name);
      expect(await listed()).toEqual([]);
      await fixture.lockd.release({ ...addressOf(b), rollback });
      expect(await listed()).toEqual(rollback ? [] : ["f"]);
    }
  });

  test("a fused update commits the whole transaction", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId);
    const b = await held(fixture, txnId);
    const done = await fixture.lockd.update({ ...addressOf(b), release: "commit" }, json({ n: 2 }));
    expect(done).toMatchObject({ released: true, newVersion: 1 });
    expect(await fixture.publicText(a.key)).toBe(`{"by":"${txnId}"}`);
    expect(await fixture.publicText(b.key)).toBe('{"n":2}');
    const again = await fixture.lockd.update(
      { ...addressOf(b), release: "commit" },
      json({ n: 2 }),
    );
    expect(again).toMatchObject({ released: true, newVersion: 1 });
  });

  test("twenty keys saved at once are twenty participants", async () => {
    const txnId = freshTxn();
    const leases = await Promise.all(Array.from({ length: 20 }, () => staged(fixture, txnId)));
    const { participants } = await fixture.lockd.transactions.explain({ txnId });
    expect(participants).toHaveLength(20);
    const [first] = leases;
    if (first !== undefined) await fixture.lockd.release(addressOf(first));
    const states = await Promise.all(leases.map(({ key }) => fixture.publicText(key)));
    expect(new Set(states)).toEqual(new Set([`{"by":"${txnId}"}`]));
  });
}

export function txnDecisionCases(fixture: LockdFixture): void {
  test("pending records participants, sorted and once each", async () => {
    const txnId = freshTxn();
    const { transactions } = fixture.lockd;
    const participant = (key: string) => ({ namespace: "default", key, more: true });
    await transactions.decide({ txnId, state: "pending", participants: [participant("b")] });
    const response = await transactions.decide({
      txnId,
      state: " Prepare ",
      participants: [participant("a"), participant("b")],
    });
    expect(response).toEqual({ txnId, state: "pending" });
    const explanation = await transactions.explain({ txnId });
    expect(explanation.participants.map(({ key }) => key)).toEqual(["a", "b"]);
  });

  test("a decision without participants is remembered, and never changes", async () => {
    const txnId = freshTxn();
    const { transactions } = fixture.lockd;
    const commit = { txnId, state: "commit" };
    expect(await transactions.decide(commit)).toEqual(commit);
    expect(await transactions.replay({ txnId })).toEqual(commit);
    expect(await transactions.decide({ txnId, state: "rollback" })).toEqual(commit);
  });

  test("malformed requests have their codes", async () => {
    const { transactions } = fixture.lockd;
    const refused = async (request: object, code: string) =>
      expect(await refusal(transactions.decide({ state: "commit", ...request }))).toBe(code);
    await refused({}, "missing_txn_id");
    await refused({ txnId: "nope" }, "invalid_txn_id");
    await refused({ txnId: "00000000000000000001" }, "invalid_txn_id");
    const txnId = freshTxn();
    await refused({ txnId, state: "maybe" }, "invalid_state");
    const one = (participant: object) => ({ txnId, participants: [participant] });
    await refused(one({ namespace: ".txns", key: "a" }), "invalid_namespace");
    await refused(one({ key: "a" }), "invalid_namespace");
    await refused(one({ namespace: "default", key: " " }), "invalid_key");
    await refused(
      one({ namespace: "default", key: "a", backendHash: " " }),
      "invalid_backend_hash",
    );
    expect(await refusal(transactions.list({ limit: 0 }))).toBe("invalid_body");
  });

  test("unknown and undecided transactions cannot be applied", async () => {
    const txnId = freshTxn();
    const { transactions } = fixture.lockd;
    expect(await refusal(transactions.apply("commit", { txnId }))).toBe("txn_not_found");
    expect(await refusal(transactions.replay({ txnId }))).toBe("txn_not_found");
    const lease = await staged(fixture, txnId);
    expect(await refusal(transactions.apply("commit", { txnId }))).toBe("txn_pending");
    expect(await transactions.replay({ txnId })).toEqual({ txnId, state: "pending" });
    await fixture.lockd.release({ ...addressOf(lease), rollback: true });
    expect(await transactions.apply("commit", { txnId })).toEqual({ txnId, state: "rollback" });
  });

  test("a pending transaction beyond its deadline can only be rolled back", async () => {
    const { txnId, ...lease } = await inTime(async (ttlSeconds) => {
      const short = await fixture.acquire({ txnId: freshTxn(), ttlSeconds });
      await fixture.lockd.update(addressOf(short), json({ n: 1 }));
      return short;
    });
    await until(async () => !(await fixture.lockd.status(lease)).held);
    const { transactions } = fixture.lockd;
    // Still pending, or rolled back already by somebody else's traffic.
    expect((await transactions.decide({ txnId, state: "commit" })).state).toBe("rollback");
    expect(await transactions.replay({ txnId })).toEqual({ txnId, state: "rollback" });
    expect(await fixture.publicText(lease.key)).toBeUndefined();
    expect(await isFree(fixture, lease.key)).toBe(true);
  });

  test("a keepalive keeps the transaction alive as well", async () => {
    const lease = await inTime(async (ttlSeconds) => {
      const short = await fixture.acquire({ txnId: freshTxn(), ttlSeconds });
      await fixture.lockd.update(addressOf(short), json({ n: 1 }));
      await fixture.lockd.keepAlive({ ...addressOf(short), ttlSeconds: 600 });
      return short;
    });
    const { txnId } = lease;
    await sleep(lease.expiresAtUnix * 1_000 - Date.now() + 100);
    expect(await fixture.lockd.transactions.replay({ txnId })).toEqual({ txnId, state: "pending" });
    await fixture.lockd.release(addressOf(lease));
    expect(await fixture.publicText(lease.key)).toBe('{"n":1}');
  });

  test("taking over a key whose lease expired ends its whole transaction", async () => {
    const { a, b } = await inTime(async (ttlSeconds) => {
      const short = await fixture.acquire({ txnId: freshTxn(), ttlSeconds });
      await fixture.lockd.update(addressOf(short), json({ n: 1 }));
      return { a: short, b: await staged(fixture, short.txnId) };
    });
    const taken = await fixture.acquire({ key: a.key, blockSeconds: 0 });
    expect(taken.fencingToken).toBe(2);
    expect(await fixture.lockd.release(addressOf(b))).toEqual({ released: true, lost: true });
    expect(await fixture.publicText(a.key)).toBeUndefined();
    expect(await fixture.publicText(b.key)).toBeUndefined();
  });

  test("deciding again changes nothing", async () => {
    const txnId = freshTxn();
    const a = await staged(fixture, txnId);
    const b = await staged(fixture, txnId);
    const participants = [a, b].map(({ namespace, key }) => ({ namespace, key }));
    for (let round = 0; round < 5; round += 1) {
      await fixture.lockd.transactions.decide({ txnId, state: "commit", participants });
    }
    expect(await fixture.lockd.describe({ key: a.key })).toMatchObject({ version: 1 });
    expect(await fixture.lockd.describe({ key: b.key })).toMatchObject({ version: 1 });
  });

  test("a key under an implicit lease takes part when the decision names it", async () => {
    const lease = await fixture.acquire();
    await fixture.lockd.update(addressOf(lease), json({ n: 1 }));
    const { namespace, key, txnId } = lease;
    await fixture.lockd.transactions.decide({
      txnId,
      state: "commit",
      participants: [{ namespace, key }],
    });
    expect(await fixture.publicText(key)).toBe('{"n":1}');
    expect(await isFree(fixture, key)).toBe(true);
  });

  test("an implicit lease joins when another key is acquired under its id", async () => {
    const a = await fixture.acquire();
    await fixture.lockd.update(addressOf(a), json({ n: 1 }));
    const b = await fixture.acquire({ txnId: a.txnId });
    await fixture.lockd.update(addressOf(b), json({ n: 2 }));
    await fixture.lockd.release({ ...addressOf(b), rollback: true });
    expect([await isFree(fixture, a.key), await fixture.publicText(a.key)]).toEqual([
      true,
      undefined,
    ]);
  });
}

export function idempotencyCases(fixture: LockdFixture): void {
  const freshProof = (): string => `proof-${random.xid()}`;

  test("a repeated request gets the same lease; a different one does not", async () => {
    const key = freshKey("idem");
    const request = { key, ttlSeconds: 600, idempotencyKey: freshProof() };
    const first = await fixture.acquire(request);
    const again = await fixture.acquire(request);
    const { leaseId, txnId, fencingToken, expiresAtUnix } = first;
    expect(again).toMatchObject({ leaseId, txnId, fencingToken, expiresAtUnix, replayed: true });
    expect(first.replayed).toBeUndefined();
    expect(await refusal(fixture.acquire({ ...request, owner: "other" }))).toBe("waiting");
    expect(await refusal(fixture.acquire({ key }))).toBe("waiting");
    expect(await refusal(fixture.acquire({ ...request, ttlSeconds: 601 }))).toBe(
      "idempotency_conflict",
    );
  });

  test("two identical requests that wait together get the same lease", async () => {
    const key = freshKey("idem");
    const held = await fixture.acquire({ key });
    const request = { key, blockSeconds: 0, idempotencyKey: freshProof() };
    const waiting = [fixture.acquire(request), fixture.acquire(request)];
    await fixture.waiters(key, 2);
    await fixture.lockd.release(addressOf(held));
    const [one, other] = await Promise.all(waiting);
    expect(one?.leaseId).toBe(other?.leaseId);
    expect(one?.fencingToken).toBe(2);
  });

  test("a repeated create-only acquire gets the same lease", async () => {
    const request = { key: freshKey("idem"), ifNotExists: true, idempotencyKey: freshProof() };
    const first = await fixture.acquire(request);
    expect((await fixture.acquire(request)).leaseId).toBe(first.leaseId);
  });

  test("a late duplicate after the release takes nothing", async () => {
    const request = { key: freshKey("idem"), idempotencyKey: freshProof() };
    await fixture.lockd.release(addressOf(await fixture.acquire(request)));
    expect(await refusal(fixture.acquire(request))).toBe("idempotency_conflict");
    expect((await fixture.acquire({ key: request.key })).fencingToken).toBe(2);
  });

  test("a generated key is the same for the same request: a UUIDv8", async () => {
    const request = { key: undefined, idempotencyKey: freshProof() };
    const first = await fixture.acquire(request);
    expect(first.key).toMatch(
      /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/,
    );
    expect((await fixture.acquire(request)).leaseId).toBe(first.leaseId);
  });

  test("keys that are too short, too long or not plain are refused", async () => {
    for (const idempotencyKey of ["", "short", "x".repeat(129), "sixteen chars or"]) {
      expect(await refusal(fixture.acquire({ idempotencyKey }))).toBe("invalid_idempotency_key");
    }
  });
}
