/**
 * Tracks every message in the store itself: when its record was created, when it was deleted, and
 * its last content. It depends on no response from any node, so it is exact under every fault.
 */

import type { StoredObject } from "../../../src/engine/ports/store.ts";
import {
  deadLetterPrefix,
  type Message,
  messagePrefix,
  nameOf,
  ownerOf,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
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

export class QueueLedger {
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
    truth.onLanding = (name, object) => this.#landing(name, object);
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

  #landing(name: string, object: StoredObject | undefined): void {
    const isMessage = name.startsWith(messagePrefix);
    if (!isMessage && !name.startsWith(deadLetterPrefix)) return;
    const at = ownerOf(name);
    const { queue, messageId } = at;
    const before = this.#truth.durable.get(name);
    if (object !== undefined) {
      if (isMessage && this.#payloads.has(messageId)) return;
      const { message } = decodeMessage(name, object.bytes);
      const payload = this.#payloadOf(message);
      if (isMessage) {
        this.#payloads.set(messageId, payload);
        this.#ids.set(payload, [...this.idsOf(payload), messageId]);
        return;
      }
      const atMs = this.#scheduler.now;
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
      ...{ kind: isMessage ? "message" : "letter", queue, messageId, atMs, message },
      hasOther: this.#truth.durable.has(nameOf(otherPrefix, at, messageId)),
      payload: this.#payloadOf(message),
    });
  }

  #payloadOf({ payload: { location: place } }: Message): string {
    const bytes = place.kind === "inline" ? place.bytes : this.#truth.streams.get(place.name);
    return payloadText(bytes ?? new Uint8Array(0));
  }
}
