/** A program drops its file locks by reading its store's files, while other processes use them. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { DatabaseSync } from "node:sqlite";
import { Worker } from "node:worker_threads";
import Database from "better-sqlite3";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { checkSelector } from "../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../src/features/query/lql/selector/parse-selector.ts";
import { indexNumbers } from "../../../src/features/query/storage/index-files.ts";
import { IndexWriter } from "../../../src/features/query/storage/index-writer.ts";
import { databaseLock, isListed } from "../../../src/platform/files/own-locks.ts";
import type { Store, WriteBatch } from "../../../src/ports/store.ts";
import { DirectoryMutex } from "../../../src/storage/disk/directory-mutex.ts";
import { OwnerLock, readClaim, writeClaim } from "../../../src/storage/disk/ownership.ts";
import { SqliteRows } from "../../../src/storage/disk/sqlite-rows.ts";
import { openStore } from "../../../src/storage/open.ts";
import { IndexedStore } from "../../features/query/storage/indexed-store.ts";
import { CachedLog, put, textOf } from "../../features/shared-log/storage/log/cached-log.ts";
import { until } from "../../support/until.ts";

let directory: string;
let file: string;
beforeEach(({ skip }) => {
  skip(!existsSync("/proc/locks"), "needs /proc/locks");
  directory = mkdtempSync(path.join(tmpdir(), "lockd-lost-locks-"));
  file = path.join(directory, "lockd.db");
  onTestFinished(() => {
    vi.restoreAllMocks();
    rmSync(directory, { recursive: true, force: true });
  });
});

async function open(): Promise<Store> {
  const store = await openStore(`disk://${directory}`, { accessMode: "multi-process" });
  onTestFinished(() => store.close());
  return store;
}

/** What a copy does to the process that makes it. */
function readFilesIn(folder = directory): void {
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    if (entry.isFile()) readFileSync(path.join(entry.parentPath, entry.name));
  }
}

/** Blocks this thread, so that none of its timers runs meanwhile. */
function putElsewhere(name: string, kind = "closes"): string {
  const program = path.join(import.meta.dirname, "put-process.ts");
  return spawnSync(process.execPath, [program, directory, name, kind]).stdout.toString();
}

/** Deletes the WAL when it closes, since it sees no lock of another process. */
function lookWithOtherSqlite(): void {
  using db = new DatabaseSync(file);
  db.prepare("SELECT count(*) FROM objects").get();
}

function batchOf(name: string): WriteBatch {
  return [{ kind: "put", name, bytes: Buffer.from(name), when: { kind: "absent" } }];
}

async function namesIn(store: Store): Promise<readonly string[]> {
  return (await store.list("", { limit: 99 })).names;
}

/** Runs `action` once, right after the next call of a method of any connection. */
function afterNext(method: "refuseRekeyed" | "get", action: () => void): void {
  const real = SqliteRows.prototype[method] as (given: unknown) => never;
  const spy = vi.spyOn(SqliteRows.prototype, method);
  spy.mockImplementation(function (this: SqliteRows, given: unknown) {
    spy.mockRestore();
    const result = real.call(this, given);
    action();
    return result;
  });
}

/** Runs `action` once, after the last check that precedes a commit. */
function beforeNextCommit(action: () => void): void {
  const db = new Database(":memory:");
  const statements = Object.getPrototypeOf(db.prepare("SELECT 1")) as Database.Statement;
  db.close();
  const { run } = statements;
  const spy = vi.spyOn(statements, "run");
  spy.mockImplementation(function (this: Database.Statement, ...given: unknown[]) {
    if (this.source === "COMMIT") {
      spy.mockRestore();
      action();
    }
    return run.apply(this, given);
  });
}

