/** Keeps the blobs of a shared log in a PostgreSQL table, which the first write creates. */
import type { PoolClient, QueryResultRow } from "pg";
import { failure } from "../../../../api/errors.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import { FixedReads } from "../../../../platform/bytes/fixed-reads.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import { type PostgresUrl, storeLabel } from "../../../../storage/store-url.ts";
import {
  byIndex,
  checkConnection,
  duplicateStates,
  literal,
  sqlState,
} from "../../../sql/entry.ts";
import { framePrefix } from "../log/log-objects.ts";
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
import {
  denied,
  type Lane,
  PostgresRequests,
  type Request,
  type Work,
} from "./postgres-requests.ts";
import * as sql from "./postgres-sql.ts";
import { PostgresTurns } from "./postgres-turns.ts";
import { type RequestProgress, uploadStallMs } from "./request-timeouts.ts";

/**
 * A body in memory goes into one row up to this size, which covers every frame. One row needs no
 * open transaction. A writer that stalled in one would hold the lock on the frame's name, and so
 * block every other writer that tries to append the same frame number.
 */
const wholeBytesMax = 96 * 1024 * 1024;

/** The size of each row of any other body. */
const rowBytes = 1024 * 1024;

const pageNamesMax = 1000;

/** A SQLSTATE. */
const noSchema = "3F000";

/** A wrong variable or file of the connection is the user's mistake, and no outage. */
export async function openPostgresBlobs(url: PostgresUrl, settings: BlobSettings): Promise<Blobs> {
  await checkConnection(url.connection, settings.env ?? process.env).catch((error: unknown) => {
    throw failure("invalid_store", `${storeLabel(url.connection)}: ${reasonOf(error)}`);
  });
  return new PostgresBlobs(url, settings);
}

export class PostgresBlobs implements Blobs {
  readonly label: string;
  readonly turns: PostgresTurns;
  readonly connectTimeoutMs: number;
  readonly #url: PostgresUrl;
  readonly #requests: PostgresRequests;
  readonly #table: string;

  /** Connects at the first request. */
  constructor(url: PostgresUrl, settings: BlobSettings) {
    this.label = storeLabel(url.connection);
    this.#url = url;
    this.#requests = new PostgresRequests(url, settings);
    this.#table = this.#requests.table;
    this.connectTimeoutMs = this.#requests.connectTimeoutMs;
    this.turns = new PostgresTurns(this.#requests, url.prefix);
  }

  async create(
    name: string,
    body: BlobBody,
    signal?: AbortSignal,
    when?: Condition,
  ): Promise<Created> {
    const size = sizeOfBody(body);
    const isFrame = name.startsWith(framePrefix);
    const lane = isFrame ? "log" : laneOf(name, size);
    const request = { verb: "write", lane, stallMs: uploadStallMs(size), signal } as const;
    const textOf = (values?: sql.RowValues): string =>
      sql.insertSql(this.#table, this.#conditionSql(when), this.#requests.needsFsync, values);
    const own = this.#url.prefix + name;
    const insert: Work<Created> = (client, progress) =>
      this.#insert(client, progress, { text: textOf(), name: own }, body);
    try {
      if (isFrame && body instanceof Uint8Array && this.turns.canCommit(size)) {
        return createdOf(await this.turns.commit(textOf(sql.valuesOf(own, body)), request));
      }
      return (
        (await this.#requests.run<Created | undefined>(request, insert, (client) =>
          this.#createTable(client),
        )) ?? (await this.#requests.run(request, insert))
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
    if (holds === false) throw this.#requests.keylessError(`cannot list ${this.label}: `);
    const blobs = rows.map(({ name, written }) => ({ name: name.slice(own.length), written }));
    return { at, blobs, next: blobs[pageNamesMax - 1]?.name };
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const list = names.map((name) => literal(this.#url.prefix + name)).join();
    const text = `SELECT ${byIndex};
      DELETE FROM ${this.#table} WHERE name = ANY (ARRAY[${list}]::text[])`;
    // The server deletes large bodies page by page, and shows no progress meanwhile.
    await this.select(text, { verb: "delete from", lane: "bulk", stallMs: 120_000, signal });
  }

  close(): Promise<void> {
    return this.#requests.close();
  }

  /** As `PostgresRequests.select`. */
  select<Row extends QueryResultRow>(text: string, request: Request, test?: string) {
    return this.#requests.select<Row>(text, request, test);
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
      for (let start = 0; start < size && at !== null;) {
        const bytes = source instanceof FixedReads ? await source.take(rowBytes) : source;
        const { rows } = await client.query(text, [name, start, size, bytes]);
        ({ made: at, holds } = this.#requests.accept<sql.InsertRow>(rows[0]));
        start += bytes.length;
      }
    } catch (error) {
      if (hasTransaction) await client.query("ROLLBACK");
      throw error;
    }
    if (hasTransaction) await client.query(at === null ? "ROLLBACK" : "COMMIT");
    return createdOf({ made: at, holds });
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
        if (sqlState(error) === denied)
          throw this.#requests.denial(error, client, `${schema} ${table} `);
        if (!duplicateStates.includes(sqlState(error) ?? "")) throw error;
      });
    await create(table).catch(async (error: unknown) => {
      if (sqlState(error) !== noSchema) throw error;
      await create(schema);
      await create(table);
    });
  }
}

function createdOf({ made, holds }: Pick<sql.InsertRow, "made" | "holds">): Created {
  if (!holds) return { made: false, why: "the database has lost writes", isRefused: true };
  return made === null ? { made: false, why: "the name is taken" } : { made: true, at: made };
}

function laneOf(name: string, bytes: number): Lane {
  return name.startsWith("content/") || bytes > rowBytes ? "bulk" : "log";
}
