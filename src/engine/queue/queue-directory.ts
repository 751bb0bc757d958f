/** The queues this process has in memory, with counts of their consumers and deliveries. */
import { failure } from "../../api/errors.ts";
import type { QueueConsumers } from "../ports/metrics.ts";
import { LiveQueue, type LiveQueuePorts } from "./live-queue.ts";
import type { Message, MessageAt, QueueId } from "./message.ts";

/** Queues one process keeps in memory; idle ones are evicted, and if none is idle: `queue_busy`. */
const trackedQueuesMax = 10_000;

export class QueueDirectory {
  readonly #ports: LiveQueuePorts;
  /** Least recently used first, so that the first idle one is the one to evict. */
  readonly #queues = new Map<string, LiveQueue>();
  /** Lease expiry (Unix seconds) of this process's deliveries, by message id. */
  readonly #held = new Map<string, number>();
  /** Consumers waiting or trying, over all queues. */
  consumers = 0;

  constructor(ports: LiveQueuePorts) {
    this.#ports = ports;
  }

  /** The queues at which consumers wait right now, and how many. */
  waiting(): QueueConsumers["queues"] {
    return [...this.#queues.values()]
      .filter(({ line }) => line.length > 0)
      .map(({ target, line }) => ({ ...target, waiting: line.length }));
  }

  /** How many of this process's deliveries are still leased. */
  liveLeases(nowUnix: number): number {
    for (const [messageId, expiresAtUnix] of this.#held) {
      if (expiresAtUnix <= nowUnix) this.#held.delete(messageId);
    }
    return this.#held.size;
  }

  /**
   * Runs `use` with the queue, which is not evicted meanwhile.
   * @throws queue_busy when too many queues are in use
   */
  async with<Answer>(target: QueueId, use: (queue: LiveQueue) => Promise<Answer>): Promise<Answer> {
    const queue = this.#open(target);
    queue.users += 1;
    try {
      return await use(queue);
    } finally {
      queue.users -= 1;
    }
  }

  /** As `with`, but counts toward the limit on concurrent consumers. @throws queue_busy */
  async withConsumer<Answer>(
    target: QueueId,
    use: (queue: LiveQueue) => Promise<Answer>,
  ): Promise<Answer> {
    const { consumersMax } = this.#ports.settings;
    if (this.consumers >= consumersMax) throw busy(`${consumersMax} consumers wait here already`);
    this.consumers += 1;
    try {
      return await this.with(target, use);
    } finally {
      this.consumers -= 1;
    }
  }

  peek(target: QueueId): LiveQueue | undefined {
    return this.#queues.get(keyOf(target));
  }

  /** This process wrote a message; undefined: it is gone. */
  changed(at: MessageAt, message: Message | undefined): void {
    if (message?.lease === undefined) this.#held.delete(at.messageId);
    else this.#held.set(at.messageId, message.lease.expiresAtUnix);
    this.peek(at)?.changed(at.messageId, message);
  }

  /** Called when another process has written to the store. */
  storeChanged(): void {
    if (!this.#ports.settings.usesWatch) return;
    for (const queue of this.#queues.values()) queue.storeChanged();
  }

  failAll(error: () => unknown): void {
    for (const queue of this.#queues.values()) queue.line.failAll(error);
  }

  close(): void {
    for (const queue of this.#queues.values()) queue.close();
  }

  #open(target: QueueId): LiveQueue {
    const key = keyOf(target);
    const known = this.#queues.get(key);
    if (known === undefined && this.#queues.size >= trackedQueuesMax) this.#makeRoom();
    const queue = known ?? new LiveQueue(target, this.#ports);
    this.#queues.delete(key);
    this.#queues.set(key, queue);
    return queue;
  }

  #makeRoom(): void {
    for (const [key, queue] of this.#queues) {
      if (!queue.isIdle) continue;
      queue.close();
      this.#queues.delete(key);
      return;
    }
    throw busy(`${trackedQueuesMax} queues are in use here already`);
  }
}

function busy(detail: string): Error {
  return failure("queue_busy", detail, { retryAfterMs: 1000 });
}

function keyOf({ namespace, queue }: QueueId): string {
  return `${namespace}/${queue}`;
}
