/**
 * The SQLite file of an index. It can be rebuilt from the records, so it is synced only at
 * checkpoints: after a power failure it is at an earlier cursor and catches up from there.
 */

import { statSync } from "node:fs";
import path from "node:path";
import Database from "better-sqlite3";
import { copiesOnWrite } from "../../../platform/files/file-systems.ts";
import { openPrivate } from "../../../platform/files/private-database.ts";
import { codeOf } from "../../../platform/files/sqlite-failure.ts";
import { watchLocks } from "../../../storage/disk/watched-database.ts";
import { formatVersion, isCorruption } from "./index-files.ts";

/** Page cache sizes of the writer and of each reader. */
const writerCacheKib = 24 * 1024;
const readerCacheKib = 8 * 1024;

/** Page cache of a database in memory; small, because a miss only costs a copy. */
const memoryCacheKib = 4 * 1024;

/**
 * WAL pages (64 MiB) between checkpoints. Consecutive batches change the same pages, so a long
 * interval writes each of them only once.
 */
const checkpointPages = 16_384;

/** Trigram bytes that FTS5 buffers before a flush; fewer segments mean less merging. */
const gramBytesCollected = 16 * 1024 * 1024;

/**
 * `terms` holds the postings; `doc_state` lists each document's postings so they can be deleted. A
 * `loose` document exceeds a limit and is a candidate for every query. A `stamp` is the etag of the
 * indexed state. The trigram index `grams` is append-only (a delete costs ten times an insert):
 * `texts` maps its entries to documents, and orphaned entries stay until the file is replaced.
 */
const schema = `
  CREATE TABLE meta(key TEXT PRIMARY KEY, value) WITHOUT ROWID;
  CREATE TABLE namespaces(
    id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, root INTEGER NOT NULL,
    seq INTEGER NOT NULL, updated_ms INTEGER NOT NULL, docs INTEGER NOT NULL
  );
  CREATE TABLE paths(
    id INTEGER PRIMARY KEY, parent INTEGER NOT NULL, step TEXT NOT NULL, UNIQUE(parent, step)
  );
  CREATE TABLE docs(
    id INTEGER PRIMARY KEY, ns INTEGER NOT NULL, key TEXT NOT NULL, loose INTEGER NOT NULL,
    UNIQUE(ns, key)
  );
  CREATE INDEX loose_docs ON docs(ns) WHERE loose = 1;
  CREATE TABLE doc_state(
    doc INTEGER PRIMARY KEY, stamp TEXT NOT NULL, terms TEXT NOT NULL,
    short INTEGER NOT NULL, short_digest TEXT NOT NULL,
    long INTEGER NOT NULL, long_digest TEXT NOT NULL
  );
  CREATE TABLE terms(
    path INTEGER NOT NULL, kind INTEGER NOT NULL, value NOT NULL, doc INTEGER NOT NULL,
    PRIMARY KEY(path, kind, value, doc)
  ) WITHOUT ROWID;
  CREATE TABLE texts(id INTEGER PRIMARY KEY, ns INTEGER NOT NULL, doc INTEGER NOT NULL);
  CREATE VIRTUAL TABLE grams USING fts5(
    parts, content = '', detail = none, tokenize = 'trigram case_sensitive 1'
  );
  CREATE TABLE rebuilds(ns TEXT PRIMARY KEY, until_ms INTEGER NOT NULL) WITHOUT ROWID;
`;

type MetaKey =
  | "format"
  /** The `storeFileIdentity` of the store that the index was built from. */
  | "place"
  | "cursor"
  /** 1 when the index has seen all records once. */
  | "ready"
  /** 1 from a writer's first batch until it closes cleanly. */
  | "dirty"
  /** Number of entries in the trigram index. */
  | "texts";

/** The file is unusable and must be replaced; the message says why. */
export class UnusableIndexError extends Error {}

/** Identifies the store file by device and inode, so a copied directory counts as another store. */
export function storeFileIdentity(directory: string): string {
  const { dev, ino } = statSync(path.join(directory, "lockd.db"));
  return `${dev}:${ino}`;
}

/**
 * Opens for writing and creates the tables if the file is new. Blocks for up to `busyMs` while
 * another writer holds the lock. @throws UnusableIndexError
 */
