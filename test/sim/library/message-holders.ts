/** Each public way to hold a message. Every delivery has a mark, which its ack gives the ledger. */
import type {
  ConsumerContext,
  ConsumerGroup,
} from "../../../src/client/consumers/consumer-types.ts";
import type { QueueMessage } from "../../../src/client/queue/queue-types.ts";
import { mintTxnId } from "../../../src/client/txn/own-txn.ts";
import type { TransactionMessage } from "../../../src/client/txn/txn-types.ts";
import type { Transaction } from "../../../src/client/types.ts";
import { drawLeaseMs, Holder, type Step } from "./holder.ts";
import { WorkFailed } from "./key-calls.ts";
import { messageWays } from "./plan.ts";
import { Aborted, type Program } from "./program.ts";
import type { Stage } from "./stage.ts";

const queue = "tasks";

/** How long a program waits for a message. */
const waitMs = 5_000;

/** Sends a message, and takes what the queue has. No message dies, so only an ack removes one. */
export async function holdMessage(stage: Stage, program: Program): Promise<void> {
  const way = program.rng.pick(messageWays);
  try {
    await program.client.enqueue(queue, {}, { maxAttempts: 100, maxDeliveries: 0 });
    await new Receiver(stage, program, way)[way]();
  } catch (error) {
    stage.oracle.onError(error);
  }
}

class Receiver {
  readonly #stage: Stage;
  readonly #program: Program;
  readonly #way: (typeof messageWays)[number];
  readonly #terms: { owner: string; visibilityMs: number; onCloseDelayMs: number };
  readonly #signal: AbortSignal;
  readonly #handled = Promise.withResolvers<void>();

  constructor(stage: Stage, program: Program, way: (typeof messageWays)[number]) {
    this.#stage = stage;
    this.#program = program;
    this.#way = way;
    const visibilityMs = drawLeaseMs(stage, program);
    this.#terms = { owner: program.name, visibilityMs, onCloseDelayMs: 200 };
    this.#signal = program.ownSignal();
  }

