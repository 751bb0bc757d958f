/**
 * Keeps the blobs of a shared log in a PostgreSQL table. A missing table counts as empty, and the
 * first write creates it. Once this instance has seen the table, its absence is a failure, because
 * the log must not continue in a new table that lacks the earlier frames.
 */

import { Socket } from "node:net";
import type { Pool, PoolClient, QueryResultRow } from "pg";
import { failure } from "../../../../api/errors.ts";
import { reasonOf, UsageError } from "../../../../api/usage-error.ts";
import { FixedReads } from "../../../../platform/bytes/fixed-reads.ts";
import { isDurableWithoutFsync } from "../../../../platform/postgres-url.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure, type StoreFailureKind } from "../../../../ports/store.ts";
import { type PostgresUrl, storeLabel } from "../../../../storage/store-url.ts";
import {
  checkConnection,
  diagnose,
  duplicateStates,
  literal,
  openPool,
  sqlState,
} from "../../../sql/entry.ts";
import {
  type BlobBody,
  type BlobPage,
  type Blobs,
  type ByteRange,
  type Condition,
  type Created,
  type Got,
  sizeOfBody,
} from "./blobs.ts";
import * as sql from "./postgres-sql.ts";
import {
  NoResponseError,
  type RequestProgress,
  uploadStallMs,
  withTimeouts,
} from "./request-timeouts.ts";

/**
 * A body in memory goes into one row up to this size, which covers every frame. One row needs no
 * open transaction. A writer that stalled in one would hold the lock on the frame's name, and so
 * block every other writer that tries to append the same frame number.
 */
const wholeBytesMax = 96 * 1024 * 1024;

/** The size of each row of any other body. */
const rowBytes = 1024 * 1024;

const pageNamesMax = 1000;

/** Bodies and checkpoints have connections of their own, so that no frame waits behind them. */
const connectionsMax = { log: 2, bulk: 4 };

type Lane = keyof typeof connectionsMax;

/** Limits the wait for a connection from the pool. Opening a new one has a shorter limit. */
const connectMsMax = 60_000;

/** SQLSTATEs. */
const [noTable, noSchema, noKey, denied] = ["42P01", "3F000", "42P10", "42501"];
const wrongPassword = "28P01";
/** too_many_connections and cannot_connect_now. */
const busy = /^(53300|57P03)$/;
const failureOfState: Readonly<Record<string, readonly [StoreFailureKind, fix: string]>> = {
  [noTable]: ["failed", "the table was dropped while it was in use; restore it"],
  "42703": ["failed", "the table `store` is not lockd's; name another schema with ?schema="],
  "25006": ["read_only", "turn default_transaction_read_only off for this role and database"],
  "53100": ["full", "free some space on the database's disk"],
};

interface Request {
  /** A check asks about the server, and succeeds without the table too. */
  readonly verb: "read" | "list" | "write" | "delete from" | "check";
  readonly lane?: Lane;
  readonly stallMs?: number;
  readonly signal?: AbortSignal | undefined;
}

type Work<Result> = (client: PoolClient, progress: RequestProgress) => Promise<Result>;

/** A wrong variable or file of the connection is the user's mistake, and no outage. */
export async function openPostgresBlobs(url: PostgresUrl, settings: BlobSettings): Promise<Blobs> {
  await checkConnection(url.connection, settings.env ?? process.env).catch((error: unknown) => {
    throw failure("invalid_store", `${storeLabel(url.connection)}: ${reasonOf(error)}`);
  });
  return new PostgresBlobs(url, settings);
}

export class PostgresBlobs implements Blobs {
  readonly label: string;
  readonly #url: PostgresUrl;
  readonly #settings: BlobSettings;
  readonly #table: string;
  readonly #needsFsync: boolean;
  readonly #pools = new Map<Lane, Promise<Pool>>();
  readonly #sockets = new Set<Socket>();
  #hasSeenTable = false;

  /** Connects at the first request. */
  constructor(url: PostgresUrl, settings: BlobSettings) {
    this.label = storeLabel(url.connection);
    this.#url = url;
    this.#settings = settings;
    this.#table = sql.tableIn(url.schema);
    this.#needsFsync = !isDurableWithoutFsync(url.connection);
  }

