/**
 * One program's connections to a `MemoryDatabase`, and the adapters of both ports on them. Each
 * duty of an adapter can be switched off, to show that a test notices.
 */
import { failure } from "../../src/api/errors.ts";
import type { Outcome } from "../../src/api/islands.ts";
import type { DatabaseAdapter, ResourceManager } from "../../src/features/sql/client/ports.ts";
import {
  connectionLost,
  type MemoryDatabase,
  type ServerTransaction,
  SqlError,
} from "./memory-database.ts";

/** The duties of the adapters, and what they do with one switched off. */
export const duties = {
  durable: "commit follows the database's default, which may be asynchronous",
  durableOutcome: "outcome follows the database's default, which may be asynchronous",
  idleLimit: "a silent transaction stays open for ever",
  askByWriting: "outcome only reads, and takes no row for a rollback",
  keepsRow: "outcome overwrites the row",
  sameDatabase: "whatever database is behind the connection answers",
  noStandby: "a standby answers from what it has",
  rowInTransaction: "the outcome rows are committed at once, by themselves",
  allRows: "prepare writes only the first of its rows",
  checksOpen: "prepare overlooks that the transaction has failed or was ended",
  checksCommit: "commit and a resource manager's prepare swallow the database's errors",
  pagesRows: "rows ends after the first page",
  byteOrder: "rows sorts a page as a dictionary does",
  forgetsNamed: "forget deletes all rows",
  ownDecider: "a resource manager ignores the decider in the ids of prepared transactions",
  absentIsSuccess: "a resource manager rejects an id that is not prepared",
  twoPhases: "a resource manager's prepare commits",
  durablePrepare: "a resource manager's prepare only keeps the transaction open",
} as const;

export type Duty = keyof typeof duties;

/** What a program can do in a transaction. */
export interface MemoryHandle {
  /** Adds a row to a table that has no unique key. */
  insert(table: string, value: string): Promise<void>;
  /** Changes a counter and locks it until the end. It may wait, and fail with a deadlock. */
  add(counter: string, by: number): Promise<number>;
  /** Reads a counter without locking it. */
  read(counter: string): Promise<number>;
  /** A statement that fails, and with it the transaction. */
  fail(code?: string): Promise<void>;
  /** A statement that succeeds, and makes the commit fail. */
  violateDeferredConstraint(): Promise<void>;
  /** The program's own `ROLLBACK`. Later statements commit one by one. */
  rollback(): Promise<void>;
}

/** A round trip. "write rows" is the adapter's `prepare`, and "prepare" the resource manager's. */
export type Statement =
  | ("begin" | "sql" | "write rows" | "commit" | "rollback" | "outcome" | "rows" | "forget")
  | ("prepare" | "commit prepared" | "rollback prepared" | "list prepared" | "fingerprint");

/**
 * How a round trip fails. The program gets `database_unavailable` and the connection closes. With
 * `lateMs` the program gets the error at once, and the request arrives that much later.
 */
export type Fault = "lost request" | "lost response" | { readonly lateMs: number };

export interface MemoryPoolOptions {
  readonly without?: readonly Duty[];
  /** Awaited before each request arrives and before each response does: latency, or a pause. */
  readonly travel?: (statement: Statement, leg: "request" | "response") => Promise<void> | void;
  /** Asked once for each round trip. */
  readonly fault?: (statement: Statement) => Fault | undefined;
  /** Default: 30 000. */
  readonly idleLimitMs?: number;
  /** How long `outcome` waits for an open transaction. Default: 1 000. */
  readonly lockTimeoutMs?: number;
  /** Rows in a page of `rows`. Default: 100. */
  readonly pageRows?: number;
}

interface Connection {
  readonly database: MemoryDatabase;
  readonly transaction: ServerTransaction;
  /** The program has seen it fail, though the server may not have noticed yet. */
  isBroken: boolean;
}

const transientCodes = new Set(["40001", "40P01", "database_unavailable"]);

