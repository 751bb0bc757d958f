/**
 * One interface over a `pg` pool and over the two functions of another driver. Every wait for one
 * of lockd's own statements has a limit, because a dead connection may never report an error.
 */
import { failure, LockdConfigError, SessionClosedError } from "../../../../api/errors.ts";
import { connectTimeoutMsOf } from "../../../../platform/postgres-url.ts";
import { isConnectionLost, sqlState } from "../../platform/failures.ts";
import { literal, transactionControl } from "../../platform/statements.ts";
import type { PostgresClient, PostgresDriver, PostgresPool, PostgresSource } from "./driver.ts";
import { checkSource, has, isPool } from "./driver.ts";
import { packed, type Row, unpacked } from "./packed-rows.ts";

/** An open transaction. It ends with `commit` or `rollback`. */
export interface Connection {
  readonly db: unknown;
  /** Runs lockd's last statements of the transaction, and returns the rows of each. */
  run(statements: readonly string[], limitMs: number): Promise<Row[][]>;
  /** False if it is not certain that the server has committed, although nothing has failed. */
  commit(): Promise<boolean>;
  /**
   * Replaces `commit` where that is never certain. It takes the server's id of the transaction.
   * @throws unless the server has confirmed the commit
   */
  readonly commitAndConfirm?: (xactId: string) => Promise<void>;
  rollback(): Promise<void>;
  /** Absent if the program's later statements cannot be kept out. */
  readonly abandon?: () => void;
}

export interface Connections {
  /**
   * Waits for a connection as long as the program's own settings allow. `first` runs at once. Only
   * a pool also runs `keepAlive`: another driver needs a round trip for each statement.
   */
  begin(first?: readonly string[], keepAlive?: readonly string[]): Promise<Connection>;
  /** Runs the statements in a transaction of their own, and returns the rows of each. */
  alone(statements: readonly string[]): Promise<Row[][]>;
}

/** Longer than a commit on a slow disk, and short enough to ask twice for an unknown outcome. */
export const responseMsMax = 15_000;

/** Closing the connection is as good as a rollback, so that gets only a part of the limit. */
const rollbackShare = 1 / 5;

/** Lasts as long as the transaction, and so shows whether the program has ended that itself. */
const markOpen = "SET LOCAL lockd.open = 'yes'";
export const openMark = "current_setting('lockd.open', true)";

/** At a higher level, a statement that has waited for a row would fail instead of seeing it. */
const readCommitted = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";

/** The errors with which connections of a pool broke. The program's statements get the same. */
export const connectionErrors = new WeakSet<object>();

export function endedByProgramError(): LockdConfigError {
  const message =
    "the transaction was ended inside tx.sql, so some of its SQL may be committed without its " +
    "keys and messages; never send COMMIT or ROLLBACK there";
  return new LockdConfigError("invalid_option", message, { outcomeUnknown: true });
}

export function notCommittedError(): Error {
  const detail =
    "PostgreSQL has not committed the transaction; perhaps a statement was not awaited";
  return failure("database_unavailable", detail);
}

/** `onLateFailure` is called if a driver's `transaction` rejects after a confirmed commit. */
export function connectionsOf(
  source: PostgresSource,
  limitMs: number,
  onLateFailure: (error: unknown) => void = () => {},
): Connections {
  checkSource(source);
  if (isPool(source)) return new PoolConnections(source, limitMs);
  return overDriver(source, limitMs, onLateFailure);
}

function within<T>(limitMs: number, work: PromiseLike<T>, hint = (): string => ""): Promise<T> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    const text = `PostgreSQL has not responded within ${limitMs / 1000} s${hint()}`;
    late.reject(failure("database_unavailable", text));
  }, limitMs);
  return Promise.race([work, late.promise]).finally(() => clearTimeout(timer));
}

const poolerHint = (): string => " (behind a pooler, all of its connections may be in use)";

const whenFull = "raise the pool's max, and take keys before the first tx.sql";

/**
 * Lets lockd's transactions take all connections of a pool but one. They may all be waiting for a
 * row or a key of a prepared transaction, and finishing that one needs a connection too.
 */
class TransactionLimiter {
  #open = 0;
  readonly #waiting = new Set<() => void>();

