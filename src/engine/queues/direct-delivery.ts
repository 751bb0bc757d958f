/**
 * Stores a new message already leased to a consumer that waits for it, which saves the delivery its
 * own write. Only a message that the consumer would have got next anyway is delivered this way.
 */
import type { Delivery } from "../../api/queues.ts";
import type { View, Write } from "../records/decision.ts";
import { type DeliveryDependencies, deliverAlong } from "./deliver.ts";
import { deliveryOf } from "./delivery-fields.ts";
import { isRunning } from "./delivery-window.ts";
import type { LiveQueue } from "./live-queue.ts";
import type { Message, MessageLocator, QueueId } from "./message.ts";
import type { ReservedConsumer } from "./waiting-consumers.ts";

/** The waiting consumers of one enqueue, from before its write until `end`. */
export class DirectDelivery {
  readonly #deps: DeliveryDependencies;
  readonly #target: QueueId;
  readonly #queue: LiveQueue | undefined;
  /** Each is reserved for the message at its own position. */
  readonly #consumers: ReservedConsumer[] = [];
  readonly #leavesMessages: boolean;

  constructor(deps: DeliveryDependencies, target: QueueId, messages: readonly Message[]) {
    const queue = deps.directory.peek(target);
    this.#deps = deps;
    this.#target = target;
    this.#queue = queue;
    if (queue !== undefined && queue.consumers.length > 0) this.#reserve(queue, messages);
    this.#leavesMessages = this.#consumers.length < messages.length;
    if (this.#leavesMessages) deps.directory.countEnqueue(target, 1);
  }

  #reserve(queue: LiveQueue, messages: readonly Message[]): void {
    const { config } = queue;
    // The messages of an earlier enqueue come first, even while they are being written.
    if (config.isRestricted || this.#deps.directory.isEnqueuing(queue.target)) return;
    if (queue.head() !== undefined) return;
    const highest = Math.max(...messages.map(({ priority }) => priority));
    for (const { priority, group, unique, payload, notVisibleUntilMs, enqueuedAtMs } of messages) {
      const isNext = priority === highest && !group && notVisibleUntilMs <= enqueuedAtMs;
      if (!isNext || unique !== undefined || payload.location.kind !== "inline") return;
      const consumer = queue.consumers.reserve(payload.size);
      if (consumer === undefined) return;
      this.#consumers.push(consumer);
    }
  }

  get hasConsumers(): boolean {
    return this.#consumers.length > 0;
  }

  /** What a batch with a lease depends on: that nobody has set a pause, rate or keep time. */
  get preconditions(): readonly Write[] {
    if (this.#queue === undefined) return [];
    const ofKeep = this.#deps.records.outcomes.preconditions(this.#target);
    return [this.#queue.config.whileUnrestricted, ...ofKeep];
  }

  /** The message at `index` with its lease; undefined if it is to be stored as it is. */
  lease(view: View, at: MessageLocator, message: Message, index: number) {
    const queue = this.#queue;
    const request = this.#consumers[index]?.request;
    if (queue === undefined || request === undefined) return undefined;
    const leased = deliverAlong(this.#deps, view, { queue, request }, { message, etag: "" });
    return leased && { message: leased.message, delivery: deliveryOf(at, leased, request) };
  }

  /** Hands out the durable deliveries, by position. The other consumers wait again. */
  end(deliveries: readonly (Delivery | undefined)[] = []): void {
    const { directory, clock } = this.#deps;
    if (this.#leavesMessages) directory.countEnqueue(this.#target, -1);
    for (const [index, { deliver }] of this.#consumers.entries()) {
      const delivery = deliveries[index];
      // A lease may have expired while it was being written.
      deliver(delivery && isRunning(delivery, clock) ? delivery : undefined);
    }
  }
}