function refuseCopy({ name, fingerprint }: MemoryDatabase, wanted = fingerprint): void {
  if (wanted !== fingerprint) throw failure("database_mismatch", `this is a copy of ${name}`);
}

export class MemoryPool {
  /** Where new connections lead. Assign a standby or another database to mislead the adapters. */
  database: MemoryDatabase;
  readonly adapter: DatabaseAdapter<MemoryHandle>;
  readonly resourceManager: ResourceManager<MemoryHandle>;
  readonly #name: string;
  readonly #options: MemoryPoolOptions;
  readonly #connections = new Set<Connection>();
  readonly #neverPrepared = new Map<string, Connection>();
  #isKilled = false;

  constructor(database: MemoryDatabase, options: MemoryPoolOptions = {}) {
    this.database = database;
    this.#name = database.name;
    this.#options = options;
    const isTransient = (error: unknown): boolean => transientCodes.has(Object(error).code);
    const isConflict = (error: unknown): boolean => String(Object(error).code).startsWith("40");
    this.adapter = { ...this.#adapter(), isTransient, isConflict };
    this.resourceManager = { ...this.#resourceManager(), isTransient, isConflict };
  }

  /** The program dies: its open transactions roll back, and every later call fails. */
  kill(): void {
    this.#isKilled = true;
    for (const connection of [...this.#connections]) this.#close(connection);
  }

  #adapter(): DatabaseAdapter<MemoryHandle> {
    const fingerprint = () =>
      this.#alone("fingerprint", ({ database }) => `${database.fingerprint}`);
    return {
      decider: this.#name,
      ...(this.database.fingerprint !== undefined && { fingerprint }),
      begin: async () => {
        const connection = await this.#begin();
        return {
          db: this.#handle(connection),
          prepare: (ids) => this.#send(connection, "write rows", () => this.#rows(connection, ids)),
          fingerprint: () => connection.database.fingerprint,
          commit: () =>
            this.#finish(connection, "commit", () =>
              connection.database.commit(connection.transaction),
            ),
          rollback: () => this.#rollback(connection),
        };
      },
      outcome: (txnId, wanted) =>
        this.#alone("outcome", (connection) => {
          refuseCopy(connection.database, wanted);
          return this.#outcome(connection, txnId);
        }),
      rows: (after = "", wanted) =>
        this.#alone("rows", ({ database }) => {
          refuseCopy(database, wanted);
          if (after !== "" && !this.#has("pagesRows")) return [];
          const rows = database.outcomeRows().filter(({ txnId }) => txnId > after);
          const page = rows.slice(0, this.#options.pageRows ?? 100);
          if (this.#has("byteOrder")) return page;
          return page.sort((a, b) => a.txnId.localeCompare(b.txnId, "en"));
        }),
      forget: (txnIds) =>
        this.#alone("forget", async ({ database, transaction }) => {
          for (const { txnId } of database.outcomeRows()) {
            if (this.#has("forgetsNamed") && !txnIds.includes(txnId)) continue;
            await database.write(transaction, `outcome/${txnId}`, () => undefined);
          }
        }),
    };
  }

