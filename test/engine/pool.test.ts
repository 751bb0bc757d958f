import { describe, expect, test } from "vitest";
import type { LockdCall } from "../../src/api/lockd.ts";
import { Pool } from "../../src/engine/pool.ts";
import { ScanScheduler } from "../../src/ports/scan-scheduler.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { testEngine } from "../support/test-engine.ts";

const as = (identity: string): LockdCall => ({ caller: { identity, require: () => {} } });
const a = as("a");
const b = as("b");
const poolOf = (size: number) => new Pool({ size, what: "things", code: "overloaded" });

/** Takes permits until the pool refuses. */
function fill(pool: Pool, call: LockdCall): (() => void)[] {
  const places: (() => void)[] = [];
  expect(() => {
    while (places.length < 100_000) places.push(pool.take(call));
  }).toThrow(/things/);
  return places;
}

function readerOf(stalledMs: number) {
  const reader = {
    cuts: 0,
    stalledMs: () => stalledMs,
    breakOff(): void {
      reader.cuts += 1;
    },
  };
  return reader;
}

describe("a pool", () => {
  test("gives each certificate three quarters of what the others leave", () => {
    const pool = poolOf(128);
    const counts = [..."abcdef"].map((name) => fill(pool, as(name)).length);
    expect(counts).toEqual([96, 24, 6, 1, 1, 0]);
  });

  test.each([2, 3, 4, 5])("of %i keeps a place for a second certificate", (size) => {
    const pool = poolOf(size);
    fill(pool, a);
    expect(fill(pool, b)).toHaveLength(1);
  });

  test("is whole for callers without a certificate, and counts a permit as freed once", () => {
    const pool = poolOf(128);
    const places = fill(pool, {});
    expect(places).toHaveLength(128);
    places[0]?.();
    places[0]?.();
    expect(fill(pool, {})).toHaveLength(1);
  });

  test("says whether the certificate's share or the whole limit is used up", () => {
    const pool = poolOf(4);
    fill(pool, a);
    expect(() => pool.take(a)).toThrow("the certificate a has 3 things, which is its share");
    pool.take(b);
    expect(() => pool.take(b)).toThrow("the limit of 4 things is reached");
  });

  test("cuts a stalled reader only when its permit is needed, and no more than needed", () => {
    const pool = poolOf(3);
    const readers = [readerOf(29_999), readerOf(30_000), readerOf(60_000)];
    for (const reader of readers) pool.take({ reader });
    expect(readers.map(({ cuts }) => cuts)).toEqual([0, 0, 0]);
    pool.take({});
    expect(readers.map(({ cuts }) => cuts)).toEqual([0, 1, 0]);
    expect(fill(pool, {})).toHaveLength(1);
    expect(readers.map(({ cuts }) => cuts)).toEqual([0, 1, 1]);
  });

  test("does not cut a reader for a certificate that holds more", () => {
    const pool = poolOf(16);
    const reader = readerOf(60_000);
    pool.take({ ...b, reader });
    fill(pool, a);
    expect(reader.cuts).toBe(0);
  });

  test("frees the permit of a stream that is aborted before anybody reads it", () => {
    const pool = poolOf(2);
    const abort = new AbortController();
    async function* nothing() {}
    pool.takeFor(nothing(), { signal: abort.signal });
    expect(pool.used).toBe(1);
    abort.abort();
    pool.takeFor(nothing(), { signal: abort.signal });
    expect(pool.used).toBe(0);
  });
});

describe("one certificate leaves room for another", () => {
  const times = <Result>(count: number, open: (at: number) => Result): Result[] =>
    Array.from({ length: count }, (_, at) => open(at));
  const idle = { queue: "idle", owner: "w", waitSeconds: 0 };

  test("among consumers; a dequeue that need not wait takes no permit", async () => {
    const { queues } = testEngine({ queues: { consumersMax: 4 } }).engine;
    void times(3, () => queues.dequeue(idle, a));
    await settled();
    await expect(queues.subscribe(idle, a)).rejects.toMatchObject({ code: "queue_busy" });
    void queues.dequeue(idle, b);
    await settled();
    expect(queues.consumers().total).toBe(4);
    const notWaiting = queues.dequeue({ ...idle, waitSeconds: -1 }, a);
    await expect(notWaiting).rejects.toMatchObject({ code: "waiting" });
    await queues.enqueue({ queue: "ready" }, Buffer.from("x"));
    expect(await queues.dequeue({ ...idle, queue: "ready" }, a)).toHaveLength(1);
  });

  test("among subscriptions and queue watches, however many queues they keep", async () => {
    const { queues } = testEngine().engine;
    await queues.enqueue({ queue: "own" }, Buffer.from("x"));
    const subscription = await queues.subscribe({ ...idle, queue: "own" }, a);
    for (let at = 1; at < 15_000; at += 1) {
      const events = await queues.watch({ queue: `q${at}` }, a);
      if (at <= 10_000) await events[Symbol.asyncIterator]().next();
    }
    await expect(queues.watch({ queue: "q" }, a)).rejects.toMatchObject({ code: "queue_busy" });
    await queues.enqueue({ queue: "jobs" }, Buffer.from("x"));
    expect(await queues.dequeue({ ...idle, queue: "jobs" }, b)).toHaveLength(1);
    await subscription.close();
    await queues.watch({ queue: "q" }, a);
  });

  test("among change streams, also when they all open at once", async () => {
    const { observation } = testEngine().engine;
    const opened = await Promise.allSettled(times(2_000, () => observation.changes({}, a)));
    const streams = opened.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
    expect(streams).toHaveLength(1_500);
    await streams[0]?.close();
    await observation.changes({}, a);
    await observation.changes({}, b);
  });

  test("among queries", async () => {
    const { queries } = testEngine().engine;
    await Promise.all(times(192, () => queries.documents({}, a)));
    await expect(queries.keys({}, a)).rejects.toMatchObject({ code: "throttled" });
    expect((await queries.keys({}, b)).keys).toEqual([]);
  });

  test("in the time slices of long queries", async () => {
    const clock = new ManualClock();
    const turns = new ScanScheduler(clock);
    const walks = [..."aaaab"].map((name) => ({ name, pacer: turns.newPacer(name) }));
    await clock.advance(5);
    const order: string[] = [];
    for (const { name, pacer } of walks) void pacer.restIfDue().then(() => order.push(name));
    await clock.advance(10);
    expect(order.join("")).toBe("abaaa");
  });
});
