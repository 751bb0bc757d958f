/**
 * The requests of a store to its PostgreSQL: connections, time limits, and what a failure means.
 * A missing table counts as empty. Once this instance has seen the table, its absence is a failure,
 * because the log must not continue in a new table that lacks the earlier frames.
 */
import type { Socket } from "node:net";
import type { Pool, PoolClient, QueryResultRow } from "pg";
import { UsageError } from "../../../../api/usage-error.ts";
import { connectTimeoutMsOf, isDurableWithoutFsync } from "../../../../platform/postgres-url.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure, type StoreFailureKind } from "../../../../ports/store.ts";
import { type PostgresUrl, storeLabel } from "../../../../storage/store-url.ts";
import { diagnose, openPool, sqlState } from "../../../sql/entry.ts";
import * as sql from "./postgres-sql.ts";
import { NoResponseError, type RequestProgress, withTimeouts } from "./request-timeouts.ts";

/** Bodies and checkpoints have connections of their own, so that no frame waits behind them. */
const connectionsMax = { log: 2, bulk: 4 };

export type Lane = keyof typeof connectionsMax;

/** Limits the wait for a connection from the pool. A longer `connect_timeout` raises it. */
const connectMsMax = 60_000;

/** SQLSTATEs. */
const noTable = "42P01";
const noKey = "42P10";
export const denied = "42501";
const wrongPassword = "28P01";
/** too_many_connections, cannot_connect_now, and what a pooler sends for both. */
const busy = /^(53300|57P03|XX000)$/;
const failureOfState: Readonly<Record<string, readonly [StoreFailureKind, fix: string]>> = {
  [noTable]: ["failed", "the table was dropped while it was in use; restore it"],
  "42703": ["failed", "the table `store` is not lockd's; name another schema with ?schema="],
  "25006": ["read_only", "turn default_transaction_read_only off for this role and database"],
  "53100": ["full", "free some space on the database's disk"],
};

export interface Request {
  /** A check asks about the server, and succeeds without the table too. */
  readonly verb: "read" | "list" | "write" | "delete from" | "check";
  readonly lane?: Lane;
  readonly stallMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** The connection is not returned to the pool after a success: its transaction goes on. */
  readonly keepsClient?: boolean;
  /** A connection that was kept. */
  readonly client?: PoolClient | undefined;
}

export type Work<Result> = (client: PoolClient, progress: RequestProgress) => Promise<Result>;

export class PostgresRequests {
  readonly table: string;
  readonly needsFsync: boolean;
  readonly connectTimeoutMs: number;
  readonly #label: string;
  readonly #url: PostgresUrl;
  readonly #settings: BlobSettings;
  readonly #pools = new Map<Lane, Promise<Pool>>();
  readonly #sockets = new Set<Socket>();
  #hasSeenTable = false;

  /** Connects at the first request. */
  constructor(url: PostgresUrl, settings: BlobSettings) {
    this.table = sql.tableIn(url.schema);
    this.needsFsync = !isDurableWithoutFsync(url.connection);
    this.connectTimeoutMs = connectTimeoutMsOf(url.connection, settings.env);
    this.#label = storeLabel(url.connection);
    this.#url = url;
    this.#settings = settings;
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
      return { at: this.accept(server?.rows[0]).at, rows: (own[0]?.rows ?? []) as Row[], holds };
    };
    return this.run(request, work, async (_client, at) => ({ at, rows: [], holds: undefined }));
  }

  /**
   * Throws if the server is a standby or runs without fsync. Every response is checked, because a
   * failover or a reload of PostgreSQL's settings may change either at any time.
   */
  accept<Row extends sql.ServerRow>(row: Row): Row {
    if (row.standby) {
      const text = "the server is a read-only standby, which may lag; name the primary";
      // During a failover, the primary's address may lead to a standby for a moment.
      throw new StoreFailure(this.#hasSeenTable ? "unavailable" : "failed", text);
    }
    if (row.fsync || !this.needsFsync) return row;
    const text =
      "the server runs with fsync = off, so a crash can take acknowledged writes back; set it to " +
      "on, or add durable_without_fsync=true to the URL if the service is durable by other means";
    throw new StoreFailure("failed", text);
  }

  keylessError(context = ""): StoreFailure {
    const text =
      "the table has no primary key, so it cannot keep two writers apart; wait for the restore " +
      "to end, which adds the key last, or else run: " +
      `ALTER TABLE ${this.table} ADD PRIMARY KEY (name, start);`;
    return new StoreFailure("failed", context + text);
  }

  denial(error: unknown, { user = "" }: PoolClient, creation = ""): StoreFailure {
    const statements = creation + sql.grantSql(this.#url.schema, user);
    const text = `${(error as Error).message}; have an administrator run: ${statements}`;
    return new StoreFailure("read_only", text);
  }

  /**
   * Runs one request. If the request fails, its connection is closed, not returned to the pool.
   * @param withoutTable runs after `work` has found that the table does not exist yet
   * @throws StoreFailure, or the signal's reason
   */
  async run<Result>(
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
        const { at } = this.accept(rows[0]);
        if (sqlState(error) === denied) throw this.denial(error, client);
        if (sqlState(error) === noKey) throw this.keylessError();
        if (sqlState(error) !== noTable || ifMissing === undefined) throw error;
        return await ifMissing(client, at);
      }
    };
    if (request.client === undefined) signal?.throwIfAborted();
    const connecting = Promise.resolve(request.client ?? this.#connect(lane));
    let isReusable = request.client === undefined;
    let isKept = false;
    try {
      const stallMs = Math.max(connectMsMax, this.connectTimeoutMs);
      const client = await withTimeouts({ stallMs, signal }, () => connecting);
      isReusable = false;
      const result = await withTimeouts(request, (progress) => send(client, progress));
      isReusable = true;
      isKept = request.keepsClient === true;
      return result;
    } catch (error) {
      signal?.throwIfAborted();
      const { kind, message } = failureOf(error);
      const retryAfterMs =
        kind === "unavailable" && busy.test(sqlState(error) ?? "") ? 0 : undefined;
      const text = `cannot ${verb} ${this.#label}: ${message}`;
      const options = { retryAfterMs, refusesCredentials: sqlState(error) === wrongPassword };
      throw new StoreFailure(mayHaveWritten ? "unavailable" : kind, text, options);
    } finally {
      if (!isKept) connecting.then((client) => client.release(!isReusable)).catch(() => {});
    }
  }

  async #connect(lane: Lane): Promise<PoolClient> {
    const onSocket = (socket: Socket): void => {
      this.#sockets.add(socket.on("close", () => this.#sockets.delete(socket)));
    };
    const pool =
      this.#pools.get(lane) ??
      openPool(this.#url.connection, {
        max: connectionsMax[lane],
        onSocket,
        env: this.#settings.env,
      });
    this.#pools.set(lane, pool);
    return await (await pool).connect();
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
