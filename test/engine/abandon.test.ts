/** A caller that has aborted an acquire gives up the lease that it may have got. */
import { describe, expect, test } from "vitest";
import { clientOver } from "../../src/client/client.ts";
import { settled } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";
import {
  delayWrite,
  hold,
  idempotencyKey,
  started,
  storedOwner,
  stores,
  waitFor,
} from "./waiting-steps.ts";

const own = { key: "k", owner: "first", idempotencyKey };

describe.each(stores)("abandon on %s", (_name, exclusive) => {
  const open = () => testEngine({ store: new ScriptedStore({ exclusive }) });

  test("ends a lease that is being handed over, and serves the next waiter", async () => {
    const { engine, store } = open();
    const holder = await hold(engine);
    const first = await waitFor(engine, "first", own);
    const second = await waitFor(engine, "second");
    const written = delayWrite(store);
    await started(() => engine.release(holder));
    await first.abort();
    const abandoning = await started(() => engine.abandon(own));
    await written();
    expect(abandoning.result).toEqual({});
    expect(second.result?.fencingToken).toBe(3);
  });

  test("ends a wait whose connection is still open", async () => {
    const { engine, store } = open();
    const holder = await hold(engine);
    const first = await waitFor(engine, "first", own);
    await waitFor(engine, "second", { idempotencyKey });
    await engine.abandon(own);
    await engine.release(holder);
    expect(first.error).toMatchObject({ code: "idempotency_conflict" });
    expect(storedOwner(store)).toBe("second");
  });

  test("works while the server drains, which waits for the lease", async () => {
    const { engine } = open();
    await hold(engine, own);
    engine.beginDrain(10_000);
    await engine.abandon(own);
    expect(engine.liveLeases()).toBe(0);
  });

  test("never ends the lease of another request", async () => {
    const { engine, store } = open();
    await engine.release(await hold(engine, own));
    for (const other of [{ owner: "first" }, { ...own, idempotencyKey: `${idempotencyKey}2` }]) {
      const lease = await hold(engine, other);
      await engine.abandon(own);
      expect(storedOwner(store)).toBe("first");
      await engine.release(lease);
    }
    const held = { ...own, idempotencyKey: `${idempotencyKey}3` };
    await hold(engine, held);
    await engine.abandon({ ...held, owner: "somebody" });
    await engine.abandon({ ...held, namespace: "other" });
    expect(storedOwner(store)).toBe("first");
  });

  test("spares a lease that has staged a change", async () => {
    const { engine } = open();
    const lease = await hold(engine, own);
    await engine.update(lease, Buffer.from("1"));
    await engine.abandon(own);
    await engine.release(lease);
    expect(await engine.status({ key: "k" })).toMatchObject({ version: 1 });
  });

  test.each([
    [{}, undefined],
    [{ key: " " }, "missing_key"],
    [{ owner: "" }, "missing_owner"],
    [{ idempotencyKey: undefined }, "invalid_idempotency_key"],
    [{ idempotencyKey: "short" }, "invalid_idempotency_key"],
  ])("stores nothing for a new key: %o", async (wrong, code) => {
    const { engine, store } = open();
    const { error } = await started(() => engine.abandon({ ...own, ...wrong }));
    expect(Object(error).code).toBe(code);
    expect(store.applies).toBe(0);
  });
});

test("an attempt that has begun before the abort grants nothing after the abandon", async () => {
  const { engine, store, clock } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const holder = await hold(engine);
  const first = await waitFor(engine, "first", own);
  await testEngine({ store }).engine.release(holder);
  // An attempt reads the floor of the tokens before it locks the key's record.
  const slow = Promise.withResolvers<void>();
  const get = store.get.bind(store);
  store.get = (name) => {
    store.get = get;
    return slow.promise.then(() => get(name));
  };
  await clock.advance(100);
  await first.abort();
  await engine.abandon(own);
  slow.resolve();
  await settled();
  expect(storedOwner(store)).toBeUndefined();
});

test.each([
  ["gives up the lease", undefined, "second"],
  ["leaves the lease to a caller with a key of its own", idempotencyKey, "first"],
])("after an abort, the library %s", async (_what, callersKey, owner) => {
  const { engine, store, clock } = testEngine();
  const client = clientOver(() => engine, { clock });
  const holder = await hold(engine);
  const request = { ...own, ttlMs: 30_000, idempotencyKey: callersKey };
  const first = await started((signal) => client.acquire(request, { signal }));
  await waitFor(engine, "second");
  const written = delayWrite(store);
  await started(() => engine.release(holder));
  await first.abort();
  await written();
  expect(first.error).toMatchObject({ message: "gone" });
  expect(storedOwner(store)).toBe(owner);
});

test("a client that closes and releases hands no key to a waiter of its own", async () => {
  const { engine, clock, store } = testEngine();
  const client = clientOver(() => engine, { clock });
  await client.acquire("k");
  const waiting = client.acquire("k").catch((error: unknown) => error);
  await settled();
  await client.close({ releaseSessions: true });
  expect(await waiting).toMatchObject({ message: expect.stringContaining("was closed") });
  expect(storedOwner(store)).toBeUndefined();
});

test("a first attempt that arrives after its abandon gets no lease", async () => {
  const { engine } = testEngine();
  await engine.abandon(own);
  await expect(engine.acquire(own)).rejects.toMatchObject({ code: "idempotency_conflict" });
  expect(await engine.status({ key: "k" })).toMatchObject({ held: false });
});
