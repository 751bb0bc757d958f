/** lockd's tables, and the checks that a database is usable and is still the same one. */
import { deciderName, takeOverAdvice } from "../../../../api/deciders.ts";
import { failure, LockdConfigError, type LockdError } from "../../../../api/errors.ts";
import {
  databaseFailure,
  diagnose,
  innermost,
  isConnectionLost,
  sqlState,
} from "../../platform/failures.ts";
import { connectionCheckSql, keepAliveSql, silenceMsOf } from "../../platform/keep-alive.ts";
import { duplicateStates, literal } from "../../platform/statements.ts";
import {
  type Connections,
  connectionErrors,
  endedByProgramError,
  openMark,
} from "./connections.ts";
import type { Row } from "./packed-rows.ts";

const createSchema = "CREATE SCHEMA IF NOT EXISTS lockd";
const createTables = [
  "CREATE TABLE IF NOT EXISTS lockd.identity (id text PRIMARY KEY)",
  "CREATE TABLE IF NOT EXISTS lockd.outcomes " +
    '(txn_id text COLLATE "C" PRIMARY KEY, state text NOT NULL)',
];
/** A database that 0.3.0 has set up lacks this table, and needs it only for `Database.enqueue`. */
export const createOutbox =
  "CREATE TABLE IF NOT EXISTS lockd.outbox (store text, " +
  "position bigint GENERATED ALWAYS AS IDENTITY, id text NOT NULL, fingerprint text NOT NULL, " +
  "namespace text NOT NULL, queue text NOT NULL, options text NOT NULL, payload bytea NOT NULL, " +
  "written timestamptz NOT NULL DEFAULT clock_timestamp(), claimed_by text, " +
  "claimed timestamptz, error text, PRIMARY KEY (store, position))";
const insertIdentity =
  "INSERT INTO lockd.identity SELECT gen_random_uuid() WHERE NOT EXISTS (TABLE lockd.identity)";

/** Lets one program at a time create the schema. The number is "lockd" in ASCII. */
export const creationLock = "SELECT pg_advisory_xact_lock(x'6c6f636b64'::bigint)::text AS locked";

const creationsMax = 3;

const ourTables = `FROM pg_class WHERE relnamespace = to_regnamespace('lockd')
  AND relname IN ('identity', 'outcomes')`;

/** Needs no right, and works without the schema. */
const survey = `SELECT current_database()::text AS name, quote_ident(current_user) AS role,
  current_setting('server_version') AS version, current_setting('fsync') AS fsync,
  current_setting('transaction_read_only') AS frozen, pg_is_in_recovery()::text AS standby,
  current_setting('max_prepared_transactions') AS slots, to_regnamespace('lockd')::text AS schema,
  current_setting('application_name') AS application, current_user::text AS username,
  (current_setting('client_connection_check_interval', true) = '0')::text AS unwatched,
  (current_setting('tcp_keepalives_idle')::bigint + current_setting('tcp_keepalives_count')::bigint
    * current_setting('tcp_keepalives_interval')::bigint)::text AS silence,
  array_to_json(current_schemas(false))::text AS schemas,
  coalesce(has_schema_privilege(to_regnamespace('lockd')::oid, 'CREATE'),
    has_database_privilege(current_database(), 'CREATE'))::text AS creates,
  (SELECT count(*) ${ourTables})::text AS tables,
  (SELECT bool_and(has_schema_privilege(relnamespace, 'USAGE')
    AND has_table_privilege(oid, 'SELECT') AND (relname = 'identity'
      OR has_table_privilege(oid, 'INSERT') AND has_table_privilege(oid, 'UPDATE')
      AND has_table_privilege(oid, 'DELETE'))) ${ourTables})::text AS rights`;

export async function surveyOf(connections: Connections): Promise<Row> {
  const [[found] = []] = await connections.alone([survey]);
  if (found?.version === undefined) {
    const message = "the driver's query(t, text) must return each row as an object";
    throw new LockdConfigError("invalid_option", message);
  }
  const isUnwatched = found.unwatched === "true" && (await canCheckConnections(connections));
  return { ...found, unwatched: `${isUnwatched}`, cluster: await clusterSql(connections) };
}

/** Some systems refuse the setting. `version()` names the system, but a role may not call it. */
async function canCheckConnections(connections: Connections): Promise<boolean> {
  try {
    await connections.alone([connectionCheckSql]);
    return true;
  } catch (error) {
    if (/^(0A|22|42)/.test(sqlState(error) ?? "")) return false;
    throw error;
  }
}

