/** The database of `lockd run` or `lockd work`, and the socket by which commands reach it. */
import { once } from "node:events";
import { mkdir } from "node:fs/promises";
import { createServer, type Server, type Socket } from "node:net";
import path from "node:path";
import type { PoolClient } from "pg";
import { failure, LockdError } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import type { Recovery } from "../../features/sql/client/recovery.ts";
import { databaseFailure, sqlState } from "../../features/sql/platform/failures.ts";
import { socketPathBytesMax, usableSocketPath } from "../../platform/socket-path.ts";
import { describeFailure } from "../../platform/text.ts";
import { CommandSql } from "./command-sql.ts";
import { lastLine, requestBytesMax, type SqlRequest } from "./sql-socket.ts";

const readOnlyState = "25006";

export class CommandDatabase {
  /** Set by `listen`. */
  socketPath = "";
  readonly #recovery: Recovery<PoolClient>;
  /** The transactions whose commands are running, by id. */
  readonly #open = new Map<string, CommandSql>();
  #server: Server | undefined;
  /** True from a failure of the database until it has passed a check. */
  #isSuspect = false;

  constructor(recovery: Recovery<PoolClient>) {
    this.#recovery = recovery;
  }

  /** Only the directory's permissions keep other users out. @throws UsageError */
  async listen(directory: string): Promise<void> {
    this.socketPath = path.resolve(directory, "sql");
    try {
      await mkdir(directory, { recursive: true, mode: 0o700 });
      const usable = usableSocketPath(this.socketPath);
      if (usable === undefined) throw new Error(`it has ${socketPathBytesMax} bytes or more`);
      this.#server = createServer((socket) => this.#accept(socket)).listen(usable);
      await once(this.#server, "listening");
      // A connection that cannot be accepted fails in `lockd sql`.
      this.#server.on("error", () => {});
    } catch (error) {
      const text = `the socket ${this.socketPath} for lockd sql cannot be made`;
      throw new UsageError(`${text}: ${reasonOf(error)}; choose another directory`, error);
    }
  }

  /** Takes statements for this transaction until its `finish`. */
  open(txnId: string): CommandSql {
    const sql = new CommandSql(this.#recovery, txnId, () => this.#open.delete(txnId));
    this.#open.set(txnId, sql);
    return sql;
  }

  /**
   * Finds out whether a transaction has failed because of a conflict or of the database's
   * condition. In the second case `assertUsable` checks the database from now on, until it passes.
   */
  async reportFailure(error: unknown): Promise<{ readonly isTransient: boolean }> {
    if (error instanceof LockdError && error.code === "txn_conflict") return { isTransient: true };
    // The same error, such as a timeout, may concern one command or every transaction.
    const isOut = mayBeRestart(error) || (await this.#probe()) !== undefined;
    this.#isSuspect ||= isOut;
    return { isTransient: isOut };
  }

  /** @throws why the database cannot be used; database_unavailable if that may pass */
  async assertUsable(): Promise<void> {
    const error = this.#isSuspect ? await this.#probe() : undefined;
    this.#isSuspect = error !== undefined;
    if (error === undefined) return;
    // During a failover, the address may lead to a standby for a while.
    if (sqlState(error) !== readOnlyState) throw error;
    throw failure("database_unavailable", describeFailure(error).detail, { cause: error });
  }

  close(): void {
    this.#server?.close();
  }

  #probe(): Promise<LockdError | undefined> {
    return this.#recovery.probe().then(() => undefined, databaseFailure);
  }

  #accept(socket: Socket): void {
    const chunks: Buffer[] = [];
    socket.unref().on("error", () => {});
    socket.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      if (socket.bytesRead > requestBytesMax) socket.destroy();
      else if (chunk.includes("\n")) void this.#respond(socket, Buffer.concat(chunks.splice(0)));
    });
  }

  async #respond(socket: Socket, line: Buffer): Promise<void> {
    const request = orUndefined(() => JSON.parse(String(line)) as SqlRequest & { txn_id: string });
    const sql = this.#open.get(request?.txn_id ?? "");
    const over = { error: "txn_conflict", detail: "the transaction of this command has ended" };
    socket.end(lastLine((request && (await sql?.respond(request, socket))) ?? over));
  }
}

/**
 * A restart may be over by the time of the probe. A server that shuts down says so, and one that is
 * killed leaves an error of the driver without a state.
 */
function mayBeRestart(error: unknown): boolean {
  if (!(error instanceof LockdError) || error.code !== "database_unavailable") return false;
  const state = sqlState(error);
  return state === undefined ? error.cause !== undefined : /^57P0[123]$/.test(state);
}
