/** The queues this process has in memory, with counts of their consumers and deliveries. */
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { QueueConsumers } from "../../ports/metrics.ts";
import { Pool } from "../pool.ts";
import { LiveQueue, type LiveQueuePorts } from "./live-queue.ts";
import type { Message, MessageLocator, QueueId } from "./message.ts";
import { workerAbsenceMsMax } from "./recent-workers.ts";

/** With this many queues in memory, idle ones are evicted. The pools bound those in use. */
const trackedQueuesMax = 10_000;

/** Queues that one eviction examines, so that it stays cheap while most are in use. */
const evictionChecksMax = 16;

/** Open subscriptions and queue watches; each keeps its queue in memory. */
const queueStreamsMax = 20_000;

const busy = { code: "queue_busy", details: { retryAfterMs: 1000 } } as const;

export class QueueDirectory {
  readonly #ports: LiveQueuePorts;
  /** Least recently used first, so that the first idle one is the one to evict. */
  readonly #queues = new Map<string, LiveQueue>();
  /** The queue that was opened last, which a batch looks up for each of its messages. */
  #last: LiveQueue | undefined;
  /** This process's deliveries, by message id. */
  readonly #held = new Map<string, { readonly expiresAtMs: number; readonly txnId: string }>();
  /** For each queue, the enqueues being written whose messages no consumer is reserved for. */
  readonly #enqueues = new BusyMap<string, number>();
  /** Consumers that wait for a message, over all queues. */
  readonly waits: Pool;
  /** Subscriptions and watches. */
  readonly streams: Pool;
  #observedSinceMs: number;

  constructor(ports: LiveQueuePorts & { readonly startedAt: number }) {
    const { consumersMax } = ports.settings;
    const streamsMax = Math.max(queueStreamsMax, consumersMax);
    this.#ports = ports;
    this.#observedSinceMs = ports.startedAt;
    this.waits = new Pool({ ...busy, size: consumersMax, what: "waiting consumers" });
    this.streams = new Pool({ ...busy, size: streamsMax, what: "subscriptions and queue watches" });
  }

  get consumers(): number {
    return this.waits.used;
  }

  /** For how long every worker that has called this process is on record. */
  get observedMs(): number {
    return this.#ports.clock.monotonicMs() - this.#observedSinceMs;
  }

  /** The queues at which consumers wait right now, and how many. */
  waiting(): QueueConsumers["queues"] {
    return [...this.#queues.values()]
      .filter(({ consumers }) => consumers.length > 0)
      .map(({ target, consumers }) => ({ ...target, waiting: consumers.length }));
  }

  /** How many of this process's deliveries are still leased. */
  liveLeases(nowMs: number): number {
    for (const [messageId, { expiresAtMs }] of this.#held) {
      if (expiresAtMs <= nowMs) this.#held.delete(messageId);
    }
    return this.#held.size;
  }

  /** When the last of them with this transaction id expires; 0 if there is none. */
  deliveriesEndMs(txnId: string): number {
    let endMs = 0;
    for (const held of this.#held.values()) {
      if (held.txnId === txnId) endMs = Math.max(endMs, held.expiresAtMs);
    }
    return endMs;
  }

  /** Runs `use` with the queue, which is not evicted meanwhile. */
  async with<Result>(target: QueueId, use: (queue: LiveQueue) => Promise<Result>): Promise<Result> {
    const queue = this.#open(target);
    queue.users += 1;
    try {
      return await use(queue);
    } finally {
      queue.users -= 1;
      queue.updateSubscription();
    }
  }

  peek(target: QueueId): LiveQueue | undefined {
    const last = this.#last;
    if (last?.target.queue === target.queue && last.target.namespace === target.namespace) {
      return last;
    }
    return this.#queues.get(keyOf(target));
  }

  countEnqueue(target: QueueId, change: 1 | -1): void {
    const key = keyOf(target);
    const count = (this.#enqueues.get(key) ?? 0) + change;
    if (count === 0) this.#enqueues.delete(key);
    else this.#enqueues.set(key, count);
  }

  isEnqueuing(target: QueueId): boolean {
    return this.#enqueues.get(keyOf(target)) !== undefined;
  }

  /** This process wrote a message; undefined: it is gone. */
  changed(at: MessageLocator, message: Message | undefined): void {
    if (message?.lease === undefined) this.#held.delete(at.messageId);
    else {
      const held = { expiresAtMs: message.notVisibleUntilMs, txnId: message.lease.txnId };
      this.#held.set(at.messageId, held);
    }
    this.peek(at)?.changed(at.messageId, message);
  }

  /** Called when another process has written to the store. */
  storeChanged(): void {
    if (!this.#ports.settings.usesWatch) return;
    for (const queue of this.#queues.values()) queue.storeChanged();
  }

  failAll(error: () => unknown): void {
    for (const queue of this.#queues.values()) queue.consumers.failAll(error);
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
    this.#last = queue;
    return queue;
  }

  #makeRoom(): void {
    let checks = 0;
    for (const [key, queue] of this.#queues) {
      this.#queues.delete(key);
      if (queue.isIdle) this.#evict(queue);
      else this.#queues.set(key, queue);
      checks += 1;
      if (checks === evictionChecksMax || this.#queues.size < trackedQueuesMax) return;
    }
  }

  #evict(queue: LiveQueue): void {
    queue.close();
    if (queue.workers.absentMs >= workerAbsenceMsMax) return;
    this.#observedSinceMs = this.#ports.clock.monotonicMs();
  }
}

function keyOf({ namespace, queue }: QueueId): string {
  return `${namespace}/${queue}`;
}
