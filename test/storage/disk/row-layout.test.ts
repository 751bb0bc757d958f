/** Databases of early versions, whose `objects` table has no row ids, are used as they are. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Store } from "../../../src/ports/store.ts";
import { type AccessMode, openStore } from "../../../src/storage/open.ts";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-layout-"));
});

afterEach(() => rmSync(directory, { recursive: true, force: true }));

function makeFirstLayout(): void {
  const db = new Database(path.join(directory, "old/lockd.db"));
  db.pragma("journal_mode = WAL");
  db.exec(`
    CREATE TABLE objects(
      name TEXT PRIMARY KEY COLLATE BINARY, seq INTEGER NOT NULL, bytes BLOB NOT NULL
    ) WITHOUT ROWID;
    CREATE TABLE meta(key TEXT PRIMARY KEY, value ANY) WITHOUT ROWID;
    CREATE INDEX changes ON objects(seq) WHERE name >= 'k/' AND name < 'k/' || char(1114111);
    INSERT INTO meta(key, value) VALUES('format', 1);
  `);
  db.close();
}

async function withStore<T>(
  name: string,
  accessMode: AccessMode,
  use: (store: Store) => Promise<T>,
) {
  const store = await openStore(`disk://${directory}/${name}`, { accessMode });
  try {
    return await use(store);
  } finally {
    await store.close();
  }
}

/** Small rows and ones that fill several pages, tracked and not; some change, one goes. */
async function fill(store: Store): Promise<void> {
  const put = (name: string, bytes: Uint8Array) =>
    store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
  for (let n = 0; n < 60; n += 1) {
    await put(`${n % 3 === 0 ? "x" : "k"}/space/${n}`, Buffer.alloc((n * 397) % 9_000, `${n}`));
  }
  await put("k/space/1", Buffer.from("new"));
  await store.apply([{ kind: "delete", name: "x/space/3", when: { kind: "any" } }]);
}

async function readAll(store: Store) {
  const { objects } = await store.scan("", { limit: 1_000 });
  const changes = await store.changesSince?.(undefined, 1_000);
  return { objects, changes, names: (await store.list("k/", { limit: 1_000 })).names };
}

test.each<AccessMode>(["multi-process", "exclusive"])(
  "%s: answers like a new database",
  async (accessMode) => {
    await withStore("old", "multi-process", async () => {});
    for (const end of ["", "-wal", "-shm"])
      rmSync(`${directory}/old/lockd.db${end}`, { force: true });
    makeFirstLayout();
    await withStore("old", accessMode, fill);
    await withStore("new", accessMode, fill);
    const seen = await withStore("old", accessMode, readAll);
    expect(seen.objects).toHaveLength(59);
    expect(seen).toEqual(await withStore("new", accessMode, readAll));
  },
);
