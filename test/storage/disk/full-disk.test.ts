/** The reserve of a disk store, and the shrinking of its files, on a small file system. */
import { appendFileSync, mkdtempSync, rmSync, statfsSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { describe, expect, type TestContext, test } from "vitest";
import { healthOf } from "../../../src/api/server-health.ts";
import { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import { checkStoredData } from "../../../src/features/diagnostics/storage/disk-checks.ts";
import type { BatchStep, Store } from "../../../src/ports/store.ts";
import { type Addition, lowSpace } from "../../../src/ports/store-space.ts";
import { shrinkBytesMin } from "../../../src/storage/disk/shrink.ts";
import { type AccessMode, openStore } from "../../../src/storage/open.ts";
import { mountTmpfs } from "../../support/own-file-system.ts";
import { until } from "../../support/until.ts";

const mebibyte = 1024 * 1024;
/** A file that shrinks in the middle of a purge keeps what is deleted later, if that is little. */
const shrunkBytesMax = 1.5 * shrinkBytesMin;
const full = { kind: "full" };
const when = { kind: "any" } as const;

function smallDisk(context: TestContext, accessMode: AccessMode) {
  const root = mkdtempSync(path.join(tmpdir(), "lockd-full-"));
  context.onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  context.onTestFinished(mountTmpfs(root, "size=24m") ?? context.skip("needs the right to mount"));
  const directory = path.join(root, "store");
  const log = path.join(root, "log");
  const freeBytes = (): number => statfsSync(root).bavail * statfsSync(root).bsize;
  return {
    directory,
    freeBytes,
    sizeOf: (name: string): number => statSync(path.join(directory, name)).size,
    async open(mode = accessMode): Promise<Store> {
      const store = await openStore(`disk://${directory}`, { accessMode: mode });
      context.onTestFinished(() => store.close());
      return store;
    },
    /** As another program would. The store may be taking space at the same time. */
    fill(): void {
      expect(() => appendFileSync(log, Buffer.alloc(freeBytes() + mebibyte))).toThrow("ENOSPC");
    },
    empty: (): void => rmSync(log),
  };
}

let records = 0;

/** The names scatter, so that deleting them in order touches many pages. */
function add(store: Store, adds: Addition, count = 50, size = 2_000): Promise<unknown> {
  const steps = Array.from({ length: count }, (): BatchStep => {
    records += 1;
    const name = `r/${(records * 7_919) % 1_000}/${records}`;
    return { kind: "put", name, bytes: Buffer.alloc(size, "x"), when, adds };
  });
  return store.apply(steps);
}

async function addUntilRefused(...given: Parameters<typeof add>): Promise<never> {
  for (;;) await add(...given);
}

function renew(store: Store): Promise<unknown> {
  return store.apply([{ kind: "put", name: "lease", bytes: Buffer.alloc(300, "x"), when }]);
}

async function purge(store: Store): Promise<void> {
  for (let more = true; more;) {
    const page = await store.list("r/", { limit: 100 });
    await store.apply(page.names.map((name) => ({ kind: "delete", name, when })));
    more = page.more;
  }
}

async function* body(size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < size; at += 65_536) yield Buffer.alloc(65_536);
}

describe.each(["multi-process", "exclusive"] as const)("in %s mode", (accessMode) => {
  test("data stops at the reserve, keys later, and a purge shrinks the files", async (context) => {
    const disk = smallDisk(context, accessMode);
    const store = await disk.open();
    const levels = (): string[] => healthOf(lowSpace(store)).problems.map(({ level }) => level);
    expect(levels()).toEqual([]);
    await expect(store.putStream("b/large", body(20 * mebibyte))).rejects.toMatchObject(full);
    await expect(addUntilRefused(store, "data")).rejects.toMatchObject(full);
    expect(levels()).toHaveLength(1);
    expect(disk.freeBytes() + disk.sizeOf("lockd.reserve")).toBeGreaterThan(5 * mebibyte);
    await add(store, "entry");
    await expect(addUntilRefused(store, "entry")).rejects.toMatchObject(full);
    expect(disk.freeBytes() + disk.sizeOf("lockd.reserve")).toBeGreaterThan(2 * mebibyte);
    await renew(store);
    await purge(store);
    await until(() => expect(disk.sizeOf("lockd.db")).toBeLessThan(shrunkBytesMax));
    await until(() => expect(levels()).toEqual([]));
    await add(store, "data");
  });

  test("on a disk that others have filled, it opens, renews and purges", async (context) => {
    const disk = smallDisk(context, accessMode);
    const first = await disk.open();
    for (let batch = 0; batch < 40; batch += 1) await add(first, "data");
    disk.fill();
    for (let renewal = 0; renewal < 300; renewal += 1) await renew(first);
    await expect(add(first, "data")).rejects.toMatchObject(full);
    await first.close();
    disk.fill();
    expect(checkStoredData(disk.directory)).toBeUndefined();
    const store = await disk.open();
    await purge(store);
    expect(store.fatalFailure?.()).toBeUndefined();
    await store.close();
    expect(disk.sizeOf("lockd.db")).toBeLessThan(shrunkBytesMax);
  });

  test("a tiny store opens again and again on a disk that is kept full", async (context) => {
    const disk = smallDisk(context, accessMode);
    const made = await disk.open("multi-process");
    await renew(made);
    await made.close();
    for (let round = 0; round < 3; round += 1) {
      disk.fill();
      const store = await disk.open();
      await renew(store);
      await store.close();
    }
  });

  test("without a reserve it refuses writes, and recovers with free space", async (context) => {
    const disk = smallDisk(context, accessMode);
    const store = await disk.open();
    await add(store, "data");
    rmSync(path.join(disk.directory, "lockd.reserve"));
    disk.fill();
    const bytes = Buffer.alloc(100_000);
    const writing = async (): Promise<never> => {
      for (let at = 0; ; at += 1) await store.apply([{ kind: "put", name: `${at}`, bytes, when }]);
    };
    await expect(writing()).rejects.toMatchObject(full);
    disk.empty();
    await until(() => add(store, "data"));
    expect(store.fatalFailure?.()).toBeUndefined();
    expect(disk.sizeOf("lockd.reserve")).toBeGreaterThan(0);
  });

  test("a database that never could shrink does so after a purge", async (context) => {
    const disk = smallDisk(context, accessMode);
    await (await disk.open("multi-process")).close();
    const db = new Database(path.join(disk.directory, "lockd.db"));
    const insert = db.prepare("INSERT INTO objects VALUES(?, 0, zeroblob(3000))");
    db.transaction(() => Array.from({ length: 2_200 }, (_, at) => insert.run(`r/${at}`)))();
    expect(db.pragma("auto_vacuum", { simple: true })).toBe(0);
    db.close();
    const store = await disk.open();
    await purge(store);
    await store.close();
    expect(disk.sizeOf("lockd.db")).toBeLessThan(shrunkBytesMax);
  });

  test("the WAL shrinks after a long backup", async (context) => {
    const disk = smallDisk(context, accessMode);
    const store = await disk.open();
    const snapshot = await store.snapshot();
    await expect(addUntilRefused(store, "data")).rejects.toMatchObject(full);
    expect(disk.sizeOf("lockd.db-wal")).toBeGreaterThan(4 * mebibyte);
    await renew(store);
    await snapshot.close();
    await until(() => expect(disk.sizeOf("lockd.db-wal")).toBeLessThan(mebibyte));
    await until(() => add(store, "data"));
  });
});

test("a query scans when the disk has no room to update the index", async (context) => {
  const disk = smallDisk(context, "multi-process");
  const lockd = new LocalLockd({ store: `disk://${disk.directory}` });
  context.onTestFinished(() => lockd.close());
  const lease = await lockd.acquire({ key: "k", owner: "o" });
  await lockd.update(lease, Buffer.from('{"n":1}'));
  await lockd.release(lease);
  disk.fill();
  const request = {
    selector: { eq: { field: "/n", value: 1 } },
    engine: "index",
    refresh: "wait_for",
  } as const;
  expect(await lockd.queries.keys(request)).toMatchObject({ keys: ["k"] });
});