/** An expression for the cluster's number. A hosted service may forbid the function, or lack it. */
async function clusterSql(connections: Connections): Promise<string> {
  const number = "(pg_control_system()).system_identifier";
  try {
    await connections.alone([`SELECT ${number}::text AS number`]);
    return number;
  } catch (error) {
    if (/^(0A|42)/.test(sqlState(error) ?? "")) return "0";
    throw error;
  }
}

const usePrimary = "connect to the primary";

/** Why this server cannot take part at all, and the fix. */
export function refusalOf({ version, standby, frozen }: Row): [string, string] | undefined {
  if (Number.parseInt(version ?? "", 10) < 13) {
    return [`PostgreSQL ${version} is too old`, "upgrade it to version 13 or newer"];
  }
  if (standby === "true") return ["PostgreSQL is a read-only standby", usePrimary];
  if (frozen !== "on") return undefined;
  const fix = "turn default_transaction_read_only off, and the read-only mode of the driver";
  return ["PostgreSQL is read-only for this role", fix];
}

/** What an administrator runs for a role that may not create the schema. */
export function setupSql({ role }: Row): string {
  const grants = [
    "USAGE ON SCHEMA lockd",
    "SELECT ON lockd.identity",
    "SELECT, INSERT, UPDATE, DELETE ON lockd.outcomes, lockd.outbox",
  ].map((right) => `GRANT ${right} TO ${role}`);
  return `${[createSchema, ...createTables, createOutbox, insertIdentity, ...grants].join("; ")};`;
}

/** Creates what is missing, and returns the database's identity. */
export async function openSchema(connections: Connections, needsSlots = false): Promise<Identity> {
  for (let creations = 0; ; creations += 1) {
    const found = await surveyOf(connections);
    const refusal = refusalOf(found);
    if (refusal !== undefined) throw failure("database_unusable", refusal.join("; "));
    if (needsSlots && found.slots === "0") {
      const detail =
        `PostgreSQL "${found.name}" has max_prepared_transactions = 0; a further database needs ` +
        "ALTER SYSTEM SET max_prepared_transactions = 100, and then a restart of its server";
      throw failure("database_unusable", detail);
    }
    const hasTables = found.tables === "2";
    if (hasTables && found.rights !== "true") throw lacksRights(found);
    // `IF NOT EXISTS` needs the right to create even where nothing is missing.
    const missing = [...(found.schema ? [] : [createSchema]), ...(hasTables ? [] : createTables)];
    const id = hasTables ? await idOf(connections) : undefined;
    if (id) return new Identity(found, id);
    if (creations === creationsMax) throw lacksRights(found);
    await connections.alone([creationLock, ...missing, insertIdentity]).catch((error) => {
      if (sqlState(error) === "42501") throw lacksRights(found);
      if (!duplicateStates.includes(sqlState(error) ?? "")) throw error;
    });
  }
}

export async function idOf(connections: Connections): Promise<string | undefined> {
  const [[row] = []] = await connections.alone(["SELECT min(id) AS id FROM lockd.identity"]);
  return row?.id ?? undefined;
}

function lacksRights(found: Row): LockdError {
  const problem = `the role ${found.role} cannot create or use the schema lockd`;
  const fix = `have an administrator run this in the database "${found.name}": ${setupSql(found)}`;
  return failure("database_unusable", `${problem}; ${fix}`);
}

/** Deferred constraints are the program's own work, and get this many times the usual limit. */
export const constraintsTimeFactor = 20;

/** The columns that `Identity.verify` checks, and any further ones. */
export function checkedColumns(...more: string[]): string {
  return ["pg_is_in_recovery()::text AS standby", `${openMark} AS open`, ...more].join(", ");
}

export class Identity {
  /** The decider. It contains the database's name, so a copy under another name is another one. */
  readonly name: string;
  /** Has one row in this database, and none in any other. */
  readonly here: string;
  /**
   * These follow the program's last statement. They check its deferred constraints while a failure
   * is still a plain rollback, and undo its `SET ROLE`: that role may lack lockd's rights, and
   * would own a prepared transaction that nobody else can finish.
   */
  readonly afterProgram: readonly string[];
  /**
   * An expression for the database's fingerprint: the numbers of its cluster, of itself and of
   * lockd's table. A standby has the same ones, while restoring a dump gives new ones. It is read
   * in each transaction, so a program keeps working when its database is moved or upgraded.
   */
  readonly fingerprint: string;
  /** The `application_name` of the program's sessions. */
  readonly application: string;
  /** The existing schemas in the `search_path` of the program's sessions. */
  readonly schemas: readonly string[];
  /** True if the server can check a connection during a statement, but is not set to. */
  readonly #isUnwatched: boolean;
  /** After how long the server's own probes end a silent connection; 0 if it does not say. */
  readonly #ownSilenceMs: number;

