/** The transactions of one worker of a consumer with a database: one for each message. */
import { LeaseLostError, LockdConfigError } from "../../../api/errors.ts";
import { MessageTransactions } from "../../../client/consumers/message-transactions.ts";
import type { Message } from "../../../client/queue/message.ts";
import { meansMessageLost } from "../../../client/queue/message-fields.ts";
import { isPermanent } from "../../../client/queue/permanent-error.ts";
import { isFatal } from "../../../client/queue/retry-pauses.ts";
import type { RunOptions } from "../../../client/txn/running-transaction.ts";
import type { HandlerFailure } from "../../../client/txn/txn-ports.ts";
import { pause, untilAborted } from "../../../platform/pause.ts";
import { isRefusedConnection } from "../platform/failures.ts";
import { type OpenedDatabase, RunningDatabaseTransaction } from "./database-transaction.ts";

/** Without a delay, idle workers would use up the deliveries of a job that gets no connection. */
const refusedDelayMs = 1_000;

export class DatabaseMessages<Handle> extends MessageTransactions<
  RunningDatabaseTransaction<Handle>
> {
  /** Set if a handler has replaced the error of a refused connection. No restart counts that. */
  #awaitsDatabase = false;
  readonly #database: OpenedDatabase<Handle>;

  constructor(database: OpenedDatabase<Handle>) {
    super(database.client);
    this.#database = database;
  }

  protected override async begin(
    options: RunOptions,
    signal: AbortSignal,
  ): Promise<RunningDatabaseTransaction<Handle>> {
    // Otherwise an outage would use up the deliveries of the first message.
    if (this.mustPause) await untilAborted(this.#database.recovery.probe(), signal);
    this.mustPause = false;
    while (this.#awaitsDatabase) {
      this.#awaitsDatabase = await untilAborted(this.#isRefusing(), signal);
      if (this.#awaitsDatabase) await pause(this.client.options.clock, refusedDelayMs, signal);
      signal.throwIfAborted();
    }
    return new RunningDatabaseTransaction(this.#database, options);
  }

  #isRefusing(): Promise<boolean> {
    return this.#database.recovery.probe().then(() => false, isRefusedConnection);
  }

  protected override isFailure(error: unknown): boolean {
    return !(error instanceof LeaseLostError || meansMessageLost(error));
  }

  protected override async commit(tx: RunningDatabaseTransaction<Handle>): Promise<void> {
    // The rollback of a failed commit returns the message at once.
    await tx.commit().catch((error: unknown) => {
      this.mustPause = !tx.sqlTransaction.isConflict(error);
      throw error;
    });
  }

  protected override async giveBack(
    tx: RunningDatabaseTransaction<Handle>,
    message: Message,
    { failed, error }: HandlerFailure,
  ): Promise<void> {
    const { sqlTransaction: sql } = tx;
    const isConflict = sql.isConflict(error);
    await sql.rollBack();
    // These errors are the handler's own, and a pause for a fatal one would end the whole group.
    const isOwnFault = isPermanent(error) || isFatal(error);
    const isRefused = failed && sql.couldNotBegin && !isOwnFault;
    this.#awaitsDatabase = isRefused && !sql.isTransient(error);
    if (!isConflict && sql.isTransient(error)) {
      // The same error, such as a closed connection, may concern this message or all of them.
      await this.#database.recovery.probe().catch(() => {
        this.mustPause = true;
      });
    }
    const isCounted = failed && !isConflict && !isRefused && !this.mustPause;
    // The handler may have committed SQL by itself, and would do so again for every message.
    this.mustPause ||= error instanceof LockdConfigError && error.outcomeUnknown;
    const delayMs = isRefused ? refusedDelayMs : 0;
    await super.giveBack(tx, message, { failed: isCounted, error, delayMs });
  }
}
