/**
 * A subscription streams deliveries, with at most a window of them unsettled. Without the window, a
 * slow consumer would have the whole queue leased into its buffers, and every lease would expire
 * unprocessed.
 */
import type { LockdCall } from "../../api/lockd.ts";
import type { Delivery, DeliveryStream, DequeueRequest } from "../../api/queues.ts";
import { DeliveryWindow, endMsOf } from "./delivery-window.ts";
import type { ConsumerDependencies } from "./dequeue.ts";
import { type Consumer, findReady, take, takeFirst, takeReady, withConsumer } from "./dequeue.ts";

/** Deliveries leased in one batch, if the window has room, so that they share one disk sync. */
const aheadMax = 16;

/** Milliseconds between polls of a full window's records when other processes may settle them. */
const recheckMs = 250;

/** Resolves with the first delivery. @throws as dequeue */
export function subscribe(
  deps: ConsumerDependencies,
  request: DequeueRequest,
  call: LockdCall,
): Promise<DeliveryStream> {
  return withConsumer(deps, request, call, async (consumer) => {
    // A subscription would outlast the drain, also in a transaction for which that waits.
    deps.refuseWhenDraining();
    const leavePool = deps.directory.streams.take(call);
    try {
      const first = await takeFirst(consumer, call.waitSignal ?? call.signal);
      return new Subscription(consumer, first, call, leavePool);
    } catch (error) {
      leavePool();
      throw error;
    }
  });
}

class Subscription implements DeliveryStream {
  readonly #consumer: Consumer;
  readonly #reader: LockdCall["reader"];
  readonly #signals: readonly AbortSignal[];
  readonly #stopped = new AbortController();
  readonly #window: DeliveryWindow;
  readonly #leaveQueue: () => void;
  readonly #leavePool: () => void;
  /** Deliveries that are leased but not yet read by the consumer. */
  #ahead: Delivery[];