  constructor(found: Row, id: string) {
    const { name: database, username, cluster, application, unwatched } = found;
    this.#ownSilenceMs = Number(found.silence) * 1000;
    this.schemas = JSON.parse(found.schemas ?? "[]");
    this.#isUnwatched = unwatched === "true";
    this.application = application ?? "";
    this.fingerprint = `(SELECT concat_ws('/', ${cluster}, oid, 'lockd.identity'::regclass::oid)
      FROM pg_database WHERE datname = current_database())`;
    this.afterProgram = [
      "SET CONSTRAINTS ALL IMMEDIATE",
      `SET LOCAL ROLE ${literal(username ?? "")}`,
    ];
    this.name = `postgres:${encodeURIComponent(database ?? "").slice(0, 64)}:${id}`;
    const isSame = `id = ${literal(id)} AND current_database()::text = ${literal(database ?? "")}`;
    this.here = `lockd.identity WHERE ${isSame}`;
  }

  /** The statements by which the server ends the transaction of a machine that has vanished. */
  keepAlive(ttlMs = 0): string[] {
    const silenceMs = silenceMsOf(ttlMs);
    const isStricter = this.#ownSilenceMs > 0 && this.#ownSilenceMs <= silenceMs;
    const probes = isStricter ? [] : keepAliveSql(silenceMs);
    return [...probes, ...(this.#isUnwatched ? [connectionCheckSql] : [])];
  }

  /** As `here`, but with no row in a database that has another fingerprint. */
  hereWith(fingerprint: string | undefined): string {
    if (fingerprint === undefined) return this.here;
    return `${this.here} AND ${this.fingerprint} = ${literal(fingerprint)}`;
  }

  /** A statement whose rows `verify` and `verifyFingerprint` check. */
  select(...columns: string[]): string {
    const all = checkedColumns(`${this.fingerprint} AS fingerprint`, ...columns);
    return `SELECT ${all} FROM ${this.here}`;
  }

  /** As `verify`. It also refuses a copy of the database with this fingerprint. */
  verifyFingerprint(rows: readonly Row[] = [], fingerprint: string | undefined): void {
    this.verify(rows);
    const found = rows[0]?.fingerprint;
    if (fingerprint === undefined || found === fingerprint) return;
    const detail =
      `the connection leads to another copy of ${deciderName(this.name)} (fingerprint ${found}, ` +
      `not ${fingerprint}); connect to the original, or, ${takeOverAdvice}`;
    throw failure("database_mismatch", detail);
  }

  verify([row]: readonly Row[] = [], mustBeOpen = false): void {
    if (row === undefined) throw this.#mismatch();
    if (row.standby !== "false") {
      throw failure("database_unusable", `PostgreSQL is a read-only standby; ${usePrimary}`);
    }
    if (mustBeOpen && row.open !== "yes") throw endedByProgramError();
  }

  /** Throws what a failure of lockd's own statements means. */
  readonly fail = (error: unknown): never => {
    throw lacksTable(error) ? this.#mismatch(error) : databaseFailure(error);
  };

  /** Like `fail` for the end of a transaction, where the program's own errors may surface. */
  readonly failAtEnd = (error: unknown): never => {
    // A deferred trigger may raise XX000, and some drivers drop what tells that from a pooler's.
    const isInternal = sqlState(error) === "XX000";
    const isOfSql = isInternal || (diagnose(error).kind === "other" && !lacksTable(error));
    if (isOfSql || isConflict(error) || innermost(error).where !== undefined) throw error;
    return this.fail(error);
  };

  #mismatch(cause?: unknown): LockdError {
    const detail =
      `the connection no longer leads to ${this.name}, or its schema lockd was dropped or ` +
      "emptied; point it at that database again, or restart the program";
    return failure("database_mismatch", detail, { cause });
  }
}

function lacksTable(error: unknown): boolean {
  return sqlState(error) === "42P01" || sqlState(error) === "3F000";
}

/** A serialization failure or a deadlock. */
export function isConflict(error: unknown): boolean {
  return sqlState(error) === "40001" || sqlState(error) === "40P01";
}

/** A write is refused as read-only while a failover is under way. */
export function isTransient(error: unknown): boolean {
  const isLost = isConnectionLost(error) || connectionErrors.has(innermost(error));
  return isLost || isConflict(error) || sqlState(error) === "25006";
}
