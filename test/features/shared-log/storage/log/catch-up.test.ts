/** A process that is far behind goes on from a checkpoint. */
import { expect, test } from "vitest";
import type { LogStore } from "../../../../../src/features/shared-log/storage/log/log-store.ts";
import { SystemClock } from "../../../../../src/platform/clock.ts";
import { LeaseClock } from "../../../../../src/platform/lease-clock.ts";
import { recentPrefix } from "../../../../../src/ports/recent-writes.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import { openPersistentStore } from "../../../../../src/storage/open.ts";
import { Rng } from "../../../../sim/rng.ts";
import { CachedLog, joined, logUrl, put, textOf } from "./cached-log.ts";
import { TimedLog } from "./timed-log.ts";

const frames = 200;

async function remove(store: Store, name: string): Promise<void> {
  await store.apply([{ kind: "delete", name, when: { kind: "any" } }]);
}

async function writeMany(store: Store): Promise<void> {
  for (let count = 0; count < frames; count += 1) await put(store, "k/busy", `${count}`);
}

async function twoCommands(log: TimedLog): Promise<readonly [LogStore, LogStore]> {
  return await log.run(async () => [await log.command(), await log.command()] as const);
}

async function recordsOf(store: Store): Promise<string[]> {
  const { objects } = await store.scan("", { limit: 1_000 });
  return objects.map(({ name, tag, bytes }) => `${name} ${tag} ${Buffer.from(bytes)}`);
}

/** Puts and deletes names of three kinds, one in each frame. */
async function scribble(store: Store, rng: Rng, count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1) {
    const name = `${rng.pick(["k/", recentPrefix, "\u{1f600}"])}${rng.below(25)}`;
    await (rng.chance(0.4) ? remove(store, name) : put(store, name, `${left}`));
  }
}

test("a quiet process needs about as many requests as a new one", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(() => writeMany(busy).then(() => busy.close()));
  const fresh = await log.measure(() => log.command());
  const { get, list } = await log.measure(async () => quiet.log.catchUp());
  expect(get + list).toBeLessThanOrEqual(fresh.get + fresh.list + 6);
  expect(await log.run(() => textOf(quiet, "k/busy"))).toBe(`${frames - 1}`);
});

test.for([1, 2, 3])("it learns of every change and deletion (seed %i)", async (seed) => {
  const log = new TimedLog();
  const rng = new Rng(seed);
  const [quiet, busy] = await twoCommands(log);
  await log.run(async () => {
    await scribble(quiet, rng, 60);
    for (const name of ["a", "\u{1f680}"]) await put(quiet, name, "first and last");
    const before = new Set(await recordsOf(quiet));
    const changed = await quiet.changesSince(undefined, 1_000);
    const written = await quiet.writtenSince(recentPrefix, undefined);
    for (const name of ["a", "\u{1f680}"]) await remove(busy, name);
    await scribble(busy, rng, 70);
    await writeMany(busy);
    log.requests.get = 0;
    await quiet.log.catchUp();
    expect(log.requests.get).toBeLessThan(frames / 4);

    const after = await recordsOf(busy);
    expect(await recordsOf(quiet)).toEqual(after);
    const changesOf = async (store: LogStore) =>
      (await store.changesSince(changed.cursor, 1_000)).objects.map(({ name }) => name);
    expect(await changesOf(quiet)).toEqual(await changesOf(busy));
    const differing = [...before.symmetricDifference(new Set(after))]
      .map((record) => record.split(" ")[0] ?? "")
      .filter((name) => name.startsWith(recentPrefix));
    const { names } = await quiet.writtenSince(recentPrefix, written.cursor);
    expect(new Set(names)).toEqual(new Set(differing));
    await put(quiet, "k/next", "x");
    await busy.log.catchUp();
    expect(await recordsOf(busy)).toEqual(await recordsOf(quiet));
  });
});

