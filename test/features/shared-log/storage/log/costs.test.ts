/** What work on a shared log costs, in requests and in virtual time, at 20 ms a request. */
import { expect, test, vi } from "vitest";
import type { Engine } from "../../../../../src/engine/engine.ts";
import { LogOwned, StoreFailure } from "../../../../../src/ports/store.ts";
import { TimedLog } from "./timed-log.ts";

const request = { owner: "worker", ttlSeconds: 30, blockSeconds: -1 };

/** Acquire, update, release. `before` runs before each of them. */
async function cycle(engine: Engine, key: string, before: () => unknown = () => {}): Promise<void> {
  await before();
  const { leaseId, txnId, fencingToken } = await engine.acquire({ key, ...request });
  const claim = { key, leaseId, txnId, fencingToken };
  await before();
  await engine.update(claim, Buffer.from(JSON.stringify({ fencingToken })));
  await before();
  await engine.release(claim);
}

async function commandCycle(log: TimedLog, key: string): Promise<void> {
  const store = await log.command();
  const engine = log.engine(store);
  await cycle(engine, key, () => store.log.catchUp());
  await engine.close();
}

function times<T>(count: number, each: (at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => each(at)));
}

test("an owner's cycle is three frames, and its reads cost nothing", async () => {
  const log = new TimedLog();
  const engine = log.engine(await log.run(() => log.owner()));
  const cost = await log.measure(async () => {
    await cycle(engine, "a");
    await engine.describe({ key: "a" });
  });
  expect(cost).toMatchObject({ frames: 3, get: 0, list: 0 });
});

test("a transaction of two keys is one frame for each call", async () => {
  const log = new TimedLog();
  const engine = log.engine(await log.run(() => log.owner()));
  const cost = await log.measure(async () => {
    const txnId = "0000000000000000000g";
    const first = await engine.acquire({ key: "a", ...request, txnId });
    const second = await engine.acquire({ key: "b", ...request, txnId });
    await engine.update(first, Buffer.from("1"));
    await engine.update(second, Buffer.from("1"));
    await engine.release(second);
  });
  expect(cost).toMatchObject({ frames: 5, get: 0 });
  expect(await log.run(() => engine.describe({ key: "a" }))).toMatchObject({ version: 1 });
});

test("64 clients that come back one by one share each frame", async () => {
  const log = new TimedLog();
  const engine = log.engine(await log.run(() => log.owner()));
  const rounds = 10;
  const { frames, ms } = await log.measure(() =>
    times(64, async (lane) => {
      const think = (): Promise<void> => log.scheduler.sleep(log.rng.between(0, 3));
      for (let round = 0; round < rounds; round += 1) await cycle(engine, `k${lane}`, think);
    }),
  );
  expect(frames).toBeLessThan(1.2 * 3 * rounds);
  expect((64 * rounds * 1000) / ms).toBeGreaterThan(800);
});

test("an idle server costs less than ten cents a day, and its log stays short", async () => {
  const log = new TimedLog();
  await log.run(() => log.owner());
  const hours = 4;
  const { create, list, get } = await log.measure(() => log.scheduler.sleep(hours * 3_600_000));
  const dollars = ((create + list) * 5 + get * 0.4) / 1e6;
  expect((dollars * 24) / hours).toBeLessThan(0.1);
  expect(log.blobs.objects.size).toBeLessThan((1.7 * create) / hours);
});

test("commands alone clean up after themselves, and each needs few round trips", async () => {
  const log = new TimedLog();
  let longestMs = 0;
  for (let round = 0; round < 100; round += 1) {
    const { ms } = await log.measure(async () => {
      const engine = log.engine(await log.command());
      await engine.acquire({ key: `k${round}`, ...request });
    });
    if (round > 0) longestMs = Math.max(longestMs, ms);
    await log.run(() => commandCycle(log, "counter"));
    await log.run(() => log.scheduler.sleep(600_000));
  }
  expect(longestMs).toBeLessThan(6 * 20);
  expect(log.blobs.objects.size).toBeLessThan(100);
});

test("a command lists twice, and a standby that follows the log never", async () => {
  const log = new TimedLog();
  await log.run(() => commandCycle(log, "a"));
  expect(await log.measure(() => commandCycle(log, "a"))).toMatchObject({ list: 2, frames: 3 });
  const standby = log.standby();
  await log.run(() => standby.follow());
  const poll = () => log.scheduler.sleep(1_000).then(() => standby.follow());
  expect(await log.measure(() => poll().then(poll))).toMatchObject({ list: 0, get: 2 });
});

test("fifty commands at once are done in five seconds on average", async () => {
  const seeds = [1, 2, 3, 4, 5];
  let sumMs = 0;
  for (const seed of seeds) {
    const log = new TimedLog(20, seed);
    sumMs += (await log.measure(() => times(50, (at) => commandCycle(log, `k${at}`)))).ms;
  }
  expect(sumMs / seeds.length).toBeLessThan(5_000);
});

test.for([2, 8, 40, 300])("a command %i frames behind asks for few more", async (behind) => {
  const log = new TimedLog();
  const reader = await log.run(() => log.command());
  const writer = await log.run(() => log.command());
  const step = { kind: "put", name: "a", bytes: Buffer.of(1), when: { kind: "any" } } as const;
  await log.run(async () => {
    for (let frame = 0; frame < behind; frame += 1) await writer.apply([step]);
    await writer.close();
  });
  const { get, ms } = await log.measure(async () => reader.log.catchUp());
  expect(get).toBeLessThanOrEqual(behind + Math.max(3, behind / 3));
  expect(ms / 20).toBeLessThan(3 + 1.5 * Math.sqrt(behind));
});

test("of ten commands that never rest, none starves", async () => {
  const log = new TimedLog();
  const counts = await log.run(() =>
    times(10, async (at) => {
      const store = await log.command();
      const engine = log.engine(store);
      let count = 0;
      for (; log.scheduler.now < 15_000; count += 1) {
        await cycle(engine, `k${at}`, () => store.log.catchUp());
      }
      return count;
    }),
  );
  expect(Math.min(...counts)).toBeGreaterThan(Math.max(...counts) / 3);
});

test("an owner that gives the log up is followed at the next poll", async () => {
  const log = new TimedLog();
  const standby = log.standby();
  const claim = { node: "b", endpoints: [], leaseMs: 10_000 };
  const first = await log.run(() => log.owner());
  expect(await log.run(() => standby.take(claim))).toBeInstanceOf(LogOwned);
  await log.run(() => first.close());
  expect(await log.run(() => standby.take(claim))).not.toBeInstanceOf(LogOwned);
});

test("a standby does not sit out long pauses while the store is away", async () => {
  const log = new TimedLog();
  const standby = log.standby();
  await log.run(() => standby.follow());
  vi.spyOn(log.blobs, "get").mockRejectedValue(new StoreFailure("unavailable", "away"));
  const { get } = await log.measure(() => expect(standby.follow()).rejects.toThrow("away"));
  expect(get).toBe(2);
});
