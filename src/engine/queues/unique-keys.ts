/**
 * What an enqueue with a unique key does (docs/decisions/0041-unique-keys.md).
 *
 * The key's record only names its newest message. The key is taken while that message, or the one
 * that it follows, can still run, so nothing has to be written to free it. Every enqueue that
 * changes a message also writes the key's record, so of two concurrent ones only one succeeds.
 *
 * The record also has the time of the last replace, because a commit may reach the queue after a
 * replace that followed it.
 */
import { absentRecord, exists, referencedObjects } from "../keys/key-record.ts";
import { keep, type Transition, write } from "../keys/transition.ts";
import { put, type View, type Write, writesOf } from "../records/decision.ts";
import type { Ref } from "../records/record-kind.ts";
import type { GroupRecord } from "./groups-and-dedupe.ts";
import {
  cancelledExpiryMs,
  isExhausted,
  isLeased,
  isPastTtl,
  isQueued,
  type Message,
  type MessageLocator,
  ownerOf,
  payloadObjects,
  type QueueId,
  type UniqueKey,
} from "./message.ts";
import type { MessageRecords } from "./message-records.ts";
import { type MessageDecision, requeued } from "./transitions.ts";

interface Records extends MessageRecords {
  uniqueKey(at: QueueId, key: string): Ref<GroupRecord>;
}

export interface Placement {
  /** The message that stands for the enqueue: the new one, or the holder of the key. */
  readonly at: MessageLocator;
  readonly message: Message;
  /** Whether the holder took the payload. Undefined if the caller is to store the new message. */
  readonly replaced?: boolean;
  readonly writes: readonly Write[];
}

/** The enqueue must be tried again with a copy of its payload object, named after `owner`. */
export class PayloadMisnamed extends Error {
  readonly owner: MessageLocator;

  constructor(owner: MessageLocator) {
    super(`the payload must be named after message ${owner.messageId}`);
    this.owner = owner;
  }
}

const result = undefined;

/** @throws PayloadMisnamed, but never for a message that a commit makes visible */
export function placeMessage(
  records: Records,
  view: View,
  at: MessageLocator,
  message: Message,
): Placement {
  const { unique, committedBy } = message;
  if (unique === undefined) return { at, message, writes: [] };
  const ref = records.uniqueKey(at, unique.key);
  const record = view.read(ref);
  const { seen, writes } = findHolder(records, view, at, record?.tail);
  const holder = seen?.current?.message;
  const isLate = isOvertaken(unique, record, view.nowMs);
  const replacedAtMs = unique.replace ? (unique.committedAtMs ?? view.nowMs) : undefined;
  const add = (own: Message, after: Partial<Message["unique"]>): Placement => {
    if (unique.replace && !ownsPayload(at, own)) throw new PayloadMisnamed(at);
    const { chain = at.messageId, follows } = after ?? {};
    const next = { ...own, unique: { key: unique.key, chain, follows }, previous: follows };
    const isOwn = own.payload === message.payload;
    const warn = isLate && isOwn ? () => records.warnOfLateReplace(at) : undefined;
    const time = isOwn ? replacedAtMs : record?.replacedAtMs;
    writes.push(put(ref, { writeId: "", tail: at.messageId, replacedAtMs: time }, warn));
    return { at, message: next, writes };
  };
  if (seen === undefined || holder === undefined) return add(message, undefined);
  // The commit that enqueues this message also acks the holder, so that one cannot stand for it.
  const isFinishing = committedBy !== undefined && holder.lease?.txnId === committedBy;
  const hasStarted = mayBeAcked(holder, view.nowMs);
  // A job that has started may have missed the late commit's changes, so it cannot stand for it.
  if (unique.replace ? isLate && !hasStarted : !isFinishing) {
    return { at: seen.at, message: holder, replaced: false, writes: [] };
  }
  if (hasStarted) {
    const successor = isLate ? withContentOf(holder, message) : message;
    return add(successor, { ...holder.unique, follows: seen.at.messageId });
  }
  const inTurn = withTurnOf(holder, message, view.nowMs);
  const fits = ownsPayload(seen.at, message);
  // A message cannot change its group, and a commit cannot wait for a payload to be copied.
  if (holder.group !== message.group || (!fits && committedBy !== undefined)) {
    writes.push(...writesOf(records.toWrites(view, seen, cancellation(holder))));
    writes.push(...records.outcomes.finish(view, seen.at, holder, "cancelled"));
    return add(inTurn, holder.unique);
  }
  if (!fits) throw new PayloadMisnamed(seen.at);
  const next = replacement(holder, inTurn);
  writes.push(...writesOf(records.toWrites(view, seen, { kind: "put", next, result })));
  if (holder.stateEtag !== undefined) writes.push(...records.stateChange(view, seen.at, emptied));
  writes.push(put(ref, record && { ...record, replacedAtMs }));
  return { at: seen.at, message: next, replaced: true, writes };
}

