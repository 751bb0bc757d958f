/** What a program may give to `lockd.postgres`. The types describe `pg` without importing it. */
import { LockdConfigError } from "../../../../api/errors.ts";

/** What lockd uses of a client that it takes from a `pg.Pool`. */
export interface PostgresClient {
  query(text: string): Promise<unknown>;
  /** "I" outside a transaction. Older versions of `pg` lack it. */
  getTransactionStatus?(): string | null;
  release(destroy?: boolean): void;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
}

/** A `Pool` of the package `pg`. */
export interface PostgresPool {
  readonly totalCount: number;
  readonly idleCount?: number;
  readonly waitingCount: number;
  readonly options?: {
    readonly max?: number | undefined;
    readonly connectionTimeoutMillis?: number | undefined;
    readonly idleTimeoutMillis?: number | null | undefined;
  };
  connect(): Promise<PostgresClient>;
  on(event: "error", listener: (error: Error) => void): unknown;
  listenerCount(event: "error"): number;
}

/** The client of a pool: `PoolClient` for a `pg.Pool`, whose `connect` has two overloads. */
export type ClientOf<Pool extends PostgresPool> = Pool extends {
  connect(): Promise<infer Client>;
  connect(callback: never): void;
}
  ? Client
  : never;

/**
 * Any other driver of PostgreSQL, as two functions. `Handle` is its own transaction object.
 *
 * @example
 * const shop = await lockd.postgres<TransactionSql>({
 *   transaction: (work) => sql.begin(work),
 *   query: (t, text) => t.unsafe(text),
 * });
 */
export interface PostgresDriver<Handle> {
  /**
   * Runs `work` in a transaction. It commits if `work` resolves, and else rolls back. lockd commits
   * before `work` resolves, so SQL that this function sends afterwards commits separately.
   */
  transaction(work: (db: Handle) => Promise<void>): PromiseLike<unknown>;
  /** Runs one statement without parameters on `db`, and returns its rows as objects. */
  query(db: Handle, text: string): PromiseLike<unknown>;
}

/**
 * An open transaction that lockd recognises without help: a client of `pg` after `BEGIN`, or the
 * transaction object of Drizzle, Kysely, postgres.js, or Prisma 7 or 8.
 */
export type PostgresTransaction =
  | { readonly escapeLiteral: unknown }
  | { readonly rollback: unknown; readonly execute: unknown }
  | { readonly isTransaction: true }
  | { readonly savepoint: unknown }
  | { readonly $queryRawUnsafe: unknown }
  | { readonly invalidated: boolean; readonly raw: unknown };

/** A pool of `pg`, or the two functions of another driver. */
export type PostgresSource = PostgresPool | PostgresDriver<unknown>;

export function isPool(source: unknown): source is PostgresPool {
  return has(source, "connect") && typeof (source as PostgresPool).totalCount === "number";
}

export function has(source: unknown, ...methods: string[]): boolean {
  return methods.every((name) => typeof Object(source)[name] === "function");
}

/** The right call for each object that users are likely to pass, known by two of its methods. */
const calls = [
  ["Drizzle", "execute select", "db.transaction(work)", "(await t.execute(sql.raw(text))).rows"],
  [
    "Kysely",
    "selectFrom transaction",
    "db.transaction().execute(work)",
    "(await sql.raw(text).execute(t)).rows",
  ],
  ["postgres.js", "begin unsafe", "sql.begin(work)", "t.unsafe(text)"],
  [
    "Prisma",
    "$transaction $queryRawUnsafe",
    "db.$transaction(work, { timeout: 30_000 })",
    "t.$queryRawUnsafe(text)",
  ],
  [
    "Prisma 8",
    "transaction toSql",
    "db.transaction(work, { timeout: 60_000 })",
    "t.query(t.raw.sql(Object.assign([text], { raw: [text] }))" +
      '.returnsRow({ lockd: "pg/text@1" }).build())',
  ],
  ["Knex", "transaction queryBuilder", "db.transaction(work)", "(await t.raw(text)).rows"],
  ["TypeORM", "transaction createQueryRunner", "db.transaction(work)", "t.query(text)"],
  [
    "Sequelize",
    "transaction getQueryInterface",
    "db.transaction(work)",
    "(await db.query(text, { transaction: t, logging: false }))[0]",
  ],
] as const;

/** The message never quotes the argument, which may be a URL with a password. */
export function checkSource(source: unknown): void {
  const call = calls.find(([, methods]) => has(source, ...methods.split(" ")));
  if (isPool(source) || (call === undefined && has(source, "transaction", "query"))) return;
  const withPool = "lockd.postgres(new pg.Pool({ connectionString }))";
  let message = `lockd.postgres takes a pool, as in ${withPool}, or { transaction, query }`;
  if (typeof source === "string" || source instanceof URL) {
    message = `lockd.postgres takes a pool, not a URL: ${withPool}`;
  } else if (call === undefined && has(source, "connect", "query")) {
    message = `lockd.postgres takes a pool, not one client: ${withPool}`;
  } else if (call !== undefined) {
    const functions = `transaction: (work) => ${call[2]}, query: async (t, text) => ${call[3]}`;
    message = `lockd.postgres takes ${call[0]} as two functions: lockd.postgres({ ${functions} })`;
  }
  throw new LockdConfigError("invalid_option", message);
}