export function openForWriting(file: string, identity: string, busyMs = 0): Database.Database {
  const open = () => openPrivate(file, { timeout: busyMs });
  return openChecked(file, open, isCorruption, (db) => {
    useJournal(db, copiesOnWrite(path.dirname(file)) ? "truncate" : "wal");
    db.pragma("synchronous = NORMAL");
    db.pragma(`cache_size = -${writerCacheKib}`);
    db.pragma(`wal_autocheckpoint = ${checkpointPages}`);
    db.transaction(() => {
      if (db.prepare("SELECT 1 FROM sqlite_master").get() !== undefined) return;
      createTables(db);
      setMeta(db, "place", identity);
    }).immediate();
    check(db, identity);
    if (metaOf(db, "dirty") !== 1) return;
    // The last writer did not close cleanly, so check every page once.
    const found = db.pragma("quick_check(1)", { simple: true });
    if (found !== "ok") throw new UnusableIndexError(`${file}: ${String(found)}`);
  });
}

/**
 * Opens for reading. Any SQLite error counts as unusable, since queries work without an index.
 * @throws UnusableIndexError, also while the index is still being built
 */
export function openForReading(file: string, identity: string): Database.Database {
  const isUnusable = (error: unknown): boolean => codeOf(error).startsWith("SQLITE_");
  const open = () => new Database(file, { fileMustExist: true, timeout: 0 });
  return openChecked(file, open, isUnusable, (db) => {
    db.pragma("query_only = ON");
    const isMapped = db.pragma("journal_mode", { simple: true }) === "wal";
    if (isMapped && copiesOnWrite(path.dirname(file))) {
      throw new UnusableIndexError(`${file} would be mapped, where a full disk forbids that`);
    }
    db.pragma(`cache_size = -${readerCacheKib}`);
    check(db, identity);
    if (metaOf(db, "ready") !== 1) throw new UnusableIndexError(`${file} is not complete`);
  });
}

/** A database that never touches a file: a new one, or a copy of a serialized one. */
export function openInMemory(image?: Buffer): Database.Database {
  const db = new Database(image ?? Buffer.alloc(0));
  // Otherwise large sorts and statement journals spill into temporary files.
  db.pragma("temp_store = MEMORY");
  db.pragma("journal_mode = MEMORY");
  db.pragma(`cache_size = -${memoryCacheKib}`);
  if (image === undefined) createTables(db);
  return db;
}

function createTables(db: Database.Database): void {
  db.exec(schema);
  db.exec(`INSERT INTO grams(grams, rank) VALUES('hashsize', ${gramBytesCollected})`);
  setMeta(db, "format", formatVersion);
}

function openChecked(
  file: string,
  open: () => Database.Database,
  isUnusable: (error: unknown) => boolean,
  prepare: (db: Database.Database) => void,
): Database.Database {
  let db: Database.Database | undefined;
  try {
    const opened = open();
    db = opened;
    watchLocks(opened, () => prepare(opened));
    return opened;
  } catch (error) {
    db?.close();
    if (!isUnusable(error)) throw error;
    throw new UnusableIndexError(`${file}: ${String(error)}`, { cause: error });
  }
}

function check(db: Database.Database, identity: string): void {
  const format = metaOf(db, "format");
  if (format !== formatVersion) throw new UnusableIndexError(`${db.name} has format ${format}`);
  if (metaOf(db, "place") !== identity)
    throw new UnusableIndexError(`${db.name} is of another store`);
}

/**
 * With WAL, readers never wait for the writer. But WAL needs a memory-mapped file, which can kill
 * the process when a copy-on-write file system is full. There the index uses a rollback journal,
 * and queries bypass it while it is being written.
 */
function useJournal(db: Database.Database, mode: "wal" | "truncate"): void {
  const used = db.pragma(`journal_mode = ${mode}`, { simple: true });
  if (used !== mode) throw new UnusableIndexError(`${db.name} has the journal mode ${used}`);
}

/**
 * Prepares a statement that SQLite compiles only once. It compiles a statement again at each call
 * if a plain parameter might change the plan, as in a join or a limit; `+?` hides the value.
 */
export function prepareOnce<Row>(
  db: Database.Database,
  sql: string,
): Database.Statement<unknown[], Row> {
  return db.prepare(sql.replaceAll("?", "+?"));
}

export function metaOf(db: Database.Database, key: MetaKey): unknown {
  const row = db.prepare("SELECT value FROM meta WHERE key = ?").get(key);
  return (row as { value?: unknown } | undefined)?.value;
}

export function setMeta(db: Database.Database, key: MetaKey, value: string | number): void {
  db.prepare("INSERT OR REPLACE INTO meta(key, value) VALUES(?, ?)").run(key, value);
}