/**
 * The newest message that holds the key, if any. `writes` rewrite those that have lapsed: another
 * process may be about to deliver or extend one that it saw a moment earlier.
 */
function findHolder(records: Records, view: View, at: QueueId, newestId: string | undefined) {
  const writes: Write[] = [];
  let messageId = newestId;
  // A successor never runs before the message that it follows is gone, so two steps suffice.
  for (let step = 0; step < 2 && messageId !== undefined; step += 1) {
    const seen = records.readIn(view, { ...at, messageId });
    const next = seen.current?.message;
    messageId = next?.unique?.follows;
    if (!isQueued(next)) continue;
    const hasLapsed = isPastTtl(next, view.nowMs) || isExhausted(next);
    if (!hasLapsed || isLeased(next, view.nowMs)) return { seen, writes };
    writes.push(...writesOf(records.toWrites(view, seen, { kind: "put", next, result })));
  }
  return { seen: undefined, writes };
}

/** The ids of the messages that hold the key: a successor first, and then the one it follows. */
export function holderIds(records: Records, view: View, at: QueueId, key: string): string[] {
  const newest = findHolder(records, view, at, view.read(records.uniqueKey(at, key))?.tail).seen;
  const followed = findHolder(records, view, at, newest?.current?.message.unique?.follows).seen;
  return [newest, followed].flatMap((seen) => seen?.at.messageId ?? []);
}

/** True for the replace of a commit that a later replace has reached the queue before. */
function isOvertaken(
  { replace, committedAtMs }: UniqueKey,
  record: GroupRecord | undefined,
  nowMs: number,
): boolean {
  const replacedAtMs = record?.replacedAtMs ?? 0;
  // A time in the future comes from a clock that was ahead.
  return !!replace && (committedAtMs ?? nowMs) < replacedAtMs && replacedAtMs <= nowMs;
}

/** The later payload must run last. A commit cannot wait for a copy of a payload object. */
function withContentOf({ payload, attributes }: Message, message: Message): Message {
  return payload.location.kind === "inline" ? { ...message, payload, attributes } : message;
}

/** The queue's order is that of due times. A busy key would never get from its end to its front. */
function withTurnOf(holder: Message, message: Message, nowMs: number): Message {
  // A commit dates its messages by its own reading of the clock, which may be later than `nowMs`.
  if (message.notVisibleUntilMs > Math.max(nowMs, message.enqueuedAtMs)) return message;
  const notVisibleUntilMs = Math.min(holder.notVisibleUntilMs, message.notVisibleUntilMs);
  return { ...message, notVisibleUntilMs };
}

/** The transaction of an expired delivery may have committed, and not be applied yet. */
function mayBeAcked(message: Message, nowMs: number): boolean {
  return isLeased(message, nowMs) || message.lease?.explicit === true;
}

/** The sweep keeps a payload object only as long as the message after which it is named. */
function ownsPayload({ messageId }: MessageLocator, message: Message): boolean {
  return payloadObjects(message).every((name) => ownerOf(name).messageId === messageId);
}

/** The new message in the place of the old one, whose earlier deliveries stay fenced out. */
function replacement(holder: Message, message: Message): Message {
  const { unique, previous, committedBy, fencingToken, stateEtag } = holder;
  // A higher token also keeps a late nack of the old payload from counting against the new one.
  const token = fencingToken === 0 ? 0 : fencingToken + 1;
  return { ...message, unique, previous, committedBy, stateEtag, fencingToken: token };
}

/** Empties the state of a replaced message. Its record stays, so that no token is used twice. */
const emptied: Transition<undefined> = (record) => {
  if (!exists(record)) return keep(result);
  const { fencingToken, version, queryHidden, updatedAtMs } = record;
  const next = { ...absentRecord, fencingToken, version, queryHidden, updatedAtMs };
  return write(next, result, referencedObjects(record));
};

/** A message of a group keeps its place until its turn comes, as after any cancel. */
function cancellation(holder: Message): MessageDecision<undefined> {
  if (holder.group === undefined) return { kind: "delete", isCancel: true, result };
  return { kind: "put", next: { ...requeued(holder, 0), expiresAtMs: cancelledExpiryMs }, result };
}
