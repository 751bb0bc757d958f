/** A store gives no list of written names rather than one that lacks a write. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { expect, onTestFinished, test } from "vitest";
import type { Store } from "../../src/ports/store.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { type AccessMode, openStore } from "../../src/storage/open.ts";
import { expectBoundedHistory } from "../conformance/written-names-cases.ts";

async function onDisk() {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-written-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const open = async (accessMode: AccessMode): Promise<Store> => {
    const store = await openStore(`disk://${directory}`, { accessMode });
    onTestFinished(() => store.close());
    return store;
  };
  const store = await open("multi-process");
  let cursor = (await store.writtenSince?.("m/", undefined))?.cursor;
  const next = async () => {
    const written = await store.writtenSince?.("m/", cursor);
    cursor = written?.cursor;
    return written?.names;
  };
  return { directory, open, store, next };
}

function put(store: Store, name: string) {
  return store.apply([{ kind: "put", name, bytes: Buffer.from("x"), when: { kind: "any" } }]);
}

test("old names are dropped in memory", () => expectBoundedHistory(new MemoryStore()));

test("old names are dropped on disk", async () => expectBoundedHistory((await onDisk()).store));

test.each([
  { before: [], after: [] },
  { before: ["m/before"], after: [] },
  { before: ["m/before"], after: ["m/after"] },
])("a commit of 0.3.0 between $before and $after is a gap", async ({ before, after }) => {
  const { directory, store, next } = await onDisk();
  await put(store, "m/first");
  expect(await next()).toEqual(["m/first"]);
  for (const name of before) await put(store, name);
  const db = new Database(path.join(directory, "lockd.db"));
  db.exec(`BEGIN; UPDATE meta SET value = value + 1 WHERE key = 'seq';
    DELETE FROM objects WHERE name = 'm/first'; COMMIT`);
  db.close();
  for (const name of after) await put(store, name);
  expect(await next()).toBeUndefined();
  await put(store, "m/last");
  expect(await next()).toEqual(["m/last"]);
});

test("commits are noted only while a reader has asked for it", async () => {
  const { directory, store, next } = await onDisk();
  const db = new Database(path.join(directory, "lockd.db"));
  onTestFinished(() => void db.close());
  db.exec("UPDATE meta SET value = 0 WHERE key = 'noted_until'");
  await put(store, "m/unnoted");
  expect(db.prepare("SELECT key FROM meta WHERE key LIKE 'recent/%'").all()).toEqual([]);
  expect(await next()).toBeUndefined();
  db.exec("BEGIN IMMEDIATE");
  await expect(store.writtenSince?.("m/", undefined)).resolves.toMatchObject({ cursor: 1 });
  db.exec("ROLLBACK");
  await store.writtenSince?.("m/", undefined);
  await put(store, "m/noted");
  expect(await next()).toEqual(["m/noted"]);
});

test("a server's writes are a gap, in its journal and after it has left", async () => {
  const { open, store, next } = await onDisk();
  const server = await open("exclusive");
  await put(server, "m/in-journal");
  expect(await next()).toBeUndefined();
  await put(server, "m/checkpointed");
  await server.close();
  expect(await next()).toBeUndefined();
  await put(store, "m/last");
  expect(await next()).toEqual(["m/last"]);
});
