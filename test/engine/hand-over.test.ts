/** The write that frees a key also grants it to the first waiter of the same engine. */
import { describe, expect, test, vi } from "vitest";
import type { AcquireResult } from "../../src/api/lockd.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { backupOf, restored } from "../features/backup/engine/restored-store.ts";
import { settled } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { type TestEngine, testEngine } from "../support/test-engine.ts";
import {
  delayWrite,
  finish,
  hold,
  idempotencyKey,
  started,
  storedOwner,
  stores,
  waitFor,
} from "./waiting-steps.ts";

const txnId = "000000000000000000v0";
const otherTxnId = "000000000000000000vg";
const state = Buffer.from('{"n":1}');

type Ending = (engine: Engine, lease: AcquireResult) => Promise<unknown>;

const updateAndRelease: Ending = (engine, lease) =>
  engine.update({ ...lease, release: "commit" }, state);

/** Each ends a lease that has staged a state; the number is the version afterwards. */
const endings: readonly (readonly [string, Ending, number])[] = [
  ["a release", (engine, lease) => engine.release(lease), 1],
  ["a rollback", (engine, lease) => engine.release({ ...lease, rollback: true }), 0],
  ["an update with release", updateAndRelease, 1],
];

/** A holder, and behind it the waiters "first" and "second". */
async function contended({ engine }: TestEngine, first = {}, held = {}) {
  const holder = await hold(engine, held);
  const waiters = { first: await waitFor(engine, "first", first) };
  return { holder, ...waiters, second: await waitFor(engine, "second") };
}

describe.each(stores)("ending a lease on %s", (_name, exclusive) => {
  const open = () => testEngine({ store: new ScriptedStore({ exclusive }) });

  describe.each([undefined, txnId])("in transaction %s", (named) => {
    test.each(endings)("%s grants the key in its write", async (_ending, end, version) => {
      const parts = open();
      const { engine, store } = parts;
      const { holder, first, second } = await contended(parts, {}, { txnId: named });
      await engine.update(holder, state);
      const before = store.applies;
      await end(engine, holder);
      await settled();
      expect(store.applies - before).toBe(1);
      expect(first.result).toMatchObject({ owner: "first", fencingToken: 2 });
      expect(first.result?.replayed).toBeUndefined();
      expect(Math.min(first.result?.version ?? -1, 1)).toBe(version);
      expect(second.result).toBeUndefined();
      expect(engine.liveLeases()).toBe(1);
    });
  });

  test("a commit over several keys serves a waiter of each in one write", async () => {
    const { engine, store } = open();
    for (const key of ["a", "b"]) await engine.update(await hold(engine, { key, txnId }), state);
    const a = await waitFor(engine, "for a", { key: "a", returnState: true });
    const b = await waitFor(engine, "for b", { key: "b", txnId: otherTxnId });
    const before = store.applies;
    await engine.transactions.decide({ txnId, state: "commit" });
    await settled();
    expect(store.applies - before).toBe(1);
    expect(a.result).toMatchObject({ version: 1, state: { exists: true, version: 1 } });
    expect(b.result).toMatchObject({ version: 1, txnId: otherTxnId });
    // The lease belongs to the waiter's transaction, whose outcome ends it.
    await engine.update(b.result ?? expect.fail("no lease"), state);
    await engine.transactions.decide({ txnId: otherTxnId, state: "rollback" });
    expect(storedOwner(store, "b")).toBeUndefined();
  });

  test("a prepared transaction hands its key over only with its outcome", async () => {
    const { engine, clock, store } = open();
    await engine.update(await hold(engine, { txnId, ttlSeconds: 2 }), state);
    const waiter = await waitFor(engine, "waiter");
    await engine.transactions.decide({ txnId, state: "pending", decider: "db" });
    await clock.advance(10_000);
    expect(waiter.result).toBeUndefined();
    await engine.transactions.decide({ txnId, state: "commit", decider: "db" });
    expect(storedOwner(store)).toBe("waiter");
    await settled();
    expect(waiter.result).toMatchObject({ version: 1, fencingToken: 2 });
  });

  test("a waiter whose transaction refuses it does not fail the holder", async () => {
    const parts = open();
    const { engine } = parts;
    await engine.update(await hold(engine, { key: "other", txnId }), state);
    const { holder, first, second } = await contended(parts, { txnId });
    await engine.transactions.decide({ txnId, state: "pending", decider: "db" });
    expect(await engine.release(holder)).toEqual({ released: true });
    await settled();
    expect(first.error).toMatchObject({ code: "txn_prepared" });
    expect(second.result?.fencingToken).toBe(2);
  });

  test("a waiter in the transaction that ends gets a lease in a new one", async () => {
    const parts = open();
    const { holder, first } = await contended(parts, { txnId }, { txnId });
    await updateAndRelease(parts.engine, holder);
    await settled();
    expect(first.result).toMatchObject({ version: 1, fencingToken: 2 });
    expect(first.result?.txnId).not.toBe(txnId);
  });

  test("a call that clears an expired lease grants the key in that write", async () => {
    const parts = open();
    const { engine, clock, store } = parts;
    const { holder, first } = await contended(parts);
    clock.work(31_000);
    const before = store.applies;
    await expect(engine.keepAlive(holder)).rejects.toMatchObject({ code: "lease_expired" });
    await settled();
    expect(store.applies - before).toBe(1);
    expect(first.result?.fencingToken).toBe(2);
  });

  test("a repeated ending gets the same response, and spares the next lease", async () => {
    const parts = open();
    const { engine, store } = parts;
    const { holder } = await contended(parts);
    const response = await updateAndRelease(engine, holder);
    expect(await updateAndRelease(engine, holder)).toEqual(response);
    expect(await engine.release(holder)).toEqual({ released: true });
    expect(await engine.release({ ...holder, rollback: true })).toEqual({ released: true });
    expect(storedOwner(store)).toBe("first");
  });
});

