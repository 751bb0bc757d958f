/** The outbox as the table `lockd.outbox`. */
import { failure, type LockdError } from "../../../../api/errors.ts";
import { sqlState } from "../../platform/failures.ts";
import {
  byIndex,
  duplicateStates,
  literal,
  synchronous,
  textArray,
} from "../../platform/statements.ts";
import {
  type Claim,
  type ClaimedRow,
  type ClaimOutcome,
  type ClaimRequest,
  claimMs,
  claimRowsMax,
  type OutboxGroup,
  type OutboxRow,
  type OutboxTable,
  outboxBytesMax,
} from "../outbox/outbox-table.ts";
import type { Connections } from "./connections.ts";
import { isPool, type PostgresSource } from "./driver.ts";
import { notInTransaction, type Query, queryIn } from "./handles.ts";
import { packedWith, type Row } from "./packed-rows.ts";
import { createOutbox, creationLock, type Identity } from "./schema.ts";

function msSince(time: string): string {
  return `greatest(0, floor(date_part('epoch', clock_timestamp() - ${time}) * 1000))::text`;
}

const ageMs = msSince("written");

const transactionName = "pg_current_xact_id()::text";

/** A forwarder that stalls in one of its transactions must not stop the others. */
const limits = `set_config('lock_timeout', '5s', true) AS wait,
  set_config('idle_in_transaction_session_timeout', '5s', true) AS idle`;

/** Forwarders change rows one at a time, and so cannot deadlock. The key is "outbox" in ASCII. */
const rowsLock = "pg_advisory_xact_lock(x'6f7574626f78'::bigint)::text AS locked";

/** Needs no right on the table, and works without it. */
const outboxSurvey = `quote_ident(current_user) AS role, coalesce(
  (SELECT CASE WHEN bool_and(has_table_privilege(oid, one)) THEN 'usable' ELSE 'forbidden' END
    FROM pg_class, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS one
    WHERE relnamespace = to_regnamespace('lockd') AND relname = 'outbox' GROUP BY oid),
  CASE WHEN has_schema_privilege(to_regnamespace('lockd')::oid, 'CREATE') THEN 'creatable' END)
  AS outbox`;

export class PostgresOutbox implements OutboxTable {
  readonly #source: PostgresSource;
  readonly #connections: Connections;
  readonly #identity: Identity;
  /** False until the table is known to exist, with this role's rights on it. */
  #isUsable = false;
  #idleSinceMs: number | undefined;

  constructor(source: PostgresSource, connections: Connections, identity: Identity) {
    this.#source = source;
    this.#connections = connections;
    this.#identity = identity;
  }

