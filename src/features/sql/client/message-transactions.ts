/** The transactions of one worker of a consumer with a database: one for each message. */
import { LeaseLostError, LockdConfigError } from "../../../api/errors.ts";
import type { Message } from "../../../client/queue/message.ts";
import { meansMessageLost } from "../../../client/queue/message-fields.ts";
import type { SubscribeOptions } from "../../../client/queue/queue-types.ts";
import { runOptions } from "../../../client/txn/running-transaction.ts";
import type { HandlerFailure, HandlerTransactions } from "../../../client/txn/txn-ports.ts";
import { untilAborted } from "../../../platform/pause.ts";
import { type OpenedDatabase, RunningDatabaseTransaction } from "./database-transaction.ts";

export class DatabaseMessages<Handle> implements HandlerTransactions {
  readonly #database: OpenedDatabase<Handle>;
  #tx: RunningDatabaseTransaction<Handle> | undefined;
  #mustPause = false;

  constructor(database: OpenedDatabase<Handle>) {
    this.#database = database;
  }

  get tx(): RunningDatabaseTransaction<Handle> | undefined {
    return this.#tx;
  }

  get mustPause(): boolean {
    return this.#mustPause;
  }

  /** A subscription would put all messages into one transaction. */
  async *messages(
    queue: string,
    options: SubscribeOptions,
    signal: AbortSignal,
  ): AsyncGenerator<Message> {
    const database = this.#database;
    const method = options.withState === true ? "dequeueWithState" : "dequeue";
    const { namespace, owner, visibilityMs, waitMs, onCloseDelayMs } = options;
    const request = { namespace, owner, visibilityMs, waitMs, onCloseDelayMs, signal };
    for (;;) {
      // Otherwise an outage would use up the deliveries of the first message.
      if (this.#mustPause) await untilAborted(database.recovery.probe(), signal);
      this.#mustPause = false;
      const run = runOptions(database.client.options.clock, { owner }, 1);
      const tx = new RunningDatabaseTransaction(database, run);
      const message = (await tx[method](queue, request).catch(async (error: unknown) => {
        // This returns a message whose delivery we never saw.
        await tx.rollBack();
        throw error;
      })) as Message | null;
      if (message === null) return;
      // The consumer extends the message itself, also while the handler blocks the event loop.
      await message.extender?.stop();
      message.extender = undefined;
      this.#tx = tx;
      yield message;
    }
  }

  async settle(message: Message, failure: HandlerFailure | undefined): Promise<void> {
    const tx = this.#tx;
    if (tx === undefined) throw new Error("no message was dequeued");
    if (failure !== undefined || message.settled) {
      return await this.#giveBack(tx, message, failure ?? { failed: false, error: undefined });
    }
    await message.stageResult().catch(async (error: unknown) => {
      await this.#giveBack(tx, message, { failed: false, error });
      throw error;
    });
    // Until the prepare, a nack can still count the failure and delay the next delivery.
    await tx.checkCommit().catch(async (error: unknown) => {
      const isLost = error instanceof LeaseLostError || meansMessageLost(error);
      await this.#giveBack(tx, message, { failed: !isLost, error });
      throw error;
    });
    // The rollback of a failed commit returns the message at once.
    await tx.commit().catch((error: unknown) => {
      this.#mustPause = !tx.sqlTransaction.isConflict(error);
      throw error;
    });
  }

  async #giveBack(
    tx: RunningDatabaseTransaction<Handle>,
    message: Message,
    { failed, error }: HandlerFailure,
  ): Promise<void> {
    const { sqlTransaction: sql } = tx;
    const isConflict = sql.isConflict(error);
    await sql.rollBack();
    if (!isConflict && sql.isTransient(error)) {
      // The same error, such as a closed connection, may concern this message or all of them.
      await this.#database.recovery.probe().catch(() => {
        this.#mustPause = true;
      });
    }
    try {
      await message.giveBack({ failed: failed && !isConflict && !this.#mustPause, error });
    } finally {
      // The handler may have committed SQL by itself, and would do so again for every message.
      this.#mustPause ||= error instanceof LockdConfigError && error.outcomeUnknown;
      await tx.rollBack();
    }
  }
}
