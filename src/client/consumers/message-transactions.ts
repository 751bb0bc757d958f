/** The transactions of one worker of a consumer: one for each message. */
import { ForbiddenError } from "../../api/errors.ts";
import type { Message } from "../queue/message.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import type { SubscribeOptions } from "../queue/queue-types.ts";
import { RunningTransaction, type RunOptions, runOptions } from "../txn/running-transaction.ts";
import type { HandlerFailure, HandlerTransactions } from "../txn/txn-ports.ts";

/** What is the same with and without a database. */
export abstract class MessageTransactions<Tx extends RunningTransaction>
  implements HandlerTransactions
{
  tx: Tx | undefined;
  mustPause = false;
  protected readonly client: QueueCalls;

  constructor(client: QueueCalls) {
    this.client = client;
  }

  protected abstract begin(options: RunOptions, signal: AbortSignal): Tx | Promise<Tx>;

  /** Whether an error of the checks before the commit counts against the message. */
  protected abstract isFailure(error: unknown): boolean;

  protected abstract commit(tx: Tx, message: Message): Promise<void>;

  /** A subscription would put all messages into one transaction. */
  async *messages(
    queue: string,
    options: SubscribeOptions,
    signal: AbortSignal,
  ): AsyncGenerator<Message> {
    const method = options.withState === true ? "dequeueWithState" : "dequeue";
    const { namespace, owner, visibilityMs, waitMs, onCloseDelayMs } = options;
    const request = { namespace, owner, visibilityMs, waitMs, onCloseDelayMs, signal };
    for (;;) {
      const tx = await this.begin(runOptions(this.client.options.clock, { owner }, 1), signal);
      const message = (await tx[method](queue, request).catch(async (error: unknown) => {
        // This returns a message whose delivery we never saw.
        await tx.rollBack();
        throw error;
      })) as Message | null;
      if (message === null) return;
      // The consumer extends the message itself, also while the handler blocks the event loop.
      await message.extender?.stop();
      message.extender = undefined;
      this.tx = tx;
      yield message;
    }
  }

  async settle(message: Message, failure: HandlerFailure | undefined): Promise<void> {
    const { tx } = this;
    if (tx === undefined) throw new Error("no message was dequeued");
    if (failure !== undefined || message.settled) {
      return await this.giveBack(tx, message, failure ?? { failed: false, error: undefined });
    }
    await message.stageResult().catch(async (error: unknown) => {
      await this.giveBack(tx, message, { failed: false, error });
      throw error;
    });
    // Until the decision, a nack can still count the failure and delay the next delivery.
    await tx.checkCommit().catch(async (error: unknown) => {
      await this.giveBack(tx, message, { failed: this.isFailure(error), error });
      throw error;
    });
    await this.commit(tx, message);
  }

  /** The nack comes first, because a rollback counts no failure and makes no pause. */
  protected async giveBack(tx: Tx, message: Message, failure: HandlerFailure): Promise<void> {
    await message.giveBack(failure).finally(() => tx.rollBack());
  }
}

/** For a consumer with `transaction`: the store decides. */
export class StoreMessages extends MessageTransactions<RunningTransaction> {
  protected override begin(options: RunOptions): RunningTransaction {
    return new RunningTransaction(this.client, { ...options, refusesAcks: true });
  }

  /** A lost key counts too: a handler that blocks the event loop would lose it each time. */
  protected override isFailure(): boolean {
    return true;
  }

  protected override async commit(tx: RunningTransaction, message: Message): Promise<void> {
    try {
      await tx.commit();
    } catch (error) {
      if ((error as { outcomeUnknown?: boolean }).outcomeUnknown) throw error;
      // After a refusal the message is still ours. A missing right would fail every message, so
      // it ends the consumer instead.
      this.mustPause = error instanceof ForbiddenError;
      await this.giveBack(tx, message, { failed: !this.mustPause, error }).catch(() => {});
      throw error;
    }
  }
}