  async create(
    name: string,
    body: BlobBody,
    signal?: AbortSignal,
    when?: Condition,
  ): Promise<Created> {
    const size = sizeOfBody(body);
    const lane = name.startsWith("log/") ? "log" : laneOf(name, size);
    const request = { verb: "write", lane, stallMs: uploadStallMs(size), signal } as const;
    const text = sql.insertSql(this.#table, this.#conditionSql(when), this.#needsFsync);
    const insert: Work<Created> = (client, progress) =>
      this.#insert(client, progress, { text, name: this.#url.prefix + name }, body);
    try {
      return (
        (await this.#run<Created | undefined>(request, insert, (client) =>
          this.#createTable(client),
        )) ?? (await this.#run(request, insert))
      );
    } catch (error) {
      if (signal?.aborted) return { made: false, why: "the request was given up" };
      if (!(error instanceof StoreFailure) || error.kind !== "unavailable") throw error;
      return { made: false, why: error.message, retryAfterMs: error.retryAfterMs };
    }
  }

  async get(
    name: string,
    range?: ByteRange,
    signal?: AbortSignal,
    check?: Condition,
  ): Promise<Got> {
    const { from = 0, length = Number.MAX_SAFE_INTEGER } = range ?? {};
    const skipped = `greatest(${from} - start, 0)`;
    const count = `least(${from + length} - start, length(body)) - ${skipped}`;
    const { at, rows, holds } = await this.select<{ size: number; written: number; bytes: string }>(
      `SELECT size::float8, ${sql.writtenColumn},
        encode(substr(body, ${skipped}::int + 1, (${count})::int), 'base64') AS bytes
      FROM ${this.#table} WHERE name = ${literal(this.#url.prefix + name)}
        AND start < ${from + length} AND start + length(body) > ${from} ORDER BY start`,
      { verb: "read", lane: laneOf(name, range?.length ?? 0), signal },
      check && this.#conditionSql(check),
    );
    const bytes = Buffer.concat(rows.map((row) => Buffer.from(row.bytes, "base64")));
    const blob = rows[0] && { bytes, size: rows[0].size, written: rows[0].written };
    return { at, blob, holds };
  }

  async confirm(condition: Condition, signal?: AbortSignal): Promise<boolean> {
    const text = sql.awaitStandbysSql(this.#table, this.#url.prefix);
    const request = { verb: "write", lane: "bulk", signal } as const;
    return (await this.select(text, request, this.#conditionSql(condition))).holds === true;
  }

  /** Every opening of the log begins with a listing, so none takes half a restore for the store. */
  async list(prefix: string, next?: string, signal?: AbortSignal, after = ""): Promise<BlobPage> {
    const own = this.#url.prefix;
    const above = next ?? (after > prefix ? after : prefix);
    // `0` follows `/` in ASCII, so every name that begins with `log/` sorts below `log0`.
    const { at, rows, holds } = await this.select<{ name: string; written: number }>(
      `SELECT name, ${sql.writtenColumn} FROM ${this.#table}
      WHERE name > ${literal(own + above)} AND start = 0
        AND name < ${literal(`${own}${prefix.slice(0, -1)}0`)}
      ORDER BY name LIMIT ${pageNamesMax}`,
      { verb: "list", signal },
      sql.hasKeySql(this.#table),
    );
    if (holds === false) throw this.#keylessError(`cannot list ${this.label}: `);
    const blobs = rows.map(({ name, written }) => ({ name: name.slice(own.length), written }));
    return { at, blobs, next: blobs[pageNamesMax - 1]?.name };
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const list = names.map((name) => literal(this.#url.prefix + name)).join();
    const text = `DELETE FROM ${this.#table} WHERE name = ANY (ARRAY[${list}]::text[])`;
    // The server deletes large bodies page by page, and shows no progress meanwhile.
    await this.select(text, { verb: "delete from", lane: "bulk", stallMs: 120_000, signal });
  }

  /** Does not wait for the server, which may be silent. */
  async close(): Promise<void> {
    const pools = [...this.#pools.values()];
    this.#pools.clear();
    await Promise.allSettled(pools.map(async (pool) => void (await pool).end()));
    for (const socket of this.#sockets) socket.destroy();
  }

  /**
   * Runs one statement, and returns its rows and the server's time (`at`). The same message first
   * runs `serverSql`, which sets time limits. They must be set before the statement is parsed,
   * because parsing waits for a locked table. A message with two statements takes no parameters.
   * @param test an expression whose value, in the same transaction, is returned as `holds`
   */
  select<Row extends QueryResultRow>(text: string, request: Request, test?: string) {
    const work = async (client: PoolClient) => {
      const last = test === undefined ? "" : `; SELECT ${test} AS holds`;
      const [server, ...own] = [await client.query(`${sql.serverSql}; ${text}${last}`)].flat();
      const holds: boolean | undefined = test && own.at(-1)?.rows[0].holds;
      return { at: this.#accept(server?.rows[0]).at, rows: (own[0]?.rows ?? []) as Row[], holds };
    };
    return this.#run(request, work, async (_client, at) => ({ at, rows: [], holds: undefined }));
  }

  #conditionSql(condition: Condition | undefined): string {
    return sql.conditionSql(this.#table, this.#url.prefix, condition);
  }

  async #insert(
    client: PoolClient,
    progress: RequestProgress,
    { text, name }: { readonly text: string; readonly name: string },
    body: BlobBody,
  ): Promise<Created> {
    const size = sizeOfBody(body);
    const isWhole = body instanceof Uint8Array && size <= wholeBytesMax;
    const source = isWhole ? body : new FixedReads(progress.upload(body));
    const hasTransaction = !isWhole && size > rowBytes;
    let at: number | null = 0;
    let holds = true;
    // A serializable transaction that reads its condition would conflict with every new frame.
    if (hasTransaction) await client.query("BEGIN ISOLATION LEVEL READ COMMITTED");
    try {
      for (let start = 0; start < size && at !== null; ) {
        const bytes = source instanceof FixedReads ? await source.take(rowBytes) : source;
        const { rows } = await client.query(text, [name, start, size, bytes]);
        ({ made: at, holds } = this.#accept<sql.InsertRow>(rows[0]));
        start += bytes.length;
      }
    } catch (error) {
      if (hasTransaction) await client.query("ROLLBACK");
      throw error;
    }
    if (hasTransaction) await client.query(at === null ? "ROLLBACK" : "COMMIT");
    if (!holds) return { made: false, why: "the database has lost writes", isRefused: true };
    return at === null ? { made: false, why: "the name is taken" } : { made: true, at };
  }

  /**
   * Creates the schema only if it is missing, because even `CREATE SCHEMA IF NOT EXISTS` needs the
   * CREATE privilege on the database.
   */
  async #createTable(client: PoolClient): Promise<undefined> {
    const table = sql.createTableSql(this.#table);
    const schema = sql.createSchemaSql(this.#url.schema);
    const create = (text: string) =>
      client.query(`${sql.serverSql}; ${text}`).catch((error: unknown) => {
        if (sqlState(error) === denied) throw this.#denial(error, client, `${schema} ${table} `);
        if (!duplicateStates.includes(sqlState(error) ?? "")) throw error;
      });
    await create(table).catch(async (error: unknown) => {
      if (sqlState(error) !== noSchema) throw error;
      await create(schema);
      await create(table);
    });
  }

  /**
   * Throws if the server is a standby or runs without fsync. Every response is checked, because a
   * failover or a reload of PostgreSQL's settings may change either at any time.
   */
  #accept<Row extends sql.ServerRow>(row: Row): Row {
    if (row.standby) {
      const text = "the server is a read-only standby, which may lag; name the primary";
      // During a failover, the primary's address may lead to a standby for a moment.
      throw new StoreFailure(this.#hasSeenTable ? "unavailable" : "failed", text);
    }
    if (row.fsync || !this.#needsFsync) return row;
    const text =
      "the server runs with fsync = off, so a crash can take acknowledged writes back; set it to " +
      "on, or add durable_without_fsync=true to the URL if the service is durable by other means";
    throw new StoreFailure("failed", text);
  }

  #keylessError(context = ""): StoreFailure {
    const text =
      "the table has no primary key, so it cannot keep two writers apart; wait for the restore " +
      "to end, which adds the key last, or else run: " +
      `ALTER TABLE ${this.#table} ADD PRIMARY KEY (name, start);`;
    return new StoreFailure("failed", context + text);
  }

  #denial(error: unknown, { user = "" }: PoolClient, creation = ""): StoreFailure {
    const statements = creation + sql.grantSql(this.#url.schema, user);
    const text = `${(error as Error).message}; have an administrator run: ${statements}`;
    return new StoreFailure("read_only", text);
  }

  /**
   * Runs one request. If the request fails, its connection is closed, not returned to the pool.
   * @param withoutTable runs after `work` has found that the table does not exist yet
   * @throws StoreFailure, or the signal's reason
   */
  async #run<Result>(
    request: Request,
    work: Work<Result>,
    withoutTable?: (client: PoolClient, at: number) => Promise<Result>,
  ): Promise<Result> {
    const { verb, lane = "log", signal } = request;
    const ifMissing = this.#hasSeenTable ? undefined : withoutTable;
    let mayHaveWritten = false;
    const send: Work<Result> = async (client, progress) => {
      progress.watch(client.connection.stream);
      mayHaveWritten = verb === "write";
      try {
        const result = await unlessWaitCancelled(client, () => work(client, progress));
        this.#hasSeenTable ||= verb !== "check";
        return result;
      } catch (error) {
        // The error may come from a server that crashed after it committed the write. If the
        // session still responds, there was no crash, so the error means that nothing was written.
        const { rows } = await client.query(sql.serverSql).catch(() => Promise.reject(error));
        mayHaveWritten = false;
        const { at } = this.#accept(rows[0]);
        if (sqlState(error) === denied) throw this.#denial(error, client);
        if (sqlState(error) === noKey) throw this.#keylessError();
        if (sqlState(error) !== noTable || ifMissing === undefined) throw error;
        return await ifMissing(client, at);
      }
    };
    signal?.throwIfAborted();
    const connecting = this.#pool(lane).then((pool) => pool.connect());
    let isReusable = true;
    try {
      const client = await withTimeouts({ stallMs: connectMsMax, signal }, () => connecting);
      isReusable = false;
      const result = await withTimeouts(request, (progress) => send(client, progress));
      isReusable = true;
      return result;
    } catch (error) {
      signal?.throwIfAborted();
      const { kind, message } = failureOf(error);
      const retryAfterMs = busy.test(sqlState(error) ?? "") ? 0 : undefined;
      const text = `cannot ${verb} ${this.label}: ${message}`;
      const options = { retryAfterMs, refusesCredentials: sqlState(error) === wrongPassword };
      throw new StoreFailure(mayHaveWritten ? "unavailable" : kind, text, options);
    } finally {
      connecting.then((client) => client.release(!isReusable)).catch(() => {});
    }
  }

  #pool(lane: Lane): Promise<Pool> {
    const stream = (): Socket => {
      const socket = new Socket().on("close", () => this.#sockets.delete(socket));
      this.#sockets.add(socket);
      return socket;
    };
    const pool =
      this.#pools.get(lane) ??
      openPool(this.#url.connection, {
        max: connectionsMax[lane],
        stream,
        env: this.#settings.env,
      });
    this.#pools.set(lane, pool);
    return pool;
  }
}

/** A commit whose wait for a standby is cancelled still succeeds, with only a warning. */
async function unlessWaitCancelled<T>(client: PoolClient, work: () => Promise<T>): Promise<T> {
  let isCancelled = false;
  // The message may be translated, and the warning has no SQLSTATE of its own.
  const onNotice = ({ routine }: { readonly routine?: string | undefined }): void => {
    isCancelled ||= routine === "SyncRepWaitForLSN";
  };
  client.on("notice", onNotice);
  const result = await work().finally(() => client.off("notice", onNotice));
  if (!isCancelled) return result;
  throw new StoreFailure("unavailable", "the wait for the synchronous standby was cancelled");
}

function laneOf(name: string, bytes: number): Lane {
  return name.startsWith("content/") || bytes > rowBytes ? "bulk" : "log";
}

function failureOf(error: unknown): { kind: StoreFailureKind; message: string } {
  const { message } = error as Error;
  if (error instanceof StoreFailure) return error;
  if (error instanceof NoResponseError) return { kind: "unavailable", message };
  if (error instanceof UsageError) return { kind: "failed", message };
  const known = failureOfState[sqlState(error) ?? ""];
  if (known !== undefined) return { kind: known[0], message: `${message}; ${known[1]}` };
  const { kind, text } = diagnose(error);
  return { kind: kind === "unavailable" ? kind : "failed", message: text };
}
