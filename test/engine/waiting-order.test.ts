/** Waiters take turns: between engines with a waiter registry, and for the slots of a semaphore. */
import { describe, expect, test } from "vitest";
import type { SlotRequest } from "../../src/api/keys.ts";
import type { Engine } from "../../src/engine/engine.ts";
import type { ListedWaiter, OpenWaiterRegistry } from "../../src/ports/waiter-registry.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { countingRandom, testEngine } from "../support/test-engine.ts";
import {
  finish,
  hold,
  idempotencyKey,
  started,
  storedOwner,
  stores,
  waitFor,
} from "./waiting-steps.ts";

/** Two engines on one store, and a registry whose entries never expire. */
function twoEngines() {
  const store = new ScriptedStore({ exclusive: false });
  const clock = new ManualClock();
  const random = countingRandom();
  const entries = new Map<() => void, readonly ListedWaiter[]>();
  const waiterRegistry: OpenWaiterRegistry = (woken) => ({
    publish: (waiters) => void entries.set(woken, waiters),
    others: () => {
      const others = [...entries].flatMap(([publisher, waiters]) =>
        publisher === woken ? [] : waiters,
      );
      return Map.groupBy(others, ({ name }) => name);
    },
    wake: (waiter) => {
      for (const [publisher, waiters] of entries)
        if (waiters.includes(waiter)) queueMicrotask(publisher);
    },
  });
  const open = () => testEngine({ store, clock, random, waiterRegistry }).engine;
  /** Lets enough time pass for a new waiter to be published. */
  const published = async <T>(waiting: Promise<T>): Promise<T> => {
    await waiting;
    await clock.advance(10);
    return waiting;
  };
  /** Publishes a waiter of a process that never takes its turn. */
  const publishStuck = (): void => {
    entries.set(() => {}, [{ name: "k/default/k", owner: "stuck", sinceUnixMs: 0 }]);
  };
  return { one: open(), two: open(), store, clock, entries, published, publishStuck };
}

describe("two engines with a waiter registry", () => {
  test("serve their waiters in the order of arrival, without waiting for a poll", async () => {
    const { one, two, store, clock, entries, published } = twoEngines();
    const holder = await hold(one);
    const waiters = [];
    for (const [at, engine] of [two, one, one, two, one].entries()) {
      waiters.push({ engine, pending: await published(waitFor(engine, `w${at}`)) });
    }
    await one.release(holder);
    await settled();
    for (const [at, { engine, pending }] of waiters.entries()) {
      expect(storedOwner(store)).toBe(`w${at}`);
      await finish(engine, pending);
    }
    await clock.advance(10);
    expect([...entries.values()].flat()).toEqual([]);
    expect(clock.scheduled).toBe(0);
  });

  test("a holder that comes back at once waits behind the other's waiter", async () => {
    const { one, two, store, published } = twoEngines();
    const holder = await hold(one);
    const waiter = await published(waitFor(two, "waiter"));
    const [, again] = await Promise.all([one.release(holder), waitFor(one, "holder")]);
    expect(storedOwner(store)).toBe("waiter");
    await finish(two, waiter);
    expect(again.result?.fencingToken).toBe(3);
  });

  test("a waiter that never takes its turn delays the next by less than 3 s", async () => {
    const { one, clock, publishStuck } = twoEngines();
    publishStuck();
    const waiter = await waitFor(one, "waiter");
    await clock.advance(2_700);
    expect(waiter.result).toBeUndefined();
    await clock.advance(299);
    expect(waiter.result?.fencingToken).toBe(1);
  });

  test("a caller that does not wait, or whose time is over, takes a free key", async () => {
    const { one, clock, publishStuck } = twoEngines();
    publishStuck();
    await one.release(await hold(one));
    const waiter = await waitFor(one, "waiter", { blockSeconds: 1 });
    // Also past a waiter of its own engine that yields.
    await one.release(await hold(one));
    await clock.advance(999);
    expect(waiter.result).toBeUndefined();
    await clock.advance(1);
    expect(waiter.result?.fencingToken).toBe(3);
  });

  test("a free slot goes to the older waiter, and a second one to the younger", async () => {
    const { one, two, clock, published } = twoEngines();
    const first = await hold(one, { key: "s/1" });
    const second = await hold(one, { key: "s/2" });
    const older = await published(awaitSlot(two, "older"));
    const younger = await published(awaitSlot(one, "younger"));
    await one.release(second);
    await settled();
    expect([older.result, younger.result]).toEqual([{ slot: 2 }, undefined]);
    await hold(two, { key: "s/2" });
    await one.release(first);
    await clock.advance(110);
    expect(younger.result).toEqual({ slot: 1 });
  });

  test.each(["slow", "gone"])("a slot is left to a %s caller for a while", async (caller) => {
    const { one, two, clock, entries, published } = twoEngines();
    const first = await hold(one, { key: "s/1" });
    const second = await hold(one, { key: "s/2" });
    const older = await published(awaitSlot(two, "older"));
    const younger = await published(awaitSlot(one, "younger"));
    await one.release(second);
    await clock.advance(2_000);
    expect([older.result, younger.result]).toEqual([{ slot: 2 }, undefined]);
    if (caller === "gone") await clock.advance(1_000);
    else {
      await hold(two, { key: "s/2" });
      await one.release(first);
      await settled();
    }
    expect(younger.result).toEqual({ slot: caller === "gone" ? 2 : 1 });
    await clock.advance(3_000);
    expect([...entries.values()].flat()).toEqual([]);
  });
});

