/**
 * Tracks every message in the store itself: when its record was created, when it was deleted, and
 * its last content. It depends on no response from any node, so it is exact under every fault.
 */

import {
  deadLetterPrefix,
  type Message,
  messagePrefix,
  nameOf,
  ownerOf,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import type { StoredObject } from "../../../src/ports/store.ts";
import type { Scheduler } from "../scheduler.ts";
import type { StoreTruth } from "../store-truth.ts";
import { payloadText } from "./delivery.ts";

/** A record that was deleted, of a message or of a dead letter. */
export interface Removal {
  readonly kind: "message" | "letter";
  readonly queue: string;
  readonly messageId: string;
  readonly atMs: number;
  /** Its last content. */
  readonly message: Message;
  /** Its counterpart existed: the message's dead letter, or the letter's message. */
  readonly hasOther: boolean;
  readonly payload: string;
}

export interface Death {
  readonly messageId: string;
  readonly queue: string;
  readonly atMs: number;
  readonly letter: Message;
  readonly payload: string;
  /** The message itself was in the queue until then. */
  readonly wasThere: boolean;
}

/** A message as it was written at some time. */
export interface Written {
  readonly queue: string;
  readonly messageId: string;
  readonly atMs: number;
  readonly message: Message;
  /** What it has replaced. */
  readonly before: Message | undefined;
  readonly payload: string;
}

export class QueueLedger {
  /** The writes that put a message into its queue: enqueues, commits and redrives. */
  readonly arrivals: Written[] = [];
  /** The writes that gave a message a new lease, whether or not a consumer heard of it. */
  readonly leases: Written[] = [];
  /** When a restore has replaced the store. */
  readonly restoresMs = new Set<number>();
  readonly removals: Removal[] = [];
  /** Every letter as it was written, also when it was written again. */
  readonly deaths: Death[] = [];
  readonly #truth: StoreTruth;
  readonly #scheduler: Scheduler;
  /** Payloads by message id. */
  readonly #payloads = new Map<string, string>();
  /** By payload: the ids of messages that ever had it. */
  readonly #ids = new Map<string, string[]>();
  readonly #goneMs = new Map<string, number>();

  constructor(truth: StoreTruth, scheduler: Scheduler) {
    this.#truth = truth;
    this.#scheduler = scheduler;
    truth.watch((name, object, isRestored) => {
      if (isRestored) this.restoresMs.add(scheduler.now);
      if (!isRestored || object === undefined) this.#landing(name, object);
    });
  }

  /**
   * The ids of all messages that ever had this payload, oldest first; more than one after a redrive
   * in a group.
   */
  idsOf(payload: string): readonly string[] {
    return this.#ids.get(payload) ?? [];
  }

  payloadOf(messageId: string): string | undefined {
    return this.#payloads.get(messageId);
  }

  /** When its record was first deleted; infinity if never. */
  goneMs(messageId: string): number {
    return this.#goneMs.get(messageId) ?? Number.POSITIVE_INFINITY;
  }

  /** Whether a restore, which ends all leases, came between these times. */
  isRestoredBetween(fromMs: number, toMs: number): boolean {
    return [...this.restoresMs].some((atMs) => fromMs <= atMs && atMs <= toMs);
  }

  #landing(name: string, object: StoredObject | undefined): void {
    const isMessage = name.startsWith(messagePrefix);
    if (!isMessage && !name.startsWith(deadLetterPrefix)) return;
    const at = ownerOf(name);
    const { queue, messageId } = at;
    const before = this.#truth.durable.get(name);
    if (object !== undefined) {
      const { message } = decodeMessage(name, object.bytes);
      const payload = this.#payloadOf(message);
      const atMs = this.#scheduler.now;
      if (isMessage) {
        const old = before && decodeMessage(name, before.bytes).message;
        this.#written({ queue, messageId, atMs, message, before: old, payload });
        return;
      }
      const wasThere = this.#truth.durable.has(nameOf(messagePrefix, at, messageId));
      this.deaths.push({ messageId, queue, atMs, letter: message, payload, wasThere });
      return;
    }
    if (before === undefined) return;
    const { message } = decodeMessage(name, before.bytes);
    const otherPrefix = isMessage ? deadLetterPrefix : messagePrefix;
    const atMs = this.#scheduler.now;
    if (isMessage && !this.#goneMs.has(messageId)) this.#goneMs.set(messageId, atMs);
    this.removals.push({
      kind: isMessage ? "message" : "letter",
      queue,
      messageId,
      atMs,
      message,
      hasOther: this.#truth.durable.has(nameOf(otherPrefix, at, messageId)),
      payload: this.#payloadOf(message),
    });
  }

  #written(written: Written): void {
    const { messageId, message, before, payload } = written;
    const wasHidden = before === undefined || before.staged !== undefined;
    if (wasHidden && message.staged === undefined) this.arrivals.push(written);
    if (message.lease && message.lease.id !== before?.lease?.id) this.leases.push(written);
    if (this.#payloads.has(messageId)) return;
    this.#payloads.set(messageId, payload);
    this.#ids.set(payload, [...this.idsOf(payload), messageId]);
  }

  #payloadOf({ payload: { location: place } }: Message): string {
    const bytes = place.kind === "inline" ? place.bytes : this.#truth.streams.get(place.name);
    return payloadText(bytes ?? new Uint8Array(0));
  }
}