describe("while the program is idle", () => {
  test.for([
    ["all files", (): void => readFilesIn()],
    ["with another SQLite", lookWithOtherSqlite],
  ] as const)("reading %s leaves one store", async ([, read]) => {
    const store = await open();
    await put(store, "before", "x");
    expect(await store.get("theirs")).toBeUndefined();
    read();
    expect(putElsewhere("theirs")).toBe("applied");
    expect(await textOf(store, "theirs")).toBe("theirs");
    read();
    await put(store, "after", "x");
    expect(putElsewhere("last")).toBe("applied");
    await store.close();
    expect(await namesIn(await open())).toEqual(["after", "before", "last", "theirs"]);
  });

  test("closing keeps what a killed process has left in a newer WAL", async () => {
    const store = await open();
    await put(store, "ours", "x");
    lookWithOtherSqlite();
    putElsewhere("theirs", "killed");
    await store.close();
    expect(await namesIn(await open())).toEqual(["ours", "theirs"]);
  });

  test("so does the end of a thread that never closes the store", async () => {
    const thread = await storeInThread();
    thread.postMessage("block");
    await once(thread, "message");
    lookWithOtherSqlite();
    putElsewhere("theirs", "killed");
    Atomics.store(thread.gate, 0, 1);
    Atomics.notify(thread.gate, 0);
    await once(thread, "exit");
    expect(await namesIn(await open())).toEqual(["theirs"]);
  });

  test("the locks come back although other connections and threads are idle", async () => {
    const store = await open();
    const other = await open();
    await storeInThread();
    lookWithOtherSqlite();
    await put(store, "ours", "x");
    expect(isListed(databaseLock(file))).toBe(true);
    expect(await textOf(other, "ours")).toBe("x");
  });

  test("a waiting consumer learns of later commits", async () => {
    const store = await open();
    const changed = vi.fn();
    lookWithOtherSqlite();
    const watching = store.watch?.(changed);
    onTestFinished(() => watching?.close());
    putElsewhere("theirs");
    await until(() => changed.mock.calls.length > 0);
  });

  test("a store that was deleted meanwhile is not created again", () => {
    const rows = SqliteRows.open({ path: file, isMultiProcess: true });
    onTestFinished(() => rows.close());
    readFilesIn();
    rmSync(file);
    expect(() => rows.inReadTransaction(() => {})).toThrow("was deleted, moved or replaced");
    expect(existsSync(file)).toBe(false);
  });

  test("where locks are not listed, deleted side files give the loss away", async () => {
    vi.spyOn(process, "platform", "get").mockReturnValue("darwin");
    const store = await open();
    await put(store, "before", "x");
    readFilesIn();
    expect(putElsewhere("theirs")).toBe("applied");
    await put(store, "after", "x");
    expect(putElsewhere("last")).toBe("applied");
    expect(await namesIn(store)).toEqual(["after", "before", "last", "theirs"]);
  });
});

/** A thread that keeps the store open. On a message it blocks until its gate opens, and ends. */
async function storeInThread(): Promise<Worker & { readonly gate: Int32Array }> {
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const module = path.join(import.meta.dirname, "../../../src/storage/open.ts");
  const source = `
    const { parentPort, workerData } = process.getBuiltinModule("node:worker_threads");
    import(workerData.module).then(async ({ openStore }) => {
      globalThis.store = await openStore(workerData.url, { accessMode: "multi-process" });
      parentPort.once("message", () => {
        parentPort.postMessage("blocked");
        Atomics.wait(workerData.gate, 0, 0);
        process.exit();
      });
      parentPort.postMessage("open");
    });`;
  const workerData = { module, gate, url: `disk://${directory}` };
  const thread = new Worker(source, { eval: true, workerData, execArgv: [] });
  onTestFinished(async () => void (await thread.terminate()));
  await once(thread, "message");
  return Object.assign(thread, { gate });
}

describe("inside a transaction", () => {
  test("no other process gets into a write, and its outcome is left to be found out", async () => {
    const store = await open();
    let theirs = "";
    beforeNextCommit(() => {
      readFilesIn();
      theirs = putElsewhere("theirs");
    });
    expect(await store.apply(batchOf("ours"))).toMatchObject({ kind: "unknown" });
    expect(theirs).toContain("is busy with other writes");
    expect(await store.apply(batchOf("next"))).toMatchObject({ kind: "applied" });
    expect(await namesIn(store)).toEqual(["next", "ours"]);
  });

  test("a write is repeated if a released version gets in before the commit", async () => {
    const store = await open();
    afterNext("refuseRekeyed", () => {
      readFilesIn();
      putElsewhere("theirs", "released");
    });
    expect(await store.apply(batchOf("ours"))).toMatchObject({ kind: "applied" });
    expect(await namesIn(store)).toEqual(["ours", "theirs"]);
  });

  test("a commit into a WAL that a released version has deleted is not acknowledged", async () => {
    const store = await open();
    beforeNextCommit(() => {
      readFilesIn();
      putElsewhere("theirs", "released");
    });
    expect(await store.apply(batchOf("ours"))).toMatchObject({ kind: "unknown" });
    expect(await namesIn(store)).toEqual(["theirs"]);
  });

  test("a read is repeated", async () => {
    const store = await open();
    afterNext("get", () => {
      readFilesIn();
      putElsewhere("theirs");
    });
    expect(await textOf(store, "theirs")).toBe("theirs");
  });

  test("the recovery of a dead owner leaves the claim of a new one alone", async () => {
    const store = await open();
    const rows = SqliteRows.open({ path: file });
    onTestFinished(() => rows.close());
    writeClaim(rows, { pid: 1, startedAtUnix: 1 });
    const { tryTake } = OwnerLock;
    // Once the first lock is dropped, a new owner has it.
    vi.spyOn(OwnerLock, "tryTake")
      .mockReturnValue(undefined)
      .mockImplementationOnce((...given) => {
        const lock = tryTake(...given);
        readFileSync(path.join(directory, "owner.db"));
        writeClaim(rows, { pid: 2, startedAtUnix: 2 });
        return lock;
      });
    await expect(put(store, "ours", "x")).rejects.toMatchObject({ kind: "owned" });
    expect(readClaim(rows)?.pid).toBe(2);
  });
});

