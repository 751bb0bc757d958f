/**
 * The SQL of a store in PostgreSQL. An object is one row of the table `store`, or several if it is
 * large; `start` is the offset of a row's bytes in the object.
 *
 * No statement relies on the session, because a pooler may run each one in another.
 */
import { synchronous } from "../../platform/postgres/statements.ts";

/** The first columns of every response. */
export interface ServerRow {
  /** Taken before the statement's snapshot, so what it finds absent was still absent then. */
  readonly at: number;
  readonly standby: boolean;
  readonly fsync: boolean;
}

const unixMs = (time: string): string => `floor(date_part('epoch', ${time}) * 1000)`;

export const writtenColumn = `${unixMs("written")} AS written`;

/**
 * Selects a `ServerRow`, and changes settings for the rest of the transaction. The limits end a
 * statement that lockd has given up, and a transaction whose process has stalled or vanished.
 * Either would otherwise keep a connection or a name from all others.
 */
export const serverSql = `SELECT ${unixMs("statement_timestamp()")} AS at,
  pg_is_in_recovery() AS standby, current_setting('fsync') = 'on' AS fsync,
  ${synchronous},
  set_config('lock_timeout', '3s', true),
  set_config('idle_in_transaction_session_timeout', '15s', true),
  set_config('tcp_keepalives_idle', '10', true), set_config('tcp_keepalives_interval', '2', true)`;

export interface InsertRow extends ServerRow {
  /** When the row was inserted; null if it was not. */
  readonly made: number | null;
}

/** Takes name, start, size and body, and selects an `InsertRow`. */
export function insertSql(table: string): string {
  return `WITH server AS (${serverSql}), made AS (
    INSERT INTO ${table} (name, start, size, written, body)
    SELECT $1, $2, $3, clock_timestamp(), $4 FROM server WHERE fsync
    ON CONFLICT DO NOTHING RETURNING ${unixMs("clock_timestamp()")})
  SELECT at, standby, fsync, (SELECT * FROM made) AS made FROM server`;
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