  async dequeue(): Promise<void> {
    const message = await this.#program.client.dequeue(queue, this.#request());
    if (message === null) return;
    await this.#settle(message);
    if (!message.settled) await message[this.#program.rng.pick(["nack", "defer"] as const)]();
  }

  async dequeueWithState(): Promise<void> {
    await using message = await this.#program.client.dequeueWithState(queue, this.#request());
    if (message !== null) await this.#settle(message);
  }

  async dequeueBatch(): Promise<void> {
    const request = { ...this.#request(), pageSize: 3 };
    const messages = await this.#program.client.dequeueBatch(queue, request);
    await Promise.all(messages.map((message) => this.#settle(message)));
    for (const message of messages) await message.close();
  }

  async messageIds(): Promise<void> {
    const { client } = this.#program;
    const message = await client.dequeue(queue, this.#request());
    if (message === null) return;
    const { messageId, leaseId, fencingToken, metaEtag, txnId } = message;
    const ids = { queue, messageId, leaseId, fencingToken, txnId };
    const holder = this.#holderOf(message);
    const extend: Step = (options) => client.queues.extend({ ...ids, metaEtag }, options);
    const acking = holder.finish(this.#signal, [extend]).then(() => client.queues.ack(ids));
    await this.#stage.oracle.follow(holder.call, acking);
  }

  /** The ack commits the key too. */
  async dequeueWithTxnId(): Promise<void> {
    const { client, clock } = this.#program;
    const txnId = mintTxnId(clock.wallMs());
    this.#stage.oracle.txnIds.push(txnId);
    await using lease = await client.acquire({ ...this.#keyRequest(), txnId, autoKeepAlive: true });
    lease.rollbackOnDispose = true;
    const message = await client.dequeue(queue, { ...this.#request(), txnId, txnBound: true });
    // The program's own `close` may have rolled the transaction back, with this delivery.
    if (message?.txnId !== txnId || this.#program.releasesSessions) return;
    const holder = this.#holderOf(message);
    holder.leases = [lease];
    const acking = holder.finish(lease.signal, holder.changes([lease])).then(() => message.ack());
    await this.#stage.oracle.follow(holder.call, acking);
  }

  async txDequeue(): Promise<void> {
    const { client, rng } = this.#program;
    const { owner, visibilityMs } = this.#terms;
    const holder = new Holder(this.#stage, this.#program, this.#way);
    const method = rng.pick(["dequeue", "dequeueWithState"] as const);
    const work = async (tx: Transaction): Promise<void> => {
      const message = await tx[method](queue, { owner, visibilityMs, waitMs });
      if (message === null) throw new WorkFailed("the queue is empty");
      this.#holderOf(message, holder);
      await holder.handle(tx.signal, await this.#stepsIn(tx, holder, message));
    };
    await this.#stage.oracle.follow(holder.call, client.transaction(work, this.#signal));
  }

  async subscribeStream(): Promise<void> {
    for await (await using message of this.#program.client.subscribe(queue, this.#subscription())) {
      await this.#settle(message);
      break;
    }
  }

  subscribeHandler(): Promise<void> {
    const handler = (message: QueueMessage, signal: AbortSignal) => this.#settle(message, signal);
    return this.#program.client.subscribe(queue, this.#subscription(), handler);
  }

  consumer(): Promise<void> {
    return this.#consume({ handler: (context) => this.#handle(context) });
  }

  manualConsumer(): Promise<void> {
    const handler = ({ message, signal }: ConsumerContext) => this.#settle(message, signal);
    return this.#consume({ settle: "manual", handler });
  }

  typedWorker(transaction = false): Promise<void> {
    const tasks = this.#stage.code.defineQueue(this.#program.client, queue);
    const options = { ...this.#workerOptions(), transaction, signal: this.#signal };
    return this.#drainSoon(tasks.work((job) => this.#handle(job), options));
  }

  transactionalWorker(): Promise<void> {
    return this.typedWorker(true);
  }

  #request() {
    return { ...this.#terms, waitMs, signal: this.#signal };
  }

  #keyRequest() {
    const { owner, visibilityMs: ttlMs } = this.#terms;
    return { key: this.#program.rng.pick(["a", "b"]), owner, ttlMs, waitMs };
  }

  #subscription() {
    const { rng, clock } = this.#program;
    const ending = new AbortController();
    const end = (): void => ending.abort(new Aborted());
    clock.schedule(waitMs, end);
    this.#signal.addEventListener("abort", end);
    const { signal } = ending;
    return { ...this.#terms, prefetch: rng.pick([1, 2]), withState: rng.chance(0.3), signal };
  }

  #workerOptions() {
    const onError = ({ error }: { error: unknown }): void => this.#stage.oracle.onError(error);
    return { subscribe: this.#terms, withState: this.#program.rng.chance(0.3), onError };
  }

  #consume(own: { settle?: "manual"; handler(context: ConsumerContext): unknown }): Promise<void> {
    const configs = [{ ...this.#workerOptions(), ...own, queue }];
    const options = { signal: this.#signal };
    return this.#drainSoon(this.#stage.code.startConsumers(this.#program.client, configs, options));
  }

  async #drainSoon(started: ConsumerGroup): Promise<void> {
    await using group = started;
    await Promise.race([this.#handled.promise, this.#program.sleep(waitMs)]);
    await group.drain({ timeoutMs: 60_000 });
  }

  #holderOf(
    message: TransactionMessage,
    holder = new Holder(this.#stage, this.#program, this.#way),
  ): Holder {
    const { oracle } = this.#stage;
    oracle.jobBegins(this.#program, message);
    oracle.ledger.markAck(message, holder.call.mark);
    holder.call.places = [queue];
    // The messages of a batch are nacked only when all work has ended, maybe after the restart.
    if (this.#way !== "dequeueBatch") holder.leaseIds.add(message.leaseId);
    return holder;
  }

  /** A nack commits the state of a message, so that does not get the holder's mark. */
  #steps(holder: Holder, message: TransactionMessage): Step[] {
    const { state } = message;
    const work = state === undefined ? holder.plainReads() : holder.writes(state, "state");
    return [...work, (options) => message.extend(options)];
  }

  async #stepsIn(tx: Transaction, holder: Holder, message: TransactionMessage): Promise<Step[]> {
    this.#stage.oracle.txnIds.push(tx.txnId);
    const lease = await tx.acquire(this.#keyRequest());
    holder.takes(lease);
    return [...holder.changes([lease]), ...this.#steps(holder, message)];
  }

  /** Works on a message, and acks it if the work has finished. */
  async #settle(message: QueueMessage, signal = this.#signal): Promise<void> {
    const holder = this.#holderOf(message);
    const acking = holder.finish(signal, this.#steps(holder, message)).then(() => message.ack());
    await this.#stage.oracle.follow(holder.call, acking);
    this.#handled.resolve();
  }

  /** A handler whose return makes the library ack. It never hears whether that has succeeded. */
  async #handle({ message, signal, tx }: ConsumerContext & { tx?: Transaction }): Promise<void> {
    const holder = this.#holderOf(message);
    const { call } = holder;
    try {
      const steps = tx ? await this.#stepsIn(tx, holder, message) : this.#steps(holder, message);
      const isFinished = await holder.handle(signal, steps);
      call.heard = isFinished ? "unknown" : "failed";
      // A consumer that is stopped acks the message of a handler that returns.
      const isStopped = this.#signal.aborted || !this.#program.isWorking;
      holder.mayCommitUnfinished ||= !isFinished && isStopped;
    } catch (error) {
      call.heard = "failed";
      call.error = error;
      throw error;
    } finally {
      this.#handled.resolve();
    }
  }
}