test("a mutex that is never freed delays a store, but does not block it", async () => {
  const { dev, ino } = statSync(directory, { bigint: true });
  await using _holder = createServer().listen(`\0lockd-${dev}-${ino}`);
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const mutex = new DirectoryMutex(directory);
  for (; nowMs < 5_000; nowMs += 1_000) expect(() => mutex.run("write", () => {})).toThrow("busy");
  expect(mutex.run("write", () => "written")).toBe("written");
  nowMs += 60_000;
  expect(() => mutex.run("write", () => {})).toThrow("busy");
});

describe("the index", () => {
  test("finds what another process has published since", async () => {
    const indexed = await IndexedStore.onDisk("multi-process", { directory });
    onTestFinished(() => indexed.index.close().then(() => indexed.store.close()));
    const selector = checkSelector(parseSelector("/n=1"));
    await indexed.put("a:first", '{"n":1}');
    await indexed.put("a:other", '{"n":2}');
    await indexed.index.flush("a");
    expect(await indexed.candidates("a", selector)).toEqual(["first"]);
    const indexFile = path.join(directory, "index", "1.db-v2");
    const docsInFile = (): unknown => {
      using db = new DatabaseSync(indexFile);
      return db.prepare("SELECT count(*) AS docs FROM docs").get()?.docs;
    };
    expect(docsInFile()).toBe(2);
    await indexed.put("a:second", '{"n":1}');
    await indexed.index.flush("a");
    expect(await indexed.candidates("a", selector)).toEqual(["first", "second"]);
    expect(docsInFile()).toBe(3);
  });

  test("is replaced if the locks are lost during a write", async () => {
    const indexed = await IndexedStore.onDisk("multi-process", { directory });
    onTestFinished(() => indexed.store.close());
    await indexed.put("a:large", '{"n":1}', { apart: true });
    const { objects: records = [], cursor = "" } =
      (await indexed.store.changesSince?.(undefined, 9)) ?? {};
    const openState = (name: string) => {
      readFilesIn(path.join(directory, "index"));
      return indexed.store.getStream(name);
    };
    const writer = new IndexWriter(directory, openState, 0);
    onTestFinished(() => writer.close());
    const batch = { records, since: undefined, cursor, nowMs: 1, complete: true, force: false };
    await expect(writer.apply(batch)).rejects.toMatchObject({ kind: "unavailable" });
    expect([indexNumbers(directory), writer.cursor()]).toEqual([[2], undefined]);
  });
});

test.for(["owner.db", "lockd.db"])("a log's cache is given up once %s was read", async (name) => {
  const log = new CachedLog();
  const server = await log.server();
  await put(server, "k/large", Buffer.alloc(400_000, "x"));
  await put(server, "k/small", "x");
  await server.close();
  const program = await log.command();
  const cache = program.log?.cache?.directory ?? "";
  expect(existsSync(cache)).toBe(true);
  for (const one of log.files()) if (path.basename(one) === name) readFileSync(one);
  await expect(program.get("k/small")).rejects.toMatchObject({ kind: "outdated" });
  await program.close();
  expect(existsSync(cache)).toBe(false);
  const next = await log.command();
  expect(await textOf(next, "k/small")).toBe("x");
  await next.close();
});
