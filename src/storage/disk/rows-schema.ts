/**
 * The tables of a disk store's database. `objects` is a rowid table with an index on the name,
 * since SQLite then keeps up to 4 KiB of a row in one page. In a WITHOUT ROWID table a row above
 * 1,002 bytes spills to an overflow page, which every comparison during a lookup reads again.
 */
import assert from "node:assert";
import Database from "better-sqlite3";
import { failure } from "../../api/errors.ts";
import { byBytes } from "../../platform/bytes/buffers.ts";
import { changesPrefix, lockOutName } from "../../ports/store.ts";

/**
 * The table of objects in each database format; a database with another format is refused. An
 * encrypted store has a format of its own, so that a lockd without encryption does not open it. Its
 * table has another name, so that a process that had the database open before can no longer use it.
 */
const tables = { 1: "objects", 2: "encrypted_objects" } as const;

export type Format = keyof typeof tables;

/** Format 1 under another number, for a store with a mark; see {@link lockOutName}. */
const lockedOutFormat = 4;

const lockOut = (objects: string): string => `UPDATE meta SET value = ${lockedOutFormat}
  WHERE key = 'format' AND value = 1
  AND EXISTS (SELECT 1 FROM ${objects} WHERE name = '${lockOutName}')`;

/** The row of `meta` that holds the encryption metadata. */
export const encryptionMetaKey = "encryption";

/** The condition of the partial index below; a statement must repeat it to use the index. */
const isTracked = `name >= '${changesPrefix}' AND name < '${changesPrefix}' || char(1114111)`;

/** Page cache per connection, in KiB; the operating system caches the pages too. */
const cacheKib = 8 * 1024;

const metaTable = "CREATE TABLE IF NOT EXISTS meta(key TEXT PRIMARY KEY, value ANY) WITHOUT ROWID";

const tablesOf = (objects: string): string => `
  CREATE TABLE IF NOT EXISTS ${objects}(
    name TEXT PRIMARY KEY COLLATE BINARY, seq INTEGER NOT NULL, bytes BLOB NOT NULL
  );
  ${metaTable};
`;

/** `changes` indexes the latest sequence of each tracked name, at one more write per update. */
const schema = (objects: string): string => `${tablesOf(objects)}
  CREATE INDEX IF NOT EXISTS changes ON ${objects}(seq) WHERE ${isTracked};
`;

/**
 * Sets the pragmas, and creates the tables of a new database: those of an encrypted store if there
 * is metadata.
 */
export function prepareForWriting(
  db: Database.Database,
  path: string,
  encryptionMetadata?: string,
): void {
  db.pragma("journal_mode = WAL");
  // better-sqlite3 opens an existing WAL database with NORMAL, which may lose acknowledged writes;
  // so FULL is set and verified every time.
  db.pragma("synchronous = FULL");
  db.pragma(`cache_size = -${cacheKib}`);
  assert.equal(db.pragma("journal_mode", { simple: true }), "wal", `${path} is not in WAL mode`);
  assert.equal(db.pragma("synchronous", { simple: true }), 2, `${path} is not synchronous`);
  if (has(db, "changes")) return;
  db.exec("BEGIN IMMEDIATE");
  // If two processes create a store at once, the first decides whether it is encrypted.
  const isNew = !has(db, "meta");
  const format = isNew ? (encryptionMetadata === undefined ? 1 : 2) : checkVersion(db, path);
  db.exec(schema(tables[format]));
  if (isNew) db.prepare(setMeta).run("format", format);
  if (isNew && encryptionMetadata !== undefined)
    db.prepare(setMeta).run(encryptionMetaKey, encryptionMetadata);
  // A restore may have filled the database.
  db.exec(lockOut(tables[format]));
  db.exec("COMMIT");
}

/**
 * Begins the one transaction that fills an empty database. The index `changes` is left to
 * `prepareForWriting`: sorting once is faster.
 * @returns makes the statement that inserts `count` rows
 */
export function prepareForFilling(db: Database.Database): (count: number) => Database.Statement {
  // New pages are never journaled.
  db.pragma("journal_mode = MEMORY");
  db.pragma("synchronous = OFF");
  db.exec(`BEGIN; ${tablesOf(tables[1])}`);
  db.prepare(setMeta).run("format", 1);
  return (count) => db.prepare(insertText(tables[1], count));
}

/** OR FAIL spares the statement a journal of its own; a failure undoes the whole transaction. */
function insertText(objects: string, count: number): string {
  const rows = Array(count).fill("(?, ?, ?)").join();
  return `INSERT OR FAIL INTO ${objects}(name, seq, bytes) VALUES ${rows}`;
}

function has(db: Database.Database, name: string): boolean {
  return db.prepare("SELECT 1 FROM sqlite_master WHERE name = ?").get(name) !== undefined;
}

/** @throws store_version_unknown */
export function checkVersion(db: Database.Database, path: string): Format {
  const row = db.prepare("SELECT value FROM meta WHERE key = 'format'").get();
  const found = Number((row as { value?: unknown } | undefined)?.value);
  if (found === 1 || found === 2) return found;
  if (found === lockedOutFormat) return 1;
  throw failure(
    "store_version_unknown",
    `${path} has format ${found}; this lockd knows formats 1, 2 and ${lockedOutFormat}`,
  );
}

/** For use inside a write transaction. Statements have to be prepared again afterwards. */
export function changeToEncrypted(db: Database.Database): void {
  db.exec(`ALTER TABLE ${tables[1]} RENAME TO ${tables[2]}`);
  db.prepare(setMeta).run("format", 2);
}

