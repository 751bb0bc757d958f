/** The deliveries of one subscription that are not settled yet. */
import type { Delivery } from "../../api/queues.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { Clock } from "../ports/clock.ts";
import type { Message } from "./message.ts";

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

  /** A message was written, or (undefined) is gone: its delivery may be settled or extended. */
  changed(messageId: string, message: Message | undefined): void {
    for (const one of this.#unsettled.get(messageId) ?? []) {
      if (message?.lease?.id === one.leaseId) one.endsAtMs = message.notVisibleUntilMs;
      // A lower token means that the enqueue is reported after the delivery: nothing is settled.
      else if (message === undefined || message.fencingToken >= one.fencingToken) {
        one.window.remove(messageId);
      }
    }
  }
}

export class DeliveryWindow {
  readonly #all: DeliveryWindows;
  readonly #clock: Clock;
  readonly #unsettled = new BusyMap<string, UnsettledDelivery>();
  #wake: (() => void) | undefined;

  constructor(all: DeliveryWindows, clock: Clock) {
    this.#all = all;
    this.#clock = clock;
  }

  get size(): number {
    return this.#unsettled.size;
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
