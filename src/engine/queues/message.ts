/**
 * A message's record, its id, and the store names of everything that belongs to it.
 *
 * Only the record has to change atomically. It includes the lease of the current delivery, so a
 * delivery is one conditional write and an ack one conditional delete. Plain immutable data.
 */

import type { Namespace } from "../../api/names.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { Lease } from "../keys/key-record.ts";
import type { LeaseEnd } from "../keys/leases/lease-rules.ts";
import { type Shift, shiftInSeconds } from "../time/clock-steps.ts";
import { ceilToSecond } from "../time/seconds.ts";

/** Latest timestamp (ms) that queues work with; anything later means "never". */
export const instantMsMax = Number.MAX_SAFE_INTEGER;

/** The last whole second before `instantMsMax`: no delivery ends later, or lasts longer. */
export const leaseEndMsMax = instantMsMax - (instantMsMax % 1000);

/** A queue's name after trimming, lower-casing and checking. */
export type QueueName = string & { readonly __brand: "queue" };

/** Which queue; both names normalised. */
export interface QueueId {
  readonly namespace: Namespace;
  readonly queue: QueueName;
}

export interface MessageLocator extends QueueId {
  readonly messageId: string;
}

export interface Payload {
  readonly size: number;
  readonly contentType: string;
  readonly location:
    | { readonly kind: "inline"; readonly bytes: Uint8Array }
    | { readonly kind: "object"; readonly name: string };
}

/** The lease of the current delivery; it expires at the message's `notVisibleUntilMs`. */
export interface MessageLease extends Omit<Lease, "acquiredAtMs" | keyof LeaseEnd> {
  /** What the delivery has replaced, for `undelivered`; absent if that was as enqueued. */
  readonly before?: { readonly dueMs: number; readonly lastError: unknown };
  /** The JSON text of the job's result, until the ack or the commit. */
  readonly result?: string | undefined;
  /** In place of `result`: why it was not stored. */
  readonly droppedResult?: string | undefined;
  /** The JSON text of the progress that the consumer has last reported. */
  readonly progress?: string | undefined;
  /** After a report of progress: the etag from before it, which is still valid. */
  readonly holderEtag?: string | undefined;
}

/**
 * Marks a message enqueued in an undecided transaction, which makes it invisible. Its delay, TTL
 * and dedupe window start at the commit.
 */
export interface StagedEnqueue {
  readonly txnId: string;
  readonly delayMs: number;
  /** 0: lives until it is settled. */
  readonly ttlMs: number;
  /** 0 without a dedupe key. */
  readonly dedupeWindowMs: number;
}

/** See `unique-keys.ts`. */
export interface UniqueKey {
  readonly key: string;
  /** What the producer asked for; only until the message enters its queue. */
  readonly replace?: boolean | undefined;
  /** While a commit lets it enter: the earliest time that this commit can have had. */
  readonly committedAtMs?: number | undefined;
  /** Once it has entered: the id of the first in a line of successors, which may be this one. */
  readonly chain?: string | undefined;
  /** Id of the message with this key that was running; this one waits until that one is gone. */
  readonly follows?: string | undefined;
}

export interface Message {
  readonly enqueuedAtMs: number;
  readonly correlationId: string;
  readonly payload: Payload;
  readonly attributes: Readonly<Record<string, unknown>> | undefined;
  /** How many nacks with the intent "failure" make it a dead letter. */
  readonly maxAttempts: number;
  /** Deliveries at most; 0 = no limit. */
  readonly maxDeliveries: number;
  readonly priority: number;
  /** The length of a lease whose consumer names none; whole seconds. */
  readonly defaultVisibilityMs: number | undefined;
  readonly expiresAtMs: number | undefined;
  /** The producer's dedupe key, and until when another message with it is a duplicate. */
  readonly dedupe: { readonly key: string; readonly untilMs: number } | undefined;
  readonly group: string | undefined;
  /** Id of the previous message in the group, else `unique.follows`; see `predecessorsOf`. */
  readonly previous?: string | undefined;
  readonly unique?: UniqueKey | undefined;