  /** Creates the table if it is missing and the role may do that. */
  async open(): Promise<void> {
    if ((await this.survey()) !== "creatable") return;
    await this.#connections.alone([creationLock, createOutbox]).catch((error: unknown) => {
      if (![...duplicateStates, "42501"].includes(sqlState(error) ?? "")) throw error;
    });
    await this.survey();
  }

  /** An error of the statement stays the driver's own, which the application knows how to retry. */
  async insert(db: unknown, row: OutboxRow): Promise<string> {
    const identity = this.#identity;
    const query = queryIn(db, this.#source);
    if (!this.#isUsable) await this.#requireTable(query);
    const texts = [row.id, row.store, row.namespace, row.queue, ascii(row.options)].map(literal);
    const payload = Buffer.from(row.payload).toString("base64");
    const insertIf = (condition: string): Promise<Row[]> =>
      query(`INSERT INTO lockd.outbox (id, store, namespace, queue, options, payload, fingerprint)
        SELECT ${texts.join()}, decode('${payload}', 'base64'), ${identity.fingerprint}
        FROM ${identity.here} AND ${condition} RETURNING ${transactionName} AS name`);
    // Before `BEGIN`, or after the end of its transaction, a statement would begin one of its own.
    const [inserted] = await insertIf("statement_timestamp() <> transaction_timestamp()").catch(
      (error: unknown) => {
        if (["42P01", "3F000", "42501"].includes(sqlState(error) ?? "")) identity.fail(error);
        throw error;
      },
    );
    if (inserted?.name) return inserted.name;
    // With a coarse clock the times may be equal all the same, so two statements must tell.
    const found = await query(identity.select(`${transactionName} AS name`));
    identity.verify(found);
    const [again] = await insertIf(`${transactionName} = ${literal(found[0]?.name ?? "")}`);
    if (again?.name) return again.name;
    throw notInTransaction();
  }

  /**
   * Its own commit is synchronous and follows those of the rows. So no message is sent for a row
   * that a crash or a failover to a synchronous standby could still take back.
   */
  async claim(request: ClaimRequest): Promise<Claim> {
    if (!(await this.#exists())) return { rows: [], hasMore: false, ended: [] };
    const [[found], rows = []] = await this.#run(
      [
        rowsLock,
        `(SELECT string_agg(name, ' ') FROM unnest(${textArray(request.transactions)}) AS name
          WHERE pg_visible_in_snapshot(name::xid8, pg_current_snapshot())) AS ended`,
      ],
      [claimSql(request, this.#identity.fingerprint)],
    );
    const claimed = rows.filter(({ id }) => id).map(claimedRow);
    await this.#noteUse(claimed.length + request.transactions.length > 0);
    const ended = found?.ended?.split(" ") ?? [];
    return { rows: claimed, hasMore: rows[0]?.more === "true", ended };
  }

  async finish(forwarder: string, { forwarded, refused, returned }: ClaimOutcome): Promise<void> {
    const errors = Map.groupBy(refused, ({ error }) => error);
    const statements = [...errors].map(
      ([error, rows]) => `UPDATE lockd.outbox SET error = ${literal(ascii(error))},
        claimed_by = NULL WHERE ${matching(rows)}`,
    );
    if (returned.length > 0) {
      statements.push(`UPDATE lockd.outbox SET claimed_by = NULL
        WHERE ${matching(returned)} AND claimed_by = ${literal(forwarder)}`);
    }
    if (forwarded.length > 0)
      statements.push(`DELETE FROM lockd.outbox WHERE ${matching(forwarded)}`);
    await this.#run([rowsLock], statements);
  }

  /** Renews the time of the last claim on each store's oldest row, unless that claim holds. */
  async attend(stores: readonly string[]): Promise<void> {
    if (!(await this.#exists())) return;
    const updates = stores.map(literal).map(
      (store) => `UPDATE lockd.outbox SET claimed_by = NULL, claimed = clock_timestamp()
        WHERE store = ${store} AND position = (SELECT position FROM lockd.outbox
          WHERE store = ${store} AND error IS NULL AND fingerprint = ${this.#identity.fingerprint}
          ORDER BY position LIMIT 1)
        AND (claimed_by IS NULL OR claimed < clock_timestamp() - interval '${claimMs} ms')`,
    );
    await this.#run([rowsLock], updates);
    await this.#noteUse(false);
  }

  async groups(): Promise<readonly OutboxGroup[]> {
    if (!(await this.#exists())) return [];
    // With its `LIMIT`, the lookup of the oldest row cannot be planned as a join of whole tables.
    const select = `SELECT store, state, fingerprint, count::text, id, error, ${ageMs} AS age,
        ${msSince("greatest(written, attended)")} AS idle, namespace || '/' || queue AS queue
      FROM (SELECT store, fingerprint, count(*), min(position) AS position,
          max(claimed) AS attended, CASE
          WHEN fingerprint <> ${this.#identity.fingerprint} THEN 'copied'
          WHEN error IS NOT NULL THEN 'refused' ELSE 'waiting' END AS state
        FROM lockd.outbox GROUP BY store, fingerprint, state) AS groups,
      LATERAL (SELECT id, error, written, namespace, queue FROM lockd.outbox
        WHERE store = groups.store AND position = groups.position LIMIT 1) AS oldest
      ORDER BY written`;
    const [, rows = []] = await this.#run([], [select]);
    return rows.map(({ store, state, fingerprint, count, id, queue, error, age, idle }) => ({
      store: store ?? "",
      state: state as OutboxGroup["state"],
      fingerprint: fingerprint ?? "",
      count: Number(count),
      idleMs: Number(idle),
      oldest: { id: id ?? "", queue: queue ?? "", ageMs: Number(age), error: error ?? "" },
    }));
  }

  async countOwn(forwarder: string): Promise<number> {
    const select = `SELECT count(*)::text AS count FROM lockd.outbox WHERE error IS NULL
      AND fingerprint = ${this.#identity.fingerprint} AND starts_with(id, ${literal(forwarder)})`;
    const [, [row] = []] = await this.#run([], [select]);
    return Number(row?.count);
  }

  async takeOver(stores: readonly string[]): Promise<void> {
    if (!(await this.#exists())) return;
    const { fingerprint } = this.#identity;
    const update = `UPDATE lockd.outbox SET fingerprint = ${fingerprint}`;
    const copied = `store = ANY (${textArray(stores)}) AND fingerprint <> ${fingerprint}`;
    await this.#run([rowsLock], [`${update} WHERE ${copied}`]);
  }

  async whyUnreadable(): Promise<string | undefined> {
    if (this.#isUsable || (await this.survey()) !== "forbidden") return undefined;
    return "this role lacks the rights on lockd.outbox, so messages may wait there unseen";
  }

  /** An administrator may create the table while the program runs. */
  async #exists(): Promise<boolean> {
    if (!this.#isUsable && (await this.survey()) !== "usable") await this.#noteUse(false);
    return this.#isUsable;
  }

  /** `usable`, `forbidden` or `creatable`; nothing if the role cannot create the table. */
  async survey(): Promise<Row[string]> {
    const [[found]] = await this.#run([outboxSurvey], []);
    this.#isUsable = found?.outbox === "usable";
    return found?.outbox;
  }

  /** Asks on the application's connection, because the pool may have no other one. */
  async #requireTable(query: Query): Promise<void> {
    const [found = {}] = await query(`SELECT ${outboxSurvey}`);
    if (found.outbox !== "usable") throw lacksOutbox(found);
    this.#isUsable = true;
  }

  /**
   * A pool closes a connection that stays idle, and a program that never ends its pool can then
   * exit. Searches for rows would prevent that, so they close the connection after the same time.
   */
  async #noteUse(isBusy: boolean): Promise<void> {
    const pool = this.#source;
    const nowMs = performance.now();
    this.#idleSinceMs = isBusy ? undefined : (this.#idleSinceMs ?? nowMs);
    if (!isPool(pool) || pool.totalCount === 0 || pool.idleCount !== pool.totalCount) return;
    if (nowMs - (this.#idleSinceMs ?? nowMs) < (pool.options?.idleTimeoutMillis || Infinity))
      return;
    this.#idleSinceMs = undefined;
    (await pool.connect()).release(true);
  }

  /** Runs statements in a transaction of their own, after a check that also selects `columns`. */
  async #run(
    columns: readonly string[],
    statements: readonly string[],
  ): Promise<[Row[], ...Row[][]]> {
    const identity = this.#identity;
    const check = identity.select(synchronous, limits, byIndex, ...columns);
    const [found = [], ...rest] = await this.#connections
      .alone([check, ...statements])
      .catch(identity.fail);
    identity.verify(found);
    return [found, ...rest];
  }
}

/** What an administrator runs for a role that cannot create the outbox, or lacks rights on it. */
export function outboxSetupSql({ role }: Row): string {
  return `${createOutbox}; GRANT SELECT, INSERT, UPDATE, DELETE ON lockd.outbox TO ${role};`;
}

function lacksOutbox(found: Row): LockdError {
  const problem = `the role ${found.role} cannot create or use the table lockd.outbox`;
  return failure(
    "database_unusable",
    `${problem}; have an administrator run: ${outboxSetupSql(found)}`,
  );
}

/**
 * Each store is searched by itself, so that the primary key gives its rows in their order. The
 * update reads one range of that key. `IS TRUE` keeps its last test from becoming a join, which
 * compares every row with every other when the statistics say that the table is empty.
 */
function claimSql(request: ClaimRequest, fingerprint: string): string {
  const { stores, formerStores, skipped, ignoresClaims } = request;
  const forwarder = literal(request.forwarder);
  const allStores = textArray([...stores, ...formerStores]);
  const isClaimed = `claimed_by <> ${forwarder} AND ${!ignoresClaims}
    AND abs(date_part('epoch', clock_timestamp() - claimed)) * 1000 < ${claimMs}`;
  const queries = `page AS (
      SELECT one.* FROM unnest(${allStores}) AS known (name),
      LATERAL (
        SELECT store, position, namespace || '/' || queue AS target,
          octet_length(payload) AS bytes, ${isClaimed} AS is_claimed
        FROM lockd.outbox WHERE store = known.name AND error IS NULL
          AND fingerprint = ${fingerprint}
          AND (known.name = ANY (${textArray(stores)}) OR starts_with(id, ${forwarder}))
          AND namespace || '/' || queue <> ALL (${textArray(skipped)})
        ORDER BY position LIMIT ${claimRowsMax}) AS one
      ORDER BY position LIMIT ${claimRowsMax}),
    free AS (
      SELECT store, position, sum(bytes) OVER (ORDER BY position) - bytes AS bytes_before
      FROM page WHERE target NOT IN (SELECT target FROM page WHERE is_claimed)),
    chosen AS (SELECT store, position FROM free WHERE bytes_before < ${outboxBytesMax}),
    taken AS (
      UPDATE lockd.outbox SET claimed_by = ${forwarder}, claimed = clock_timestamp()
      WHERE store = ANY (${allStores})
        AND position >= (SELECT min(position) FROM chosen)
        AND position <= (SELECT max(position) FROM chosen)
        AND ((store, position) IN (TABLE chosen)) IS TRUE RETURNING outbox.*)`;
  const select = `SELECT id, store, position::text AS place, namespace, queue, options,
      ${ageMs} AS age, encode(payload, 'base64') AS payload, more::text
    FROM (SELECT count(*) = ${claimRowsMax} OR count(*) > (SELECT count(*) FROM taken) AS more
      FROM page) AS summary
    LEFT JOIN taken ON true ORDER BY position`;
  return packedWith(queries, select);
}

function claimedRow(row: Row): ClaimedRow {
  const text = (column: string): string => row[column] ?? "";
  return {
    id: text("id"),
    store: text("store"),
    position: text("place"),
    namespace: text("namespace"),
    queue: text("queue"),
    options: text("options"),
    ageMs: Number(row.age),
    payload: Buffer.from(text("payload"), "base64"),
  };
}

/**
 * After a failover another row may have the same position, but never the same id. The planner
 * always looks a range of positions up in the primary key, but may test a list on all of a store's
 * rows.
 */
function matching(rows: readonly ClaimedRow[]): string {
  const stores = textArray([...new Set(rows.map(({ store }) => store))]);
  const positions = rows.map(({ position }) => position).join();
  return `store = ANY (${stores})
    AND position BETWEEN least(${positions}) AND greatest(${positions})
    AND id = ANY (${textArray(rows.map(({ id }) => id))})`;
}

/** Escapes as JSON does, since the database's encoding may lack a character. */
function ascii(text: string): string {
  return text.replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
