/** The deliveries of one subscription that are not settled yet. */
import type { Caller } from "../../api/access.ts";
import type { Delivery } from "../../api/queues.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { Clock } from "../../ports/clock.ts";
import { unsteppedNowMs } from "../time/clock-steps.ts";
import type { Message } from "./message.ts";
import { type CheckedDequeue, type DeliveryClaim, isPlainConsumer } from "./requests.ts";

interface UnsettledDelivery {
  readonly window: DeliveryWindow;
  readonly messageId: string;
  readonly leaseId: string;
  readonly fencingToken: number;
  endsAtMs: number;
}

/** The windows of one queue's subscriptions, by message, so that a write visits only its own. */
export class DeliveryWindows {
  /** A message is in several windows only until the older ones notice that their lease is over. */
  readonly #unsettled = new BusyMap<string, readonly UnsettledDelivery[]>();

  add(one: UnsettledDelivery): void {
    this.#unsettled.set(one.messageId, [...(this.#unsettled.get(one.messageId) ?? []), one]);
  }

  remove(one: UnsettledDelivery): void {
    const others = this.#unsettled.get(one.messageId)?.filter((other) => other !== one) ?? [];
    if (others.length === 0) this.#unsettled.delete(one.messageId);
    else this.#unsettled.set(one.messageId, others);
  }

  /** The window that has this delivery. */
  of({ messageId, leaseId }: DeliveryClaim): DeliveryWindow | undefined {
    return this.#unsettled.get(messageId)?.find((one) => one.leaseId === leaseId)?.window;
  }

  /** A message was written, or (undefined) is gone: its delivery may be settled or extended. */
  changed(messageId: string, message: Message | undefined): void {
    for (const one of this.#unsettled.get(messageId) ?? []) {
      if (message?.lease?.id === one.leaseId) {
        // A full window sleeps until the earliest end that it knew of.
        if (message.notVisibleUntilMs < one.endsAtMs) one.window.wake();
        one.endsAtMs = message.notVisibleUntilMs;
      } else if (message === undefined || message.fencingToken >= one.fencingToken) {
        // A lower token means that the enqueue is reported after the delivery: nothing is settled.
        one.window.remove(messageId);
      }
    }
  }
}

export class DeliveryWindow {
  /** True once its subscription takes no more messages. */
  isClosed = false;
  readonly #request: CheckedDequeue;
  #isReserved = false;
  readonly #all: DeliveryWindows;
  readonly #clock: Clock;
  readonly #unsettled = new BusyMap<string, UnsettledDelivery>();
  #wake: (() => void) | undefined;

  constructor(all: DeliveryWindows, clock: Clock, request: CheckedDequeue) {
    this.#request = request;
    this.#all = all;
    this.#clock = clock;
  }

  get size(): number {
    return this.#unsettled.size + (this.#isReserved ? 1 : 0);
  }

  /**
   * Keeps the stream from taking the next message, which an ack is going to take. Returns the
   * subscription's request, or undefined if only the stream may deliver. With a wider window, the
   * response to the ack would overtake deliveries that are on their way.
   */
  reserve(caller: Caller | undefined): CheckedDequeue | undefined {
    const request = this.#request;
    if (this.#isReserved || request.pageSize > 1 || !isPlainConsumer(request)) return undefined;
    if (caller?.identity !== request.caller?.identity) return undefined;
    this.#isReserved = true;
    return request;
  }

  /** Counts the delivery that an ack has taken. */
  addReserved(delivery: Delivery): void {
    if (!this.isClosed) this.add(delivery);
  }

  endReservation(): void {
    this.#isReserved = false;
    this.wake();
  }

  get deliveries(): readonly UnsettledDelivery[] {
    return [...this.#unsettled.values()];
  }

  add(delivery: Delivery): void {
    const { messageId, leaseId, fencingToken } = delivery;
    const one = { window: this, messageId, leaseId, fencingToken, endsAtMs: endMsOf(delivery) };
    this.remove(messageId);
    this.#unsettled.set(messageId, one);
    this.#all.add(one);
  }

  /** With `leaseId`, only if the delivery is that of this lease. */
  remove(messageId: string, leaseId?: string): void {
    const one = this.#unsettled.get(messageId);
    if (one === undefined || (leaseId !== undefined && one.leaseId !== leaseId)) return;
    this.#unsettled.delete(messageId);
    this.#all.remove(one);
    this.wake();
  }

  /** Waits until a delivery is settled or `wake` is called, at most `waitMs`. */
  async room(waitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.schedule(waitMs, resolve);
    this.#wake = resolve;
    await promise;
    timer.cancel();
    const nowMs = this.#clock.wallMs();
    for (const one of this.#unsettled.values())
      if (one.endsAtMs <= nowMs) this.remove(one.messageId);
  }

  wake(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

export function endMsOf({ leaseExpiresAtMs, leaseExpiresAtUnix }: Delivery): number {
  return leaseExpiresAtMs ?? leaseExpiresAtUnix * 1000;
}

export function isRunning(delivery: Delivery, clock: Clock): boolean {
  const endsMs = endMsOf(delivery);
  return endsMs > unsteppedNowMs(endsMs - delivery.visibilityTimeoutSeconds * 1000, clock);
}