describe.each(stores)("a waiter that leaves during a hand-over on %s", (_name, exclusive) => {
  /** The holder's release is being written, with a lease for "first". */
  async function handingOver(first = {}) {
    const parts = testEngine({ store: new ScriptedStore({ exclusive }) });
    const callers = await contended(parts, first);
    const written = delayWrite(parts.store);
    await started(() => parts.engine.release(callers.holder));
    return { ...parts, ...callers, written };
  }

  test("is passed over, and its lease goes to the next in one more write", async () => {
    const { store, first, second, written } = await handingOver();
    await first.abort();
    const before = store.applies;
    await written();
    expect(first.error).toMatchObject({ message: "gone" });
    expect(second.result?.fencingToken).toBe(3);
    expect(store.applies - before).toBe(1);
  });

  test("gets its lease by repeating the request with its idempotency key", async () => {
    const { engine, first, second, written } = await handingOver({ idempotencyKey });
    await first.abort();
    await written();
    const again = await waitFor(engine, "first", { idempotencyKey });
    expect(again.result).toMatchObject({ fencingToken: 2, replayed: true });
    expect(second.result).toBeUndefined();
  });

  test("gets it also by a repeat that arrives while the next waiter tries", async () => {
    const { engine, clock, first, second, written } = await handingOver({ idempotencyKey });
    await first.abort();
    await clock.advance(5_000);
    const again = await waitFor(engine, "first", { idempotencyKey });
    await written();
    expect(again.result).toMatchObject({ fencingToken: 2, replayed: true });
    await finish(engine, again);
    expect(second.result?.fencingToken).toBe(3);
  });

  test.each([undefined, idempotencyKey])("is served if its time ends (key %s)", async (own) => {
    const { clock, first, written } = await handingOver({
      blockSeconds: 0.02,
      idempotencyKey: own,
    });
    await clock.advance(30);
    await written();
    expect(first.result?.fencingToken).toBe(2);
  });

  test("leaves the key free if the server has begun to drain", async () => {
    const { engine, store, first, second, written } = await handingOver();
    engine.beginDrain(10_000);
    await written();
    expect([first.error, second.error]).toMatchObject(Array(2).fill({ code: "shutdown_draining" }));
    expect(storedOwner(store)).toBeUndefined();
    expect(engine.liveLeases()).toBe(0);
  });

  test("is served during a drain if its lease could not be withdrawn", async () => {
    const { engine, first, second, written } = await handingOver({ idempotencyKey });
    engine.beginDrain(10_000);
    await written();
    expect([first.result?.fencingToken, second.error]).toMatchObject([
      2,
      { code: "shutdown_draining" },
    ]);
  });
});

