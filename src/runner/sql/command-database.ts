/** The database of `lockd run` or `lockd work`, and the socket by which commands reach it. */
import { once } from "node:events";
import { existsSync } from "node:fs";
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
import { ensurePrivateDirectory } from "../process/private-directory.ts";
import { CommandSql } from "./command-sql.ts";
import { lastLine, requestBytesMax, type SqlRequest } from "./sql-socket.ts";

const readOnlyState = "25006";

/** Milliseconds between checks that the socket is still there. */
const socketCheckMs = 500;

export class CommandDatabase {
  /** Set by `listen`. */
  socketPath = "";
  readonly #recovery: Recovery<PoolClient>;
  /** The transactions whose commands are running, by id. */
  readonly #open = new Map<string, CommandSql>();
  #server: Server | undefined;
  /** The first owner of the socket's directory. */
  #owner: number | undefined;
  #socketCheck: NodeJS.Timeout | undefined;
  #restoring: Promise<void> | undefined;
  /** True from a failure of the database until it has passed a check. */
  #isSuspect = false;

  constructor(recovery: Recovery<PoolClient>) {
    this.#recovery = recovery;
  }

  /** Only the directory's permissions keep other users out. @throws UsageError */
  async listen(directory: string): Promise<void> {
    this.socketPath = path.resolve(directory, "sql");
    await this.#bind();
    // If this fails, `lockd sql` fails and says so.
    const check = (): void => void this.restoreSocket().catch(() => {});
    this.#socketCheck = setInterval(check, socketCheckMs).unref();
  }

  /** Makes the socket again if a cleaner of /tmp has removed it. @throws UsageError */
  async restoreSocket(): Promise<void> {
    if (existsSync(this.socketPath)) return;
    this.#restoring ??= this.#bind().finally(() => {
      this.#restoring = undefined;
    });
    await this.#restoring;
  }

  /** Call this before the socket's directory is removed. */
  async close(): Promise<void> {
    clearInterval(this.#socketCheck);
    await this.#restoring?.catch(() => {});
    this.#server?.close();
  }

  async #bind(): Promise<void> {
    // Closing removes the socket's path, so it must come first. Open connections go on.
    this.#server?.close();
    try {
      this.#owner = await ensurePrivateDirectory(path.dirname(this.socketPath), this.#owner);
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
  open(txnId: string, ttlMs: number): CommandSql {
    const sql = new CommandSql(this.#recovery, txnId, ttlMs, () => this.#open.delete(txnId));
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