  async enter({ max = Infinity, connectionTimeoutMillis }: PostgresPool["options"] = {}) {
    if (this.#open < Math.max(1, max - 1)) return void this.#open++;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#waiting.add(resolve);
    if (!connectionTimeoutMillis) return promise;
    const hint = (): string => `: ${this.#open} transactions are open; ${whenFull}`;
    await within(connectionTimeoutMillis, promise, hint).finally(() =>
      this.#waiting.delete(resolve),
    );
  }

  readonly leave = (): void => {
    const [next] = this.#waiting;
    if (next === undefined) this.#open -= 1;
    else if (this.#waiting.delete(next)) next();
  };
}

/** Several stores may have opened one pool. */
const limiters = new WeakMap<PostgresPool, TransactionLimiter>();

export class PoolConnections implements Connections {
  readonly #pool: PostgresPool;
  readonly #limitMs: number;

  constructor(pool: PostgresPool, limitMs: number) {
    this.#pool = pool;
    this.#limitMs = limitMs;
    // lockd leaves idle connections in the pool. Without a listener, losing one ends the process.
    if (pool.listenerCount("error") === 0) pool.on("error", () => {});
  }

  async begin(
    first: readonly string[] = [],
    keepAlive: readonly string[] = [],
  ): Promise<PooledConnection> {
    const limiter = limiters.get(this.#pool) ?? new TransactionLimiter();
    limiters.set(this.#pool, limiter);
    await limiter.enter(this.#pool.options);
    const client = await this.#pool.connect().catch((error) => {
      limiter.leave();
      throw error;
    });
    const connection = new PooledConnection(client, this.#limitMs, limiter.leave);
    await connection.send(["BEGIN", markOpen, ...keepAlive, ...first].join("; ")).catch((error) => {
      connection.release(true);
      throw error;
    });
    return connection;
  }

  /** The server runs statements that arrive together as one transaction. */
  async alone(statements: readonly string[]): Promise<Row[][]> {
    const all = [readCommitted, ...statements];
    return (await this.borrow((connection) => connection.run(all, this.#limitMs))).slice(1);
  }

  /** Lends a connection that is in no transaction. */
  async borrow<T>(work: (connection: PooledConnection) => Promise<T>): Promise<T> {
    const pool = this.#pool;
    const hint = (): string =>
      pool.waitingCount === 0
        ? ""
        : `: all ${pool.totalCount} connections of the pool are in use; ${whenFull}`;
    const { connectionString = "", connectionTimeoutMillis } = Object(pool.options);
    const allowedMs = connectionTimeoutMillis || connectTimeoutMsOf(connectionString);
    const connecting = pool.connect();
    const client = await within(Math.max(this.#limitMs, allowedMs), connecting, hint).catch(
      (error) => {
        connecting.then((late) => late.release()).catch(() => {});
        throw error;
      },
    );
    const connection = new PooledConnection(client, this.#limitMs);
    return work(connection).finally(() => connection.release());
  }
}

interface Result {
  readonly command: string;
  readonly rows: unknown;
}

export class PooledConnection implements Connection {
  readonly #client: PostgresClient;
  readonly #limitMs: number;
  readonly #onRelease: (() => void) | undefined;
  #lost: Error | undefined;
  #isSuspect = false;
  #isOpenToProgram = true;
  /** Set when the program has tried to end the transaction, which must then not commit. */
  #misuse: Error | undefined;
  readonly #onError = (error: Error): void => {
    this.#lost ??= error;
    connectionErrors.add(error);
  };

  constructor(client: PostgresClient, limitMs: number, onRelease?: () => void) {
    this.#client = client;
    this.#onRelease = onRelease;
    this.#limitMs = limitMs;
    client.on("error", this.#onError);
  }

  /** A late statement on the client itself would commit alone, or join another transaction. */
  get db(): PostgresClient {
    const client = this.#client;
    const query = (...args: unknown[]): unknown => {
      if (!this.#isOpenToProgram) {
        throw new SessionClosedError("session_closed", "the transaction of this client has ended");
      }
      const control = transactionControl(String(Object(args[0]).text ?? args[0]));
      // After a COMMIT or ROLLBACK behind a semicolon, each statement would commit alone.
      const isEnded = client.getTransactionStatus?.() === "I";
      if (control === undefined && !isEnded) return Reflect.apply(client.query, client, args);
      const message = `${control} is refused inside tx.sql; never send COMMIT or ROLLBACK there`;
      this.#misuse = isEnded
        ? endedByProgramError()
        : new LockdConfigError("invalid_option", message);
      if (typeof args.at(-1) === "function" || "submit" in Object(args[0])) throw this.#misuse;
      return Promise.reject(this.#misuse);
    };
    const release = (): never => {
      throw new LockdConfigError("invalid_option", "do not release the client of tx.sql");
    };
    return new Proxy(client, {
      get: (_, name) =>
        name === "query" ? query : name === "release" ? release : Reflect.get(client, name),
    });
  }

  async send(text: string, limitMs = this.#limitMs): Promise<Result[]> {
    if (this.#lost !== undefined) throw this.#lost;
    try {
      return [await within(limitMs, this.#client.query(text), poolerHint)].flat() as Result[];
    } catch (error) {
      // Only after an ordinary error of the server is the connection known to be in step.
      this.#isSuspect ||= sqlState(error) === undefined || isConnectionLost(error);
      throw error;
    }
  }

  async run(statements: readonly string[], limitMs = this.#limitMs): Promise<Row[][]> {
    this.#isOpenToProgram = false;
    if (this.#misuse !== undefined) throw this.#misuse;
    const texts = statements.map(packed);
    const results = await this.send(texts.join(";"), limitMs);
    return texts.map((text, index) => unpacked(text, results[index]?.rows));
  }

  /** Ends the transaction with `COMMIT` or `PREPARE TRANSACTION`. */
  async commit(statement = "COMMIT"): Promise<boolean> {
    this.#isOpenToProgram = false;
    const [result] = await this.send(statement).finally(() => this.release());
    if (result?.command !== "ROLLBACK") return true;
    throw failure("database_unavailable", "PostgreSQL has rolled the transaction back");
  }

  async rollback(): Promise<void> {
    this.#isOpenToProgram = false;
    const fail = (): void => this.release(true);
    if (this.#isSuspect) return fail();
    await this.send("ROLLBACK", this.#limitMs * rollbackShare).then(() => this.release(), fail);
  }

  readonly abandon = (): void => {
    this.#isOpenToProgram = false;
    this.release(true);
  };

  release(destroy = false): void {
    this.#client.release(destroy || this.#isSuspect);
    this.#client.off("error", this.#onError);
    this.#onRelease?.();
  }
}

function overDriver(
  driver: PostgresDriver<unknown>,
  limitMs: number,
  onLateFailure: (error: unknown) => void,
): Connections {
  const start = async (opening: Promise<Connection>, statements: readonly string[]) => {
    const connection = await opening;
    const rows = await connection.run(statements, limitMs).catch(async (error) => {
      await connection.rollback();
      throw error;
    });
    return { connection, rows };
  };
  return {
    async begin(first = []) {
      const opening = openTransaction(driver, limitMs);
      const { connection } = await start(opening, [markOpen, ...first]);
      // A unit of work, as in MikroORM, is written after `work`, so only its driver may commit.
      if (has(connection.db, "flush")) return connection;
      // After a failed statement PostgreSQL responds to COMMIT with a rollback, and drivers hide
      // that. So lockd commits, and asks for the result. The chain keeps the connection with this
      // transaction, also behind a pooler, and leaves the driver an empty transaction to end.
      const commitAndConfirm = async (xactId: string): Promise<void> => {
        const select = `SELECT pg_xact_status(${literal(xactId)}::xid8) AS status`;
        const { rows } = await start(opening, ["COMMIT AND CHAIN", select]);
        if (rows[1]?.[0]?.status !== "committed") {
          await connection.rollback();
          throw notCommittedError();
        }
        await connection.commit().catch(onLateFailure);
      };
      return { ...connection, commitAndConfirm };
    },
    async alone(statements) {
      const opening = openTransaction(driver, limitMs);
      const hint = (): string => ", or all connections of the driver are in use";
      // Another driver does not show its URL, so only the variable can allow more.
      await within(Math.max(limitMs, connectTimeoutMsOf("")), opening, hint).catch((error) => {
        opening.then((late) => late.rollback()).catch(() => {});
        throw error;
      });
      const { connection, rows } = await start(opening, [readCommitted, ...statements]);
      await connection.commit();
      return rows.slice(1);
    },
  };
}

/** Keeps the driver's `work` waiting until the transaction is to end. */
async function openTransaction(
  driver: PostgresDriver<unknown>,
  limitMs: number,
): Promise<Connection> {
  const begun = Promise.withResolvers<{ db: unknown }>();
  const end = Promise.withResolvers<void>();
  const done = Promise.resolve(
    driver.transaction((db) => {
      begun.resolve({ db });
      return end.promise;
    }),
  );
  // If the driver gives up by itself, its connection may serve others, and must be left alone.
  let isOver = false;
  const over = done
    .then((): never => {
      const message = "the driver's transaction(work) must call work, and wait for its promise";
      throw new LockdConfigError("invalid_option", message);
    })
    .finally(() => {
      isOver = true;
    });
  end.promise.catch(() => {});
  const { db } = await Promise.race([begun.promise, over]);
  return {
    db,
    async run(statements, runMsMax) {
      const results: Row[][] = [];
      for (const text of statements.map(packed)) {
        const response = isOver ? over : Promise.race([driver.query(db, text), over]);
        results.push(unpacked(text, await within(runMsMax, response)));
      }
      return results;
    },
    async commit() {
      if (isOver) await over;
      end.resolve();
      await within(limitMs, done);
      return false;
    },
    async rollback() {
      if (!isOver) end.reject(new Error("lockd rolls the transaction back"));
      await within(limitMs * rollbackShare, done).catch(() => {});
    },
  };
}