  /** The deliveries so far; see `maxDeliveries`. */
  readonly attempts: number;
  /** The failures so far; see `maxAttempts`. */
  readonly failureAttempts: number;
  /** Whether the nack that gave it its due time was a failure; see `awaitsRetry`. */
  readonly hasFailed?: boolean | undefined;
  /** Last token handed out; 0 before the first delivery. */
  readonly fencingToken: number;
  /** The end of its delay or, during a delivery, of its lease. */
  readonly notVisibleUntilMs: number;
  /** Length of the current or last lease, rounded up to whole seconds; 0 before the first. */
  readonly visibilityMs: number;
  /** Any JSON value. */
  readonly lastError?: unknown;
  readonly lease?: MessageLease | undefined;
  /** The etag of the message's state, set at its first delivery with state and never changed. */
  readonly stateEtag?: string | undefined;
  /** Set until its transaction is decided; its delay and TTL do not run meanwhile. */
  readonly staged?: StagedEnqueue | undefined;
  /** The transaction that enqueued and committed it, so that the commit is not applied twice. */
  readonly committedBy?: string | undefined;
  /** When it became a dead letter; undefined while it lives. */
  readonly diedAtMs?: number | undefined;
  /** The schedule whose next occurrence it is, until it is first delivered; see `schedules.ts`. */
  readonly nextOf?: string | undefined;
}

/** A stored message. `etag` is the id of its last write; clients see it as `meta_etag`. */
export interface StoredMessage {
  readonly message: Message;
  readonly etag: string;
}

/** True when the failure budget or the deliveries are used up: never to be delivered again. */
export function isExhausted(message: Message): boolean {
  const { failureAttempts, maxAttempts, attempts, maxDeliveries } = message;
  return failureAttempts >= maxAttempts || (maxDeliveries > 0 && attempts >= maxDeliveries);
}

/** True when its TTL has expired. Callers check for a running lease first, which takes priority. */
export function isPastTtl(message: Message, nowMs: number): boolean {
  return message.expiresAtMs !== undefined && message.expiresAtMs <= nowMs;
}

/** The expiry of a message that was cancelled, but keeps its place in its group for now. */
export const cancelledExpiryMs = 1;

export function isCancelled({ expiresAtMs }: Message): boolean {
  return expiresAtMs === cancelledExpiryMs;
}

/** To users, a staged message does not exist yet, and a cancelled one no longer. */
export function isQueued(message: Message | undefined): message is Message {
  return message !== undefined && message.staged === undefined && !isCancelled(message);
}

/** True if its last delivery has failed, and another follows when it is due. */
export function awaitsRetry(message: Message): boolean {
  const { attempts, failureAttempts, lastError, lease } = message;
  if (attempts === 0 || lease !== undefined || isCancelled(message)) return false;
  // Releases up to 0.4.0 store no `hasFailed`, but a defer keeps no error and counts no failure.
  const hasFailed = message.hasFailed || lastError !== undefined || failureAttempts === attempts;
  return hasFailed && !isExhausted(message);
}

/** True during the pause before a retry, but not during a planned delay or after a defer. */
export function isRetrying(message: Message, nowMs: number): boolean {
  return awaitsRetry(message) && message.notVisibleUntilMs > nowMs;
}

/** The ids of the messages that must be gone before this one is delivered or removed. */
export function predecessorsOf({ previous, unique }: Message): readonly string[] {
  if (previous === undefined) return [];
  const follows = unique?.follows ?? previous;
  return follows === previous ? [previous] : [previous, follows];
}

/** True when it has a lease and that lease has expired. */
export function isLeaseOver(message: Message, nowMs: number): boolean {
  return message.lease !== undefined && message.notVisibleUntilMs <= nowMs;
}

/** The lease of a message's state ends with that of the message. */
export function stateLeaseEnd({ notVisibleUntilMs: expiresAtMs }: Message): LeaseEnd {
  return { expiresAtMs, precisionMs: expiresAtMs % 1000 === 0 ? 1000 : 1 };
}