test("the cache of a large store has the same records, also when it is opened again", async () => {
  const log = new CachedLog();
  const rng = new Rng(4);
  const busy = await log.elsewhere("multi-process");
  const noise = Buffer.from(Array.from({ length: 300_000 }, () => rng.below(256)));
  await put(busy, "large", noise);
  await scribble(busy, rng, 60);
  let quietMs = 0;
  const steadyMs = (): number => performance.now() + quietMs;
  const machine = new SystemClock(new LeaseClock({ steadyMs, bootMs: undefined }));
  const ports = { blobs: log.blobs, machine };
  const options = { ...log.options("multi-process"), log: { ports, cacheDirectory: log.root } };
  const quiet = await openPersistentStore(logUrl, options);
  expect(quiet.log?.cache).toBeDefined();
  const next = `log/${String((quiet.log?.status().frame ?? 0) + 20).padStart(15, "0")}`;
  await scribble(busy, rng, frames);
  const records = await recordsOf(busy);
  await busy.close();
  log.blobs.objects.delete(next);
  quietMs += 2_000;
  expect(await recordsOf(quiet)).toEqual(records);
  await quiet.close();
  const again = await log.command();
  expect(await recordsOf(again)).toEqual(records);
  await again.close();
});

test("a snapshot and a download go on", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(async () => {
    await busy.putStream("body", ReadableStream.from([Buffer.from("whole")]));
    await put(busy, "k/busy", "before");
    await quiet.log.catchUp();
    const snapshot = await quiet.snapshot();
    const stream = await quiet.getStream("body");
    await writeMany(busy);
    await quiet.log.catchUp();
    expect(String(await joined(stream?.body))).toBe("whole");
    const { objects } = await snapshot.scan("k/", { limit: 9 });
    expect(objects.map(({ bytes }) => Buffer.from(bytes).toString())).toEqual(["before"]);
  });
});

test("an upload is not broken off, and its process opens the store again later", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(async () => {
    await quiet.putStream("body", ReadableStream.from([Buffer.from("whole")]));
    await writeMany(busy);
    await quiet.log.catchUp();
    await put(quiet, "k/refers", "body");
    await writeMany(busy);
    expect(String(await joined((await busy.getStream("body"))?.body))).toBe("whole");
    // It cannot tell whether a server has swept its uploads in the frames that it leaves out.
    await expect(quiet.log.catchUp()).rejects.toMatchObject({ kind: "outdated" });
  });
});

test("a change of the storage keys is noticed", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(async () => {
    await writeMany(busy);
    await busy.replaceMetadata("other keys");
    await writeMany(busy);
    await expect(quiet.log.catchUp()).rejects.toMatchObject({ kind: "rekeyed" });
  });
});

test("a server that has claimed the log meanwhile is noticed", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(async () => {
    await writeMany(busy);
    await log.owner();
    await log.scheduler.sleep(1_000);
    await expect(quiet.log.catchUp()).rejects.toMatchObject({ kind: "owned" });
  });
});

test("the frames are read if the checkpoint is damaged", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(() => writeMany(busy).then(() => busy.close()));
  for (const [name, { bytes }] of log.blobs.objects) {
    if (name.startsWith("checkpoint/")) bytes.fill(1, bytes.length - 60);
  }
  await log.run(async () => quiet.log.catchUp());
  expect(await log.run(() => textOf(quiet, "k/busy"))).toBe(`${frames - 1}`);
});

test("the checkpoint is left alone if the store has lost the last frame meanwhile", async () => {
  const log = new TimedLog();
  const [quiet, busy] = await twoCommands(log);
  await log.run(() => writeMany(busy).then(() => busy.close()));
  const get = log.blobs.get.bind(log.blobs);
  let hasFailedOver = false;
  log.blobs.get = async (name, range) => {
    hasFailedOver ||= name.startsWith("checkpoint/");
    return { ...(await get(name, range)), holds: !hasFailedOver };
  };
  const { frame } = quiet.log.status();
  await log.run(async () => quiet.log.catchUp()).catch(() => {});
  expect([hasFailedOver, quiet.log.status().frame]).toEqual([true, frame]);
});

test("a store that was set back, and has grown again, is not mixed with the replica", async () => {
  const log = new TimedLog();
  const quiet = await log.run(() => log.command());
  await log.run(async () => {
    await put(quiet, "k/lost", "x");
    log.blobs.objects.delete("log/000000000000002");
    await writeMany(await log.command());
    await expect(quiet.log.catchUp()).rejects.toMatchObject({ kind: "corrupt" });
  });
});
