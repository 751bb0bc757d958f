/**
 * The tables of a disk store's database. `objects` is a rowid table with an index on the name,
 * since SQLite then keeps up to 4 KiB of a row in one page. In a WITHOUT ROWID table a row above
 * 1,002 bytes spills to an overflow page, which every comparison during a lookup reads again.
 */
import assert from "node:assert";
import type Database from "better-sqlite3";
import { failure } from "../../api/errors.ts";
import { changesPrefix } from "../../engine/ports/store.ts";

/** The database format; a database with another one is refused. */
const formatVersion = 1;

const schema = `
  CREATE TABLE IF NOT EXISTS objects(
    name TEXT PRIMARY KEY COLLATE BINARY, seq INTEGER NOT NULL, bytes BLOB NOT NULL
  );
  CREATE TABLE IF NOT EXISTS meta(key TEXT PRIMARY KEY, value ANY) WITHOUT ROWID;
`;

/** The condition of the partial index below; a statement must repeat it to use the index. */
const isTracked = `name >= '${changesPrefix}' AND name < '${changesPrefix}' || char(1114111)`;

/** Page cache per connection, in KiB; the operating system caches the pages too. */
const cacheKib = 8 * 1024;

/** Indexes the latest sequence of each tracked name, at one more index write per update. */
const changesIndex = `CREATE INDEX IF NOT EXISTS changes ON objects(seq) WHERE ${isTracked}`;

export function prepareForWriting(db: Database.Database, path: string): void {
  db.pragma("journal_mode = WAL");
  // better-sqlite3 opens an existing WAL database with NORMAL, which may lose acknowledged writes;
  // so FULL is set and verified every time.
  db.pragma("synchronous = FULL");
  db.pragma(`cache_size = -${cacheKib}`);
  assert.equal(db.pragma("journal_mode", { simple: true }), "wal", `${path} is not in WAL mode`);
  assert.equal(db.pragma("synchronous", { simple: true }), 2, `${path} is not synchronous`);
  const known = db.prepare("SELECT 1 FROM sqlite_master WHERE name = 'changes'").get();
  if (known !== undefined) return;
  db.exec("BEGIN IMMEDIATE");
  db.exec(schema);
  db.exec(changesIndex);
  db.prepare("INSERT OR IGNORE INTO meta(key, value) VALUES('format', ?)").run(formatVersion);
  db.exec("COMMIT");
}

export function checkVersion(db: Database.Database, path: string): void {
  const row = db.prepare("SELECT value FROM meta WHERE key = 'format'").get();
  const found = Number((row as { value?: unknown } | undefined)?.value);
  if (found === formatVersion) return;
  throw failure(
    "store_version_unknown",
    `${path} has format ${found}; this lockd knows format ${formatVersion}`,
  );
}

const texts = {
  begin: "BEGIN IMMEDIATE",
  view: "BEGIN",
  commit: "COMMIT",
  rollback: "ROLLBACK",
  get: "SELECT bytes, seq FROM objects WHERE name = ?",
  getMany:
    "SELECT wanted.key AS at, bytes, seq FROM json_each(?) AS wanted " +
    "CROSS JOIN objects ON objects.name = wanted.value",
  seq: "SELECT seq FROM objects WHERE name = ?",
  put:
    "INSERT INTO objects(name, seq, bytes) VALUES(?, ?, ?) " +
    "ON CONFLICT(name) DO UPDATE SET seq = excluded.seq, bytes = excluded.bytes",
  delete: "DELETE FROM objects WHERE name = ?",
  list:
    "SELECT name FROM objects WHERE name >= @from AND name > @after " +
    "AND name < @prefix || char(1114111) ORDER BY name LIMIT @limit",
  scan:
    "SELECT name, seq, bytes FROM objects WHERE name >= @from AND name > @after " +
    "AND name < @prefix || char(1114111) ORDER BY name LIMIT @limit",
  changes: `SELECT name, seq, bytes FROM objects
    WHERE seq > ? AND ${isTracked} ORDER BY seq LIMIT ?`,
  meta: "SELECT value FROM meta WHERE key = ?",
  setMeta:
    "INSERT INTO meta(key, value) VALUES(?, ?) " +
    "ON CONFLICT(key) DO UPDATE SET value = excluded.value",
  deleteMeta: "DELETE FROM meta WHERE key = ?",
};

export type Statements = Readonly<Record<keyof typeof texts, Database.Statement>>;

export function prepareStatements(db: Database.Database): Statements {
  const prepared = Object.entries(texts).map(([name, text]) => [name, db.prepare(text)]);
  const statements = Object.fromEntries(prepared) as Statements;
  statements.seq.pluck();
  return statements;
}