  async #rows(connection: Connection, txnIds: readonly string[]): Promise<void> {
    const { database, transaction } = connection;
    if (transaction.state !== "open") {
      if (this.#has("checksOpen")) throw new SqlError("25P01", "the transaction is not open");
      // Some drivers begin a new transaction by themselves.
      transaction.state = "open";
    }
    this.#checkDatabase(database);
    const writer = this.#has("rowInTransaction") ? transaction : database.begin();
    for (const txnId of this.#has("allRows") ? txnIds : txnIds.slice(0, 1)) {
      await database.write(writer, `outcome/${txnId}`, (state) => {
        if (state === undefined) return "commit";
        throw new SqlError("23505", `there is a row for ${txnId} already`);
      });
    }
    if (writer !== transaction) database.commit(writer);
    transaction.isSynchronous ||= this.#has("durable");
    if (this.#has("idleLimit")) transaction.idleLimitMs = this.#options.idleLimitMs ?? 30_000;
  }

  async #outcome({ database, transaction }: Connection, txnId: string): Promise<Outcome> {
    const key = `outcome/${txnId}`;
    if (database.isStandby || !this.#has("askByWriting")) {
      return (database.read(key) ?? "rollback") as Outcome;
    }
    transaction.isSynchronous ||= this.#has("durableOutcome");
    const state = (old?: string): string => (this.#has("keepsRow") && old) || "rollback";
    const { lockTimeoutMs = 1_000 } = this.#options;
    return (await database.write(transaction, key, state, lockTimeoutMs)) as Outcome;
  }

  #resourceManager(): ResourceManager<MemoryHandle> {
    const prefix = (decider: string): string => (this.#has("ownDecider") ? `${decider} ` : " ");
    const finish = (state: Outcome) => (decider: string, txnId: string, wanted?: string) =>
      this.#alone(`${state} prepared`, ({ database }) => {
        refuseCopy(database, wanted);
        const globalId = prefix(decider) + txnId;
        const open = this.#neverPrepared.get(globalId);
        if (open?.transaction.state === "open") database.prepare(open.transaction, globalId);
        this.#neverPrepared.delete(globalId);
        if (database.finishPrepared(globalId, state) || this.#has("absentIsSuccess")) return;
        throw new SqlError("42704", `${txnId} is not prepared`);
      });
    return {
      name: this.#name,
      begin: async () => {
        const connection = await this.#begin();
        return {
          db: this.#handle(connection),
          fingerprint: () => connection.database.fingerprint,
          prepare: (decider, txnId, fingerprint) => {
            connection.transaction.preparedFor = fingerprint;
            return this.#prepare(connection, prefix(decider) + txnId);
          },
          abort: () => this.#rollback(connection),
        };
      },
      commit: finish("commit"),
      rollback: finish("rollback"),
      isPreparedFor: (decider, txnId, fingerprint) =>
        this.#alone("list prepared", ({ database }) => {
          const globalId = prefix(decider) + txnId;
          const found =
            database.preparedTransaction(globalId) ??
            this.#neverPrepared.get(globalId)?.transaction;
          return found && (found.preparedFor ?? fingerprint) === fingerprint;
        }),
      prepared: (decider) =>
        this.#alone("list prepared", ({ database }) =>
          [...database.preparedIds(), ...this.#neverPrepared.keys()]
            .filter((globalId) => globalId.startsWith(prefix(decider)))
            .map((globalId) => globalId.slice(prefix(decider).length)),
        ),
    };
  }

  async #prepare(connection: Connection, globalId: string): Promise<void> {
    const { database, transaction } = connection;
    if (!this.#has("durablePrepare")) return void this.#neverPrepared.set(globalId, connection);
    await this.#finish(connection, "prepare", () => {
      this.#checkDatabase(database);
      if (!this.#has("twoPhases")) return database.commit(transaction);
      return database.prepare(transaction, globalId) || !this.#has("checksOpen");
    });
  }

  #handle(connection: Connection): MemoryHandle {
    const { database, transaction } = connection;
    const run = <T>(work: (own: ServerTransaction) => T | Promise<T>): Promise<T> => {
      if (transaction.state === "ended") {
        return this.#alone("sql", (alone) => work(alone.transaction));
      }
      return this.#send(connection, "sql", () => {
        if (transaction.state === "failed") throw new SqlError("25P02", "the transaction failed");
        return work(transaction);
      });
    };
    return {
      insert: (table, value) =>
        run(async (own) => {
          await database.write(own, `table/${table}/${database.nextSerial()}`, () => value);
        }),
      add: async (name, by) => {
        const sum = (value?: string): string => String(Number(value ?? 0) + by);
        return Number(await run((own) => database.write(own, `counter/${name}`, sum)));
      },
      read: (name) => run((own) => Number(database.read(`counter/${name}`, own) ?? 0)),
      fail: (code = "22012") => run(() => Promise.reject(new SqlError(code, "a statement failed"))),
      violateDeferredConstraint: () =>
        run((own) => {
          own.violatesDeferredConstraint = true;
        }),
      rollback: () => this.#send(connection, "sql", () => database.end(transaction, "ended")),
    };
  }

  #has(duty: Duty): boolean {
    return this.#options.without?.includes(duty) !== true;
  }

  #checkDatabase({ name, isStandby }: MemoryDatabase): void {
    if (name !== this.#name && this.#has("sameDatabase")) {
      throw failure("database_mismatch", `the connection leads to ${name}, not to ${this.#name}`);
    }
    if (isStandby && this.#has("noStandby")) {
      throw failure("database_unusable", `${name} is a read-only standby`);
    }
  }

  #connect(): Connection {
    if (this.#isKilled) throw connectionLost();
    const { database } = this;
    const connection = { database, transaction: database.begin(), isBroken: false };
    this.#connections.add(connection);
    return connection;
  }

  #close(connection: Connection): void {
    const { database, transaction } = connection;
    connection.isBroken = true;
    this.#connections.delete(connection);
    if (transaction.state !== "prepared") database.end(transaction, "lost");
  }

  async #begin(): Promise<Connection> {
    if (!this.database.takesPrograms) throw connectionLost();
    const connection = this.#connect();
    await this.#send(connection, "begin", () => {});
    return connection;
  }

  /** One statement in a transaction of its own. */
  async #alone<T>(statement: Statement, work: (on: Connection) => T | Promise<T>): Promise<T> {
    const connection = this.#connect();
    return await this.#send(connection, statement, async () => {
      try {
        this.#checkDatabase(connection.database);
        const result = await work(connection);
        if (!connection.database.commit(connection.transaction)) throw connectionLost();
        return result;
      } finally {
        this.#close(connection);
      }
    });
  }

  /** The last statement of a transaction. `work` returns false if that was rolled back instead. */
  async #finish(connection: Connection, statement: Statement, work: () => boolean): Promise<void> {
    await this.#send(connection, statement, () => {
      try {
        if (!work()) throw new SqlError("25P02", `the ${statement} was answered with a rollback`);
      } catch (error) {
        if (!(error instanceof SqlError) || this.#has("checksCommit")) throw error;
      } finally {
        this.#close(connection);
      }
    });
  }

  async #rollback(connection: Connection): Promise<void> {
    await this.#finish(connection, "rollback", () => true).catch(() => {});
  }

  /** One round trip, with its latency and its fault. */
  async #send<T>(on: Connection, statement: Statement, work: () => T | Promise<T>): Promise<T> {
    if (on.isBroken) throw connectionLost();
    const fault = this.#options.fault?.(statement);
    await this.#options.travel?.(statement, "request");
    if (fault === undefined) {
      return await this.#execute(on, work).finally(() =>
        this.#options.travel?.(statement, "response"),
      );
    }
    const arrive = async (): Promise<void> => {
      if (fault !== "lost request") await this.#execute(on, work).catch(() => {});
      this.#close(on);
    };
    on.isBroken = true;
    if (typeof fault === "string") await arrive();
    else {
      // A request that is on its way arrives even if its program dies meanwhile.
      this.#connections.delete(on);
      on.database.clock.schedule(fault.lateMs, () => void arrive());
    }
    throw connectionLost();
  }

  async #execute<T>(connection: Connection, work: () => T | Promise<T>): Promise<T> {
    const { database, transaction } = connection;
    transaction.idleTimer?.cancel();
    if (transaction.state === "lost") {
      this.#close(connection);
      throw connectionLost();
    }
    try {
      return await work();
    } catch (error) {
      if (transaction.state === "open") database.end(transaction, "failed");
      throw error;
    } finally {
      if (transaction.state === "open" && transaction.idleLimitMs !== undefined) {
        const end = (): void => database.end(transaction, "lost");
        transaction.idleTimer = database.clock.schedule(transaction.idleLimitMs, end);
      }
    }
  }
}
