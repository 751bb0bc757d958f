/**
 * The SQL of a store in PostgreSQL. An object is one row of the table `store`, or several if it is
 * large; `start` is the offset of a row's bytes in the object.
 *
 * No statement relies on the session, because a pooler may run each one in another.
 */
import { literal, synchronous } from "../../../sql/entry.ts";
import type { Condition } from "./blobs.ts";

/** The first columns of every response. */
export interface ServerRow {
  /** Taken before the statement's snapshot, so what it finds absent was still absent then. */
  readonly at: number;
  readonly standby: boolean;
  readonly fsync: boolean;
}

export const unixMs = (time: string): string => `floor(date_part('epoch', ${time}) * 1000)`;

export const writtenColumn = `${unixMs("written")} AS written`;

/**
 * Selects a `ServerRow`, and changes settings for the rest of the transaction. The limits end a
 * statement that lockd has given up, and a transaction whose process has stalled or vanished.
 * Either would otherwise keep a connection or a name from all others. A warning is the only sign
 * that a commit has stopped waiting for its standby, so warnings must reach lockd.
 */
export const serverSql = `SELECT ${unixMs("statement_timestamp()")} AS at,
  pg_is_in_recovery() AS standby, current_setting('fsync') = 'on' AS fsync,
  ${synchronous}, set_config('client_min_messages', 'warning', true),
  set_config('lock_timeout', '3s', true),
  set_config('idle_in_transaction_session_timeout', '15s', true),
  set_config('tcp_keepalives_idle', '10', true), set_config('tcp_keepalives_interval', '2', true)`;

export interface InsertRow extends ServerRow {
  /** When the row was inserted; null if it was not. */
  readonly made: number | null;
  readonly holds: boolean;
}

/** With the columns named, a table without its key is an error, instead of taking any row. */
const unlessTaken = "ON CONFLICT (name, start) DO NOTHING";

/** Expressions for a row's name, start, size and body. */
export type RowValues = readonly [string, string, string, string];

/** For a message with several statements, which takes no parameters. */
export function valuesOf(name: string, body: Uint8Array): RowValues {
  const text = Buffer.from(body.buffer, body.byteOffset, body.length).toString("base64");
  return [literal(name), "0", String(body.length), `decode('${text}', 'base64')`];
}

/** Selects an `InsertRow`. */
export function insertSql(
  table: string,
  condition: string,
  needsFsync: boolean,
  [name, start, size, body]: RowValues = ["$1", "$2", "$3", "$4"],
): string {
  return `WITH server AS (${serverSql}, ${condition} AS holds), made AS (
    INSERT INTO ${table} (name, start, size, written, body)
    SELECT ${name}, ${start}, ${size}, clock_timestamp(), ${body} FROM server
    WHERE holds${needsFsync ? " AND fsync" : ""}
    ${unlessTaken} RETURNING ${unixMs("clock_timestamp()")})
  SELECT at, standby, fsync, holds, (SELECT * FROM made) AS made FROM server`;
}

export function conditionSql(table: string, prefix: string, condition: Condition = {}): string {
  const { same, present = [], absent } = condition;
  const named = (...names: string[]): string =>
    `FROM ${table} WHERE start = 0 AND name IN (${names.map((name) => literal(prefix + name))})`;
  const contains = (text: string): string =>
    `position(convert_to(${literal(text)}, 'UTF8') IN body) > 0`;
  const tests = [
    same && `EXISTS (SELECT ${named(same.name)} AND ${contains(same.contains)})`,
    present.length > 0 && `(SELECT count(*) ${named(...present)}) = ${present.length}`,
    absent && `NOT EXISTS (SELECT ${named(absent)})`,
  ];
  return tests.filter(Boolean).join(" AND ") || "true";
}

/**
 * Makes the commit wait until the synchronous standbys have all that is visible now. A commit waits
 * only if its transaction has written, so this inserts a row and deletes it. All use one name:
 * while a standby is away, one session then waits for it, and the others end at `lock_timeout`.
 */
export function awaitStandbysSql(table: string, prefix: string): string {
  const name = literal(`${prefix}confirm`);
  return `INSERT INTO ${table} (name, start, size, written, body) SELECT ${name}, 0, 0, now(), ''
    WHERE current_setting('synchronous_standby_names') <> '' ${unlessTaken};
  DELETE FROM ${table} WHERE name = ${name}`;
}

export function hasKeySql(table: string): string {
  return `EXISTS (SELECT FROM pg_index
    WHERE indrelid = to_regclass(${literal(table)}) AND indisunique AND indisvalid)`;
}

export function identifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

export function tableIn(schema: string): string {
  return `${identifier(schema)}.store`;
}

/**
 * Names sort by their bytes, whatever the database's collation. Bodies are not compressed, which
 * saves the server's CPU and lets it read a range without the rest.
 */
export function createTableSql(table: string): string {
  return (
    `CREATE TABLE ${table} (name text COLLATE "C", start bigint, size bigint NOT NULL, ` +
    "written timestamptz NOT NULL, body bytea NOT NULL, PRIMARY KEY (name, start)); " +
    `ALTER TABLE ${table} ALTER body SET STORAGE EXTERNAL;`
  );
}

export function createSchemaSql(schema: string): string {
  return `CREATE SCHEMA IF NOT EXISTS ${identifier(schema)};`;
}

export function grantSql(schema: string, role: string): string {
  return (
    `GRANT USAGE ON SCHEMA ${identifier(schema)} TO ${identifier(role)}; ` +
    `GRANT SELECT, INSERT, DELETE ON ${tableIn(schema)} TO ${identifier(role)};`
  );
}