/** True while a consumer holds the message. */
export function isLeased(message: Message, nowMs: number): boolean {
  return message.lease !== undefined && !isLeaseOver(message, nowMs);
}

/** True for a delivery of a prepared transaction, whose lease has no end. */
export function isPinned({ lease, notVisibleUntilMs }: Message): boolean {
  return lease !== undefined && notVisibleUntilMs === instantMsMax;
}

/** Adjusts the lease and the TTL after a clock change, so that their remaining time is kept. */
export function shiftMessageTimes(message: Message, shift: Shift): Message {
  const { lease, visibilityMs, expiresAtMs, enqueuedAtMs } = message;
  const next: { -readonly [Name in keyof Message]: Message[Name] } = { ...message };
  if (expiresAtMs !== undefined && !isCancelled(message)) {
    const period = shift({ writtenMs: enqueuedAtMs, endsMs: expiresAtMs });
    next.expiresAtMs = period.endsMs;
    // Shifted too, or the next read would count the clock change again.
    next.enqueuedAtMs = period.writtenMs;
  }
  if (lease !== undefined && !isPinned(message)) {
    const endsMs = ceilToSecond(message.notVisibleUntilMs);
    const period = shiftInSeconds({ writtenMs: endsMs - visibilityMs, endsMs }, shift);
    next.notVisibleUntilMs = period.endsMs;
  }
  return next;
}

/** What the ready set keeps of a delivery. */
export interface DeliveryInfo {
  readonly leaseId: string;
  readonly owner: string;
  readonly visibilityMs: number;
}

/** The fields that determine whether and when a message is delivered. */
export interface ScheduleInfo {
  readonly dueMs: number;
  /** 0: never. */
  readonly expiresMs: number;
  readonly priority: number;
  readonly leased: boolean;
  readonly delivery?: DeliveryInfo | undefined;
  readonly exhausted: boolean;
  readonly awaitsRetry?: boolean | undefined;
  /** Enqueued in an undecided transaction, so not visible yet. */
  readonly staged: boolean;
  /** Its group, else its `chainGroup`. */
  readonly group: string | undefined;
  readonly payloadBytes: number;
}

/** In the ready set, successors wait like a group. No real group's name begins with a space. */
export function chainGroup(chain: string | undefined): string | undefined {
  return chain === undefined ? undefined : ` ${chain}`;
}

export function scheduleOf(message: Message): ScheduleInfo {
  const { lease, visibilityMs } = message;
  return {
    dueMs: message.notVisibleUntilMs,
    expiresMs: message.expiresAtMs ?? 0,
    priority: message.priority,
    leased: lease !== undefined,
    delivery: lease && { leaseId: lease.id, owner: lease.owner, visibilityMs },
    exhausted: isExhausted(message),
    awaitsRetry: awaitsRetry(message),
    staged: message.staged !== undefined,
    group: message.group ?? chainGroup(message.unique?.chain),
    payloadBytes: message.payload.size,
  };
}

export function describeMessage({ namespace, queue, messageId }: MessageLocator): string {
  return `${namespace}/${queue} message ${messageId}`;
}

/** The object that holds the payload, if it is not inside the record. */
export function payloadObjects(message: Message): readonly string[] {
  return message.payload.location.kind === "object" ? [message.payload.location.name] : [];
}

/** Prefixes of the store names that queues use. */
export const messagePrefix = "m/";
export const deadLetterPrefix = "x/";
export const payloadPrefix = "p/";
export const groupPrefix = "g/";
export const dedupePrefix = "d/";

/** The store name of one of a queue's records; without `id`, the prefix of all of that kind. */
export function nameOf(prefix: string, { namespace, queue }: QueueId, id = ""): string {
  return `${prefix}${namespace}/${queue}/${id}`;
}