  /** No more deliveries: the stream ends cleanly, also while its window is full. */
  readonly #stop = (): void => {
    this.#stopped.abort();
    this.#window.isClosed = true;
    this.#window.wake();
  };

  constructor(
    consumer: Consumer,
    first: Delivery,
    { signal, reader }: LockdCall,
    leavePool: () => void,
  ) {
    const { deps, queue } = consumer;
    this.#consumer = consumer;
    this.#reader = reader;
    this.#ahead = [first];
    this.#leaveQueue = queue.watch();
    this.#leavePool = leavePool;
    this.#window = new DeliveryWindow(queue.windows, deps.clock, consumer.request);
    this.#window.add(first);
    this.#signals = signal === undefined ? [deps.drained] : [deps.drained, signal];
    for (const one of this.#signals) one.addEventListener("abort", this.#stop, { once: true });
    if (this.#signals.some(({ aborted }) => aborted)) this.#stop();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery> {
    try {
      for (let next = await this.#next(); next !== undefined; next = await this.#next()) {
        yield next;
      }
    } finally {
      await this.close();
    }
  }

  async close(): Promise<void> {
    const unread = this.#ahead.splice(0);
    this.#stop();
    this.#leaveQueue();
    this.#leavePool();
    for (const { messageId } of this.#window.deliveries) this.#window.remove(messageId);
    for (const one of this.#signals) one.removeEventListener("abort", this.#stop);
    const { records } = this.#consumer.deps;
    // The consumer never saw these, so requeue them without waiting for their leases to expire.
    await Promise.allSettled(unread.map((delivery) => records.giveBack(delivery)));
  }

  /** The next delivery, or undefined at the end of the stream. */
  async #next(): Promise<Delivery | undefined> {
    const { waitMs } = this.#consumer.request;
    while (!this.#stopped.signal.aborted) {
      const next = this.#ahead.shift();
      if (next !== undefined) {
        if (endMsOf(next) > this.#nowMs()) return next;
        await this.#giveBackExpired(next);
      } else if (this.#hasRoom()) {
        if (!(await this.#take())) return undefined;
      } else {
        // A no-wait subscription waits for room only while another message is ready. Otherwise the
        // last delivery's lease would expire and the stream would deliver that message again.
        if (waitMs === 0 && !(await this.#hasMore())) return undefined;
        // Check again: the window may have opened, or the stream stopped, during the await.
        if (!this.#hasRoom() && !this.#stopped.signal.aborted) await this.#roomInWindow();
      }
    }
    return undefined;
  }

  /**
   * Under a rate nothing is sent ahead, because deliveries that wait at a busy client would start
   * in a burst. Without a reader the consumer is in this process, and has just asked for a message.
   */
  #hasRoom(): boolean {
    const { queue, request } = this.#consumer;
    const { size } = this.#window;
    if (size >= request.pageSize) return false;
    if (size === 0 || !queue.config.hasRate || this.#reader === undefined) return true;
    return this.#reader.isWaiting?.(() => this.#window.wake()) === true;
  }

  /** Leases the ready messages, or else the next to arrive. False when the stream should end. */
  async #take(): Promise<boolean> {
    const { deps, request, payloadBytesMax: bytesMax } = this.#consumer;
    const waitMs = request.waitMs === 0 ? 0 : undefined;
    const { signal } = this.#stopped;
    const count = Math.min(request.pageSize - this.#window.size, aheadMax);
    try {
      const page = await deps.directory.with(request.target, async () => {
        const ready = count > 1 ? await takeReady(this.#consumer, count, { bytesMax }) : [];
        if (ready.length > 0) return ready;
        const one = await take(this.#consumer, { waitMs, signal });
        return one === undefined ? [] : [one];
      });
      for (const delivery of page) this.#window.add(delivery);
      this.#ahead.push(...page);
      // Closed meanwhile: give these back.
      if (signal.aborted) await this.close();
      return page.length > 0;
    } catch (error) {
      if (signal.aborted) return false;
      throw error;
    }
  }

  async #hasMore(): Promise<boolean> {
    const { queue } = this.#consumer;
    await queue.scans.scan();
    const { signal } = this.#stopped;
    const search = { choose: () => queue.head(), position: { hasScanned: true }, signal };
    // After a failure there may be more. The next `#take` reports it if it lasts.
    return findReady(this.#consumer, search, true).then(Boolean, () => true);
  }

  /** For a delivery whose lease expired while the consumer was busy with earlier ones. */
  async #giveBackExpired(delivery: Delivery): Promise<void> {
    this.#window.remove(delivery.messageId, delivery.leaseId);
    await Promise.allSettled([this.#consumer.deps.records.giveBack(delivery)]);
  }

  /** Waits until a delivery is settled or expires, or until it is time to poll the store. */
  async #roomInWindow(): Promise<void> {
    const { deps } = this.#consumer;
    const { exclusive } = deps.store.capabilities;
    const ends = this.#window.deliveries.map(({ endsAtMs }) => endsAtMs);
    // Other processes settle without notifying this one; a sole writer only waits for expiry.
    const waitMs =
      exclusive && ends.length > 0 ? Math.max(1, Math.min(...ends) - this.#nowMs()) : recheckMs;
    await this.#window.room(waitMs);
    if (!this.#hasRoom() && !exclusive && !this.#stopped.signal.aborted) await this.#recheck();
  }

  async #recheck(): Promise<void> {
    const { deps, request } = this.#consumer;
    for (const delivery of this.#window.deliveries) {
      const { messageId } = delivery;
      const at = { ...request.target, messageId };
      const stored = await deps.records.read(at).catch(() => "unknown" as const);
      if (stored === "unknown") return;
      const message = stored?.message;
      if (message?.lease?.id === delivery.leaseId) delivery.endsAtMs = message.notVisibleUntilMs;
      else this.#window.remove(messageId);
    }
  }

  #nowMs(): number {
    return this.#consumer.deps.clock.wallMs();
  }
}
