/** PostgreSQL as the deciding database. */
import { randomUUID } from "node:crypto";
import { failure, LockdConfigError } from "../../../../api/errors.ts";
import type { Outcome } from "../../../../api/islands.ts";
import { databaseFailure, sqlState } from "../../platform/failures.ts";
import { byIndex, literal, synchronous, textArray } from "../../platform/statements.ts";
import type { WithOutbox } from "../outbox/outbox-table.ts";
import type { DatabaseAdapter, DecidingTransaction, LockWaits, OutcomeRow } from "../ports.ts";
import {
  type Connection,
  type Connections,
  connectionsOf,
  notCommittedError,
  openMark,
  responseMsMax,
} from "./connections.ts";
import {
  type ClientOf,
  isPool,
  type PostgresDriver,
  type PostgresPool,
  type PostgresSource,
} from "./driver.ts";
import { lockWaitsOf, naming } from "./lock-waits.ts";
import { PostgresOutbox } from "./outbox.ts";
import type { Row } from "./packed-rows.ts";
import {
  checkedColumns,
  constraintsTimeFactor,
  type Identity,
  isConflict,
  isTransient,
  openSchema,
} from "./schema.ts";

/** The limits are for tests, which shorten them. */
export interface PostgresOptions {
  /** How long lockd waits for one of its own statements. Default 15 000. */
  readonly timeoutMs?: number | undefined;
  /** After this silence the database ends a transaction that has outcome rows. Default 30 000. */
  readonly idleMs?: number | undefined;
  /** Called if a driver's `transaction` rejects although the transaction is committed. */
  readonly onLateFailure?: ((error: unknown) => void) | undefined;
  /** Where the program's statements look for a table first. */
  readonly schema?: string | undefined;
}

const rowsPerPage = 1000;

/** Creates the schema `lockd` if it is missing. */
export function postgresAdapter<Pool extends PostgresPool>(
  pool: Pool,
  options?: PostgresOptions,
): Promise<DatabaseAdapter<ClientOf<Pool>> & WithOutbox>;
export function postgresAdapter<Handle>(
  driver: PostgresDriver<Handle>,
  options?: PostgresOptions,
): Promise<DatabaseAdapter<Handle> & WithOutbox>;
export function postgresAdapter(
  source: PostgresSource,
  options?: PostgresOptions,
): Promise<DatabaseAdapter<unknown> & WithOutbox>;
export async function postgresAdapter(
  source: PostgresSource,
  { timeoutMs = responseMsMax, idleMs = 30_000, onLateFailure, schema }: PostgresOptions = {},
): Promise<DatabaseAdapter<unknown> & WithOutbox> {
  const connections = connectionsOf(source, timeoutMs, onLateFailure);
  try {
    const identity = await openSchema(connections);
    const adapter = new PostgresAdapter(connections, identity, { timeoutMs, idleMs }, schema);
    if (!isPool(source)) await adapter.probe();
    const outbox = new PostgresOutbox(source, connections, identity);
    await outbox.open();
    return Object.assign(adapter, { outbox });
  } catch (error) {
    throw databaseFailure(error);
  }
}

class PostgresAdapter implements DatabaseAdapter<unknown> {
  readonly decider: string;
  readonly isTransient = isTransient;
  readonly isConflict = isConflict;
  readonly lockWaits: LockWaits;
  readonly #connections: Connections;
  readonly #identity: Identity;
  readonly #timeoutMs: number;
  /** Columns that set up a transaction which writes outcome rows. */
  readonly #settings: string;
  /** Set in each transaction, because a pooler may ignore the options of a login. */
  readonly #searchPath: readonly string[];

  constructor(
    connections: Connections,
    identity: Identity,
    limits: { timeoutMs: number; idleMs: number },
    schema = "public",
  ) {
    this.decider = identity.name;
    this.lockWaits = lockWaitsOf(connections, identity);
    this.#connections = connections;
    this.#identity = identity;
    this.#timeoutMs = limits.timeoutMs;
    const idle = `set_config('idle_in_transaction_session_timeout', '${limits.idleMs}', true)`;
    this.#settings = `${synchronous}, ${idle} AS idle`;
    // Behind such a pooler the session has its role's path, on which programs may rely.
    const path = [...new Set([schema, ...identity.schemas, "public"])].map(literal).join(", ");
    this.#searchPath = schema === "public" ? [] : [`SET LOCAL search_path = ${path}`];
  }