/** The format of a database whose store has become a shared log; no lockd opens it. */
const retiredFormat = 3;

/** The row of `meta` that names the log into which the database is being copied. */
export const successorKey = "successor";

/** For use inside a write transaction. Renaming the table stops all processes that have it open. */
export function changeToRetired(db: Database.Database, format: Format): void {
  db.exec(`ALTER TABLE ${tables[format]} RENAME TO retired_objects`);
  db.prepare(setMeta).run("format", retiredFormat);
}

/** Undefined unless the database is retired. */
export function successorIn(db: Database.Database): string | undefined {
  const meta = db.prepare("SELECT value FROM meta WHERE key = ?").pluck();
  const isRetired = Number(meta.get("format")) === retiredFormat;
  return isRetired ? (meta.get(successorKey) as string | undefined) : undefined;
}

/** The bytes of a database that holds nothing but the retired format. */
export function retiredDatabase(): Buffer {
  const db = new Database(":memory:");
  try {
    db.exec(metaTable);
    db.prepare(setMeta).run("format", retiredFormat);
    return db.serialize();
  } finally {
    db.close();
  }
}

const setMeta =
  "INSERT INTO meta(key, value) VALUES(?, ?) " +
  "ON CONFLICT(key) DO UPDATE SET value = excluded.value";

/**
 * Sorts above every name with the prefix, even one that continues with the last Unicode character.
 */
const prefixEnd = "@prefix || x'ff'";

/**
 * Always true. With one bound on `seq` and two on `name`, SQLite prefers the index of names, and
 * reads and sorts all keys for each page. INDEXED BY would fail where `changes` is not made yet.
 */
const isBoundedSeq = `seq <= ${Number.MAX_SAFE_INTEGER}`;

const statementTexts = (objects: string) => ({
  begin: "BEGIN IMMEDIATE",
  beginRead: "BEGIN",
  commit: "COMMIT",
  rollback: "ROLLBACK",
  dataVersion: "PRAGMA data_version",
  get: `SELECT bytes, seq FROM ${objects} WHERE name = ?`,
  getMany: `SELECT wanted.key AS at, bytes, seq FROM json_each(?) AS wanted
    CROSS JOIN ${objects} ON ${objects}.name = wanted.value`,
  seq: `SELECT seq FROM ${objects} WHERE name = ?`,
  anyBetween: `SELECT 1 FROM ${objects} WHERE name BETWEEN ? AND ? LIMIT 1`,
  list: `SELECT name FROM ${objects} WHERE name >= @from AND name > @after
    AND name < ${prefixEnd} ORDER BY name LIMIT @limit`,
  scan: `SELECT name, seq, bytes FROM ${objects} WHERE name >= @from AND name > @after
    AND name < ${prefixEnd} ORDER BY name LIMIT @limit`,
  changes: `SELECT name, seq, bytes FROM ${objects}
    WHERE seq > ? AND ${isBoundedSeq} AND ${isTracked} ORDER BY seq LIMIT ?`,
  trackedAt: `SELECT 1 FROM ${objects} WHERE seq > 0 AND ${isTracked} LIMIT 1 OFFSET ?`,
  meta: "SELECT value FROM meta WHERE key = ?",
  setMeta,
  lockOut: lockOut(objects),
  metaBetween: "SELECT key, value FROM meta WHERE key >= ? AND key < ? ORDER BY key",
  deleteMetaBetween: "DELETE FROM meta WHERE key >= ? AND key < ?",
  deleteMeta: "DELETE FROM meta WHERE key = ?",
});

/** Parameters of a page query. One extra row shows whether more follow. */
export function pageParameters(prefix: string, after = "", limit: number) {
  return { from: byBytes(after, prefix) < 0 ? prefix : after, after, prefix, limit: limit + 1 };
}

export type Statements = Readonly<
  Record<keyof ReturnType<typeof statementTexts>, Database.Statement>
> & {
  /** Takes name, sequence and bytes of `count` rows. */
  putMany(count: number): Database.Statement;
  /** Takes `count` names. */
  deleteMany(count: number): Database.Statement;
  /** Takes `count` names, and returns the position and sequence of those that exist. */
  seqOfMany(count: number): Database.Statement;
};

export function prepareStatements(db: Database.Database, format: Format): Statements {
  const objects = tables[format];
  const all = Object.entries(statementTexts(objects));
  const prepared = all.map(([name, text]) => [name, db.prepare(text)]);
  const statements = Object.fromEntries(prepared) as Statements;
  // Rows as arrays cost less than objects.
  for (const name of ["getMany", "scan", "changes", "metaBetween"] as const) statements[name].raw();
  statements.seq.pluck();
  statements.dataVersion.pluck();
  const puts: Database.Statement[] = [];
  const deletes: Database.Statement[] = [];
  const seqs: Database.Statement[] = [];
  return {
    ...statements,
    putMany: (count) =>
      (puts[count] ??= db.prepare(`${insertText(objects, count)}
        ON CONFLICT(name) DO UPDATE SET seq = excluded.seq, bytes = excluded.bytes`)),
    deleteMany: (count) =>
      (deletes[count] ??= db.prepare(
        `DELETE FROM ${objects} WHERE name IN (${Array(count).fill("?").join()})`,
      )),
    seqOfMany: (count) =>
      (seqs[count] ??= db
        .prepare(`SELECT column1, seq
          FROM (VALUES ${Array.from({ length: count }, (_, at) => `(${at}, ?)`).join()})
          CROSS JOIN ${objects} ON name = column2`)
        .raw()),
  };
}