/** The message that owns the state record `k/<namespace>/q/<queue>/state/<id>`; else undefined. */
export function stateOwnerOf(recordName: string): MessageLocator | undefined {
  const parts = recordName.split("/");
  const [kind, namespace, q, queue, state, messageId] = parts;
  if (parts.length !== 6 || kind !== "k" || q !== "q" || state !== "state") return undefined;
  if (messageId === undefined || !isMessageId(messageId)) return undefined;
  return { namespace: namespace as Namespace, queue: queue as QueueName, messageId };
}

/** Parses a store name of the form `<prefix>/<namespace>/<queue>/<id>`. */
export function ownerOf(name: string): MessageLocator {
  const [, namespace, queue, messageId] = name.split("/");
  return { namespace, queue, messageId } as MessageLocator;
}

/** The counter has 12 bits. */
const counterMax = 0xfff;

/** A new millisecond starts its counter in the lower half, so that there is room to count. */
const counterStartMax = 0x800;

/**
 * Message ids: UUIDv7 with a counter in the 12 bits after the timestamp, so that the ids of one
 * process increase strictly, whatever the clock does.
 */
export class MessageIds {
  readonly #ports: { readonly clock: Clock; readonly random: Random };
  /** The milliseconds of the last id, its text up to the counter, and its counter. */
  #ms = -1;
  #head = "00000000-0000-";
  #counter = 0;

  constructor(ports: { readonly clock: Clock; readonly random: Random }) {
    this.#ports = ports;
  }

  /** A new id that also sorts after `other`, which may come from another process's clock. */
  next(other?: string): string {
    const { clock, random } = this.#ports;
    if (other !== undefined && other.slice(0, 18) > this.#stamp) {
      this.#set(timeOfMessageId(other), Number.parseInt(other.slice(15, 18), 16));
    }
    // A program's own clock may have fractions, and a message with a malformed id is never found.
    const wallMs = Math.floor(clock.wallMs());
    if (wallMs > this.#ms) this.#set(wallMs, Math.floor(random.fraction() * counterStartMax));
    else if (this.#counter < counterMax) this.#counter += 1;
    // A counter that is used up borrows the next millisecond.
    else this.#set(this.#ms + 1, 0);
    // The variant and the 62 random bits of an ordinary UUIDv7.
    return this.#stamp + random.uuid().slice(18);
  }

  get #stamp(): string {
    return this.#head + (0x7000 + this.#counter).toString(16);
  }

  #set(ms: number, counter: number): void {
    const hex = ms.toString(16).padStart(12, "0");
    this.#ms = ms;
    this.#head = `${hex.slice(0, 8)}-${hex.slice(8)}-`;
    this.#counter = counter;
  }
}

/** The id's timestamp in milliseconds, by the clock of the process that made it. */
export function timeOfMessageId(messageId: string): number {
  return Number.parseInt(messageId.slice(0, 8) + messageId.slice(9, 13), 16);
}

const messageIdPattern = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

/** True when `text` has the format of a message id. */
export function isMessageId(text: string): boolean {
  return text.length === 36 && messageIdPattern.test(text);
}

/** Makes a staged message visible; its delay, TTL and dedupe window start at `decidedAtMs`. */
export function makeVisible(message: Message, decidedAtMs: number): Message {
  const { staged, dedupe } = message;
  if (staged === undefined) return message;
  const { txnId, delayMs, ttlMs, dedupeWindowMs } = staged;
  return {
    ...message,
    staged: undefined,
    committedBy: txnId,
    enqueuedAtMs: decidedAtMs,
    notVisibleUntilMs: Math.min(decidedAtMs + delayMs, instantMsMax),
    expiresAtMs: ttlMs === 0 ? undefined : Math.min(decidedAtMs + ttlMs, instantMsMax),
    dedupe: dedupe === undefined ? undefined : { ...dedupe, untilMs: decidedAtMs + dedupeWindowMs },
  };
}

export function isStagedBy(message: Message | undefined, txnId: string): message is Message {
  return message?.staged !== undefined && message.staged.txnId === txnId;
}
