/**
 * The SQL of one command. The library commits it; this class runs the statements that `lockd sql`
 * sends, and remembers the first failure, after which nothing may be committed.
 */
import type { Socket } from "node:net";
import type { Readable, Writable } from "node:stream";
import type { PoolClient } from "pg";
import { apiErrorOf, failure, LockdError } from "../../api/errors.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { SerialQueue } from "../../client/calls/serial-queue.ts";
import type { StoreTransaction } from "../../client/txn/txn-ports.ts";
import type { Recovery } from "../../features/sql/client/recovery.ts";
import { SqlTransaction } from "../../features/sql/client/sql-transaction.ts";
import { databaseFailure, sqlState } from "../../features/sql/platform/failures.ts";
import { describeFailure } from "../../platform/text.ts";
import type { SqlFailure, SqlRequest, Statement, StatementResult } from "./sql-socket.ts";
import { refuseStatement, runStatement } from "./statement.ts";

export class CommandSql {
  readonly #recovery: Recovery<PoolClient>;
  readonly #onFinish: () => void;
  readonly #transaction: SqlTransaction<PoolClient>;
  readonly #statements: SerialQueue;
  /** The statements that are waiting or running. */
  #unfinished = 0;
  #db: PoolClient | undefined;
  /** Why the connection broke. The driver tells later statements only that it is broken. */
  #lost: Error | undefined;
  #failure: LockdError | undefined;

  /** `onFinish` is called when no more statements may come. */
  constructor(recovery: Recovery<PoolClient>, txnId: string, ttlMs: number, onFinish: () => void) {
    this.#recovery = recovery;
    this.#onFinish = onFinish;
    this.#statements = new SerialQueue(recovery.clock);
    this.#transaction = new SqlTransaction(recovery, txnId, () => ttlMs);
  }

  get isBegun(): boolean {
    return this.#transaction.isBegun;
  }

  get couldNotBegin(): boolean {
    return this.#transaction.couldNotBegin;
  }

  /** Writes the rows to the socket, and returns the end of the response. Never rejects. */
  async respond(request: SqlRequest, socket: Socket): Promise<StatementResult | SqlFailure> {
    if ("error" in request) {
      this.#fail(apiErrorOf(request.error, request.detail));
      return request;
    }
    const killed = () => this.#cutOff("lockd sql was ended during a statement");
    socket.once("close", killed);
    this.#unfinished += 1;
    try {
      return await this.#statements.run(() => this.#run(request, socket));
    } catch (error) {
      const { code, detail } = describeFailure(this.#fail(error));
      return { error: code, detail };
    } finally {
      this.#unfinished -= 1;
      socket.off("close", killed);
    }
  }

  /**
   * Call when the command has ended. With `store`, it does all that can fail before that store is
   * prepared, within `msMax`, and `commit` follows. Without it, and after a failure, it rolls the
   * database back. @returns the failure
   */
  async finish(
    store: StoreTransaction | undefined,
    msMax: number,
  ): Promise<LockdError | undefined> {
    this.#onFinish();
    if (this.#unfinished > 0) this.#cutOff("a statement was still running when the command ended");
    if (store !== undefined && this.#failure === undefined && this.isBegun) {
      const timer = this.#recovery.clock.schedule(msMax, () =>
        this.#cutOff(
          "the database had not checked the deferred constraints when the lease ran out",
        ),
      );
      await this.#transaction.writeRows([store]).catch((error: unknown) => this.#fail(error));
      timer.cancel();
    }
    if (store === undefined || this.#failure !== undefined) await this.#transaction.rollBack();
    return this.#failure;
  }

  /** Commits the database and the store. @throws LockdError, also with `outcomeUnknown` */
  async commit(): Promise<void> {
    await this.#transaction.commit().catch((error: unknown) => {
      throw this.#named(error);
    });
  }

  /** Ends whatever the database is doing. If that is the `COMMIT`, its outcome is looked up. */
  abandon(): void {
    this.#fail(failure("txn_conflict", "the worker was stopped before the database had finished"));
  }

  async #run(statement: Statement, socket: Socket): Promise<StatementResult> {
    this.#assertNotFailed();
    refuseStatement(statement.text);
    return await this.#transaction.sql((db) => {
      this.#db ??= db.on("error", (error) => {
        this.#lost ??= error;
      });
      this.#assertNotFailed();
      if (this.#lost !== undefined) throw this.#lost;
      const rows = new RowBatches(db.connection.stream, socket);
      return runStatement(db, statement, (row) => rows.add(row)).finally(() => rows.end());
    });
  }

  #assertNotFailed(): void {
    if (this.#failure === undefined) return;
    const { code, detail } = describeFailure(this.#failure);
    throw apiErrorOf(code, `not run, because an earlier lockd sql has failed: ${detail}`);
  }

  #cutOff(why: string): void {
    this.#fail(failure("sql_failed", why));
  }

  /** Closing the connection frees its locks at once, and ends a statement that hangs. */
  #fail(cause: unknown): LockdError {
    const error = this.#named(cause);
    this.#failure ??= error;
    this.#db?.end().catch(() => {});
    return error;
  }

  /** Gives an error of the driver its code. */
  #named(cause: unknown): LockdError {
    const state = cause instanceof LockdError ? undefined : sqlState(cause);
    if (state === undefined) return databaseFailure(cause);
    const { detail, hint } = cause as { readonly detail?: string; readonly hint?: string };
    const text = [`${reasonOf(cause)} (SQLSTATE ${state})`, detail, hint]
      .filter(Boolean)
      .join("; ");
    if (!this.#transaction.isTransient(cause)) return failure("sql_failed", text, { cause });
    return state.startsWith("40")
      ? failure("txn_conflict", text, { cause })
      : databaseFailure(cause);
  }
}

/**
 * Writes the rows of one read from the database together, and reads on only when they have been
 * taken. So a large result neither piles up in memory nor keeps the event loop from renewals.
 */
export class RowBatches {
  readonly #source: Readable;
  readonly #target: Writable;
  #batch = "";

  constructor(source: Readable, target: Writable) {
    this.#source = source;
    this.#target = target;
  }

  add(row: string): void {
    if (this.#batch === "") {
      this.#source.pause();
      setImmediate(() => this.#flush());
    }
    this.#batch += `${row}\n`;
  }

  /** The next statement must not depend on the reader of this one. */
  end(): void {
    this.#flush();
    this.#source.resume();
  }

  #flush(): void {
    if (this.#batch !== "") this.#target.write(this.#batch, () => this.#source.resume());
    this.#batch = "";
  }
}