function awaitSlot(engine: Engine, owner: string, request: Partial<SlotRequest> = {}) {
  const whole = { key: "s", slots: 2, owner, ...request };
  return started((signal) => engine.awaitSlot(whole, { signal }));
}

describe.each(stores)("waiting for a slot on %s", (_name, exclusive) => {
  const open = () => testEngine({ store: new ScriptedStore({ exclusive }) });

  async function allHeld() {
    const parts = open();
    const first = await hold(parts.engine, { key: "s/1" });
    return { ...parts, first, second: await hold(parts.engine, { key: "s/2", ttlSeconds: 10 }) };
  }

  test("each caller is told another free slot, and nothing is written", async () => {
    const { engine, store } = open();
    const callers = [];
    for (const owner of ["a", "b", "c"]) callers.push(await awaitSlot(engine, owner));
    expect(callers.map(({ result }) => result?.slot)).toEqual([1, 2, undefined]);
    expect(store.applies).toBe(0);
  });

  test("waiters are served in order, after a release and after an expiry", async () => {
    const { engine, clock, first } = await allHeld();
    const waiters = [];
    for (const owner of ["gone", "a", "b", "c"]) waiters.push(await awaitSlot(engine, owner));
    await waiters[0]?.abort();
    await engine.release(first);
    await settled();
    await hold(engine, { key: "s/1" });
    await clock.advance(10_000);
    expect(waiters.map(({ result }) => result?.slot)).toEqual([undefined, 1, 2, undefined]);
  });

  test("an offer that is not taken goes to the next waiter within 3 s", async () => {
    const { engine, clock, first } = await allHeld();
    const frozen = await awaitSlot(engine, "frozen");
    const next = await awaitSlot(engine, "next");
    await engine.release(first);
    await clock.advance(2_400);
    expect([frozen.result, next.result]).toEqual([{ slot: 1 }, undefined]);
    await clock.advance(599);
    expect(next.result).toEqual({ slot: 1 });
  });

  test("a caller whose slot somebody else has taken keeps its place", async () => {
    const { engine, first, second } = await allHeld();
    await awaitSlot(engine, "a", { idempotencyKey });
    const next = await awaitSlot(engine, "b");
    await engine.release(first);
    await settled();
    await hold(engine, { key: "s/1", owner: "faster" });
    const again = await awaitSlot(engine, "a", { idempotencyKey });
    await engine.release(second);
    await settled();
    expect([again.result, next.result]).toEqual([{ slot: 2 }, undefined]);
  });

  test("a caller that names more slots does not wait behind one that names fewer", async () => {
    const { engine } = await allHeld();
    const fewer = await awaitSlot(engine, "fewer");
    const more = await awaitSlot(engine, "more", { slots: 40 });
    expect([fewer.result, more.result]).toEqual([undefined, { slot: 3 }]);
  });

  test("a wait ends with its time, and when the server drains", async () => {
    const { engine, clock } = await allHeld();
    const patient = await awaitSlot(engine, "patient");
    const hasty = await awaitSlot(engine, "hasty", { blockSeconds: 1 });
    await clock.advance(1_000);
    expect(hasty.error).toMatchObject({ code: "waiting" });
    engine.beginDrain(0);
    await settled();
    expect(patient.error).toMatchObject({ code: "shutdown_draining" });
  });

  test.each([
    ...[0, -1, 1.5, 10_001, Number.NaN].map((slots) => [{ slots }, "invalid_body"] as const),
    [{ key: " " }, "missing_key"],
    [{ owner: "" }, "missing_owner"],
    [{ idempotencyKey: "short" }, "invalid_idempotency_key"],
  ] as const)("%o is refused", async (wrong, code) => {
    expect((await awaitSlot(open().engine, "w", wrong)).error).toMatchObject({ code });
  });
});