describe.each(stores)("a hand-over that meets a fault of %s", (_name, exclusive) => {
  const open = () => testEngine({ store: new ScriptedStore({ exclusive }) });
  const unavailable = new StoreFailure("unavailable", "no response");

  test.each(["lose-response", "lose-request", "land-late", "conflict"] as const)(
    "grants the key once: %s",
    async (kind) => {
      const parts = open();
      const { holder, first, second } = await contended(parts);
      parts.store.scripts.push({ kind });
      await updateAndRelease(parts.engine, holder);
      await settled();
      expect(first.result).toMatchObject({ fencingToken: 2, version: 1 });
      await finish(parts.engine, first);
      expect(second.result?.fencingToken).toBe(3);
    },
  );

  test("grants nothing if the write fails, and the waiter keeps its turn", async () => {
    const parts = open();
    const { holder, first } = await contended(parts);
    parts.store.scripts.push({ kind: "fail", failure: unavailable });
    await expect(parts.engine.release(holder)).rejects.toMatchObject({ code: "store_unavailable" });
    await parts.clock.advance(6_000);
    expect(first).toEqual({ abort: first.abort });
    await parts.engine.release(holder);
    await settled();
    expect(first.result?.fencingToken).toBe(2);
  });

  test.each([undefined, txnId])(
    "serves the waiter at once if the holder cannot learn the outcome (transaction %s)",
    async (named) => {
      const parts = open();
      const { engine, store, clock } = parts;
      const { holder, first } = await contended(parts, {}, { txnId: named });
      await clock.advance(1);
      const written = delayWrite(store, { kind: "lose-response" });
      const ending = await started(() => updateAndRelease(engine, holder));
      // The write is applied, but reading it back fails.
      vi.spyOn(store, "get").mockRejectedValueOnce(new StoreFailure("failed", "no reading"));
      await written();
      expect(ending.error).toMatchObject({ outcomeUnknown: true });
      expect(first.result).toMatchObject({ fencingToken: 2, version: 1 });
    },
  );

  test("survives a crash before the response, for the waiter's repeat", async () => {
    const parts = open();
    const { store } = parts;
    const { holder, first } = await contended(parts, { idempotencyKey });
    store.scripts.push({ kind: "respond-late", until: new Promise(() => {}), isLost: true });
    await started(() => updateAndRelease(parts.engine, holder));
    expect(first.result).toBeUndefined();
    const { engine } = testEngine({ store });
    expect(await updateAndRelease(engine, holder)).toMatchObject({ newVersion: 1, released: true });
    await expect(hold(engine)).rejects.toMatchObject({ code: "waiting" });
    const again = await waitFor(engine, "first", { idempotencyKey });
    expect(again.result).toMatchObject({ fencingToken: 2, version: 1, replayed: true });
  });
});

test("a repeat at another engine gets the lease, also from behind that one's waiters", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const one = testEngine({ store });
  const other = testEngine({ store });
  const { holder, first } = await contended(one, { idempotencyKey });
  await waitFor(other.engine, "third");
  const written = delayWrite(store);
  await started(() => one.engine.release(holder));
  await first.abort();
  const again = await waitFor(other.engine, "first", { idempotencyKey });
  await written();
  await other.clock.advance(100);
  expect(again.result).toMatchObject({ fencingToken: 2, replayed: true });
});

test("a watcher sees the commit, the release and the grant, in this order", async () => {
  const parts = testEngine();
  const { holder } = await contended(parts);
  const events: string[] = [];
  const watching = await started(async (signal) => {
    for await (const event of await parts.engine.observation.changes({ key: "k" }, { signal })) {
      events.push(`${event.kind} ${event.owner} ${event.fencingToken}`);
    }
  });
  await updateAndRelease(parts.engine, holder);
  await settled();
  await watching.abort();
  expect(events.slice(1)).toEqual([
    "state_committed holder 1",
    "lease_released holder 1",
    "lease_granted first 2",
  ]);
});

test("after a restore, a key that is handed over has a token above the old store's", async () => {
  const old = testEngine();
  await old.engine.release(await hold(old.engine, { key: "other" }));
  const parts = await restored(await backupOf(old.engine));
  const { holder, first } = await contended(parts);
  await parts.engine.release(holder);
  await settled();
  expect(holder.fencingToken).toBeGreaterThan(1_000);
  expect(first.result?.fencingToken).toBe(holder.fencingToken + 1);
});

test("a waiter that cannot read its handed lease is told that the outcome is unknown", async () => {
  const parts = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const { holder, first } = await contended(parts);
  const written = delayWrite(parts.store);
  await started(() => parts.engine.release(holder));
  parts.store.readFailure = new StoreFailure("unavailable", "down");
  await written();
  await parts.clock.advance(60_000);
  expect(first.error).toMatchObject({ code: "store_unavailable", outcomeUnknown: true });
});