  async begin(txnId?: string, ttlMs?: number): Promise<DecidingTransaction<unknown>> {
    const identity = this.#identity;
    const first = [...this.#searchPath, ...naming(identity, txnId)];
    const connection = await this.#connections
      .begin(first, identity.keepAlive(ttlMs))
      .catch(identity.fail);
    let written: string | undefined;
    let inserted: Row = {};
    return {
      db: connection.db,
      prepare: async (txnIds) => {
        const columns = `${identity.fingerprint} AS fingerprint,
          pg_current_xact_id()::text AS xact`;
        const insert = `INSERT INTO lockd.outcomes SELECT unnest(${textArray(txnIds)}), 'commit'
          FROM ${identity.here} AND ${openMark} = 'yes'
          RETURNING ${checkedColumns(this.#settings, columns)}`;
        const run = async (statements: readonly string[]): Promise<Row[]> => {
          const limitMs = this.#timeoutMs * constraintsTimeFactor;
          const results = await connection.run(statements, limitMs).catch(async (error) => {
            if (sqlState(error) === "25006") await refuseReadOnly(connection, this.#timeoutMs);
            return identity.failAtEnd(error);
          });
          return results.at(-1) ?? [];
        };
        const rows = await run([...identity.afterProgram, insert]);
        // If nothing was inserted, a second statement finds out why.
        identity.verify(rows.length > 0 ? rows : await run([identity.select()]), true);
        [written] = txnIds;
        inserted = rows[0] ?? {};
      },
      fingerprint: () => inserted.fingerprint ?? undefined,
      commit: async () => {
        if (connection.commitAndConfirm && inserted.xact) {
          return await connection.commitAndConfirm(inserted.xact).catch(identity.failAtEnd);
        }
        const isConfirmed = await connection.commit().catch(identity.failAtEnd);
        if (isConfirmed || written === undefined || (await this.#isCommitted(written))) return;
        throw notCommittedError();
      },
      rollback: () => connection.rollback(),
      abandon: connection.abandon,
    };
  }

  /** The primary key makes the insert wait for an open transaction that has written the row. */
  async outcome(txnId: string, fingerprint?: string): Promise<Outcome> {
    const insert = `INSERT INTO lockd.outcomes
      SELECT ${literal(txnId)}, 'rollback' FROM ${this.#identity.hereWith(fingerprint)}
      ON CONFLICT (txn_id) DO UPDATE SET state = outcomes.state RETURNING state`;
    const [row] = await this.#run(insert, fingerprint);
    return outcomeOf(row);
  }

  async rows(after = "", fingerprint?: string): Promise<readonly OutcomeRow[]> {
    const select = `SELECT txn_id AS id, state FROM lockd.outcomes
      WHERE txn_id COLLATE "C" > ${literal(after)}
      ORDER BY txn_id COLLATE "C" LIMIT ${rowsPerPage}`;
    const rows = await this.#run(select, fingerprint);
    return rows.map((row) => ({ txnId: row.id ?? "", state: outcomeOf(row) }));
  }

  async fingerprint(): Promise<string> {
    const identity = this.#identity;
    const [rows] = await this.#connections.alone([identity.select()]).catch(identity.fail);
    identity.verify(rows);
    return rows?.[0]?.fingerprint ?? "";
  }

  async forget(txnIds: readonly string[]): Promise<void> {
    if (txnIds.length === 0) return;
    await this.#run(`DELETE FROM lockd.outcomes
      USING ${this.#identity.here} AND txn_id = ANY (${textArray(txnIds)})`);
  }

  /** Shows that `query` runs inside the transaction, and that `transaction` rolls back. */
  async probe(): Promise<void> {
    const txnId = `probe-${randomUUID()}`;
    const transaction = await this.begin();
    const isInside = await transaction
      .prepare([txnId])
      .then(
        () => true,
        (error) => (error instanceof LockdConfigError ? false : Promise.reject(error)),
      )
      .finally(transaction.rollback);
    if (isInside && !(await this.#isCommitted(txnId))) return;
    await this.forget([txnId]);
    const message = isInside
      ? "the driver's transaction(work) must roll back when work throws"
      : "the driver's query(t, text) must run the statement on t, the transaction it is given";
    throw new LockdConfigError("invalid_option", message);
  }

  async #isCommitted(txnId: string): Promise<boolean> {
    const select = `SELECT state FROM lockd.outcomes WHERE txn_id = ${literal(txnId)}`;
    const [, [row] = []] = await this.#connections
      .alone([`SELECT ${byIndex}`, select])
      .catch(this.#identity.fail);
    return row?.state === "commit";
  }

  /** Runs a statement in a transaction of its own, and rejects on any other database. */
  async #run(statement: string, fingerprint?: string): Promise<Row[]> {
    const identity = this.#identity;
    const wait = "set_config('lock_timeout', '1s', true) AS wait";
    const check = identity.select(this.#settings, wait, byIndex);
    const [found, rows = []] = await this.#connections
      .alone([check, statement])
      .catch(identity.fail);
    identity.verifyFingerprint(found, fingerprint);
    return rows;
  }
}

/** After a write was refused: throws if the cause is neither a standby nor a setting. */
async function refuseReadOnly(connection: Connection, limitMs: number): Promise<void> {
  const select = `SELECT (pg_is_in_recovery()
    OR current_setting('default_transaction_read_only')::bool)::text AS frozen`;
  // The chain keeps a transaction open, as drivers and poolers expect.
  const results = await connection.run(["ROLLBACK AND CHAIN", select], limitMs).catch(() => []);
  if (results[1]?.[0]?.frozen !== "false") return;
  const message =
    "the program has made the transaction read-only, so lockd cannot write its outcome row; " +
    "leave out READ ONLY, or run the queries outside the transaction";
  throw new LockdConfigError("invalid_option", message);
}

function outcomeOf(row: Row | undefined): Outcome {
  if (row?.state === "commit" || row?.state === "rollback") return row.state;
  throw failure("database_unusable", "lockd.outcomes has a row that lockd did not write");
}
