/** The transactions of one worker of a consumer with a database: one for each message. */
import type { Message } from "../queue/message.ts";
import type { SubscribeOptions } from "../queue/queue-types.ts";
import { runOptions } from "../txn/running-transaction.ts";
import { type OpenedDatabase, RunningDatabaseTransaction } from "./database-transaction.ts";

/** Why a handler did not finish. `failed` is false if that is not the message's fault. */
export interface HandlerFailure {
  readonly failed: boolean;
  readonly error: unknown;
}

export class MessageTransactions<Handle> {
  readonly #database: OpenedDatabase<Handle>;
  /** The transaction of the latest message. */
  #tx: RunningDatabaseTransaction<Handle> | undefined;
  #isDatabaseSuspect = false;

  constructor(database: OpenedDatabase<Handle>) {
    this.#database = database;
  }

  get tx(): RunningDatabaseTransaction<Handle> | undefined {
    return this.#tx;
  }

  /** True from a failure of the database until it has been seen to work again. */
  get isDatabaseSuspect(): boolean {
    return this.#isDatabaseSuspect;
  }

  /** Dequeues each message in a new transaction. A subscription has one id for all of them. */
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
      if (this.#isDatabaseSuspect) await database.recovery.probe();
      this.#isDatabaseSuspect = false;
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

  /**
   * Commits the message's transaction, or returns the message and rolls back.
   * @throws the reason if the commit fails
   */
  async settle(message: Message, failure: HandlerFailure | undefined): Promise<void> {
    const tx = this.#tx;
    if (tx === undefined) throw new Error("no message was dequeued");
    if (failure !== undefined || message.settled) {
      return await this.#giveBack(tx, message, failure ?? { failed: false, error: undefined });
    }
    // Until the prepare, a nack can still count the failure and delay the next delivery.
    await tx.checkCommit().catch(async (error: unknown) => {
      await this.#giveBack(tx, message, { failed: !tx.isWorthRerun(error), error });
      throw error;
    });
    await tx.commit().catch((error: unknown) => {
      this.#isDatabaseSuspect = tx.isDatabaseFault(error);
      throw error;
    });
  }

  async #giveBack(
    tx: RunningDatabaseTransaction<Handle>,
    message: Message,
    { failed, error }: HandlerFailure,
  ): Promise<void> {
    this.#isDatabaseSuspect = tx.isDatabaseFault(error);
    try {
      await message.giveBack({ failed: failed && !this.#isDatabaseSuspect, error });
    } finally {
      await tx.rollBack();
    }
  }
}
