/** Reads leases and marks from the store itself, so it is exact under every fault. */
import { recordName, recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import {
  type Message,
  messagePrefix,
  nameOf,
  ownerOf,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";
import type { StoreTruth } from "../store-truth.ts";

/** A write that has committed a state, has put a payload into a queue, or has acked a message. */
export interface Effect {
  readonly mark: string;
  /** The key or the queue. */
  readonly place: string;
  readonly messageId?: string;
  /** The effects of one write batch share this. */
  readonly event: number;
}

/** The newest lease of a key or message. */
export interface Holding {
  readonly fencingToken: number;
  /** In virtual time; undefined if it has been ended. */
  readonly endsMs: number | undefined;
}

export class Ledger {
  /** In the order in which they became durable. */
  readonly effects: Effect[] = [];
  readonly #truth: StoreTruth;
  readonly #scheduler: Scheduler;
  /** By the name of a record: the state or payload that it has published last. */
  readonly #published = new Map<string, string>();
  /** By the id of a message: its newest token. */
  readonly #tokens = new Map<string, number>();
  /** By the id and token of a delivery: the mark of its holder. */
  readonly #ackMarks = new Map<string, string>();

  constructor(truth: StoreTruth, scheduler: Scheduler) {
    this.#scheduler = scheduler;
    this.#truth = truth;
    truth.watch((name, object) => {
      if (object === undefined && name.startsWith(messagePrefix)) this.#messageLeaves(name);
      if (object === undefined) return;
      if (name.startsWith(recordPrefix)) this.#keyLands(name, object.bytes);
      if (name.startsWith(messagePrefix)) this.#messageLands(name, object.bytes);
    });
  }

  ofKey(key: string): Holding {
    const name = recordName("default", key);
    const stored = this.#truth.durable.get(name);
    const { fencingToken = 0, lease } = stored ? decodeRecord(name, stored.bytes).record : {};
    return { fencingToken, endsMs: lease && lease.expiresAtMs - epochMs };
  }

  ofMessage(at: { namespace: string; queue: string; messageId: string }): Holding {
    const name = nameOf(messagePrefix, at as never, at.messageId);
    const stored = this.#truth.durable.get(name);
    if (stored === undefined) return { fencingToken: 0, endsMs: undefined };
    const { fencingToken, lease, notVisibleUntilMs } = decodeMessage(name, stored.bytes).message;
    return { fencingToken, endsMs: lease && notVisibleUntilMs - epochMs };
  }

  /** If the message is removed under this delivery, that is an effect with this mark. */
  markAck(delivery: { messageId: string; fencingToken: number }, mark: string): void {
    this.#ackMarks.set(`${delivery.messageId} ${delivery.fencingToken}`, mark);
  }

  #messageLeaves(name: string): void {
    const { queue: place, messageId } = ownerOf(name);
    const mark = this.#ackMarks.get(`${messageId} ${this.#tokens.get(messageId)}`);
    this.#tokens.delete(messageId);
    if (mark !== undefined) this.effects.push({ mark, place, event: this.#scheduler.ran });
  }

  #keyLands(name: string, bytes: Uint8Array): void {
    const { state } = decodeRecord(name, bytes).record;
    const place = name.slice(recordName("default", "").length);
    if (state !== undefined) this.#publish(name, state.location, { place });
  }

  #messageLands(name: string, bytes: Uint8Array): void {
    const { staged, payload, fencingToken } = decodeMessage(name, bytes).message;
    const { queue: place, messageId } = ownerOf(name);
    this.#tokens.set(messageId, fencingToken);
    if (staged === undefined) this.#publish(name, payload.location, { place, messageId });
  }

  #publish(
    name: string,
    at: Message["payload"]["location"],
    where: Pick<Effect, "place" | "messageId">,
  ): void {
    const bytes = at.kind === "inline" ? at.bytes : this.#truth.streams.get(at.name);
    const head = Buffer.from(bytes?.subarray(0, 40) ?? []).toString();
    if (this.#published.get(name) === head) return;
    this.#published.set(name, head);
    const [, mark = ""] = /"mark":"(\w+)"/.exec(head) ?? [];
    this.effects.push({ ...where, mark, event: this.#scheduler.ran });
  }
}
