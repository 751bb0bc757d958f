/**
 * How a message enters its queue: in one write batch with its group's tail, its dedupe key and its
 * unique key.
 */

import { failure } from "../../api/errors.ts";
import { also, type Decision, overwrite, put, type View, type Write } from "../records/decision.ts";
import { RecordKind, type Ref } from "../records/record-kind.ts";
import { unlessDamaged } from "../store-failure.ts";
import {
  type DedupeRecord,
  dedupeCodec,
  dedupeName,
  dedupeRecordOf,
  type GroupRecord,
  groupCodec,
  groupName,
  isTaken,
  keyVerdict,
  priorityMark,
  priorityMarkName,
} from "./groups-and-dedupe.ts";
import {
  isStagedBy,
  type Message,
  type MessageLocator,
  makeVisible,
  ownerOf,
  type QueueId,
} from "./message.ts";
import { type MessageRead, MessageRecords } from "./message-records.ts";
import { placeMessage } from "./unique-keys.ts";

type EnqueueOutcome =
  | { readonly kind: "new"; readonly message: Message }
  | { readonly kind: "duplicate"; readonly of: DedupeRecord };

interface Commit {
  readonly txnId: string;
  readonly decidedAtMs: number;
  readonly preparedAtMs?: number;
}

/** How many priority marks a process remembers having written. */
const marksMax = 10_000;

export class QueueRecords extends MessageRecords {
  readonly #writtenMarks = new Set<string>();
  readonly #groups = new RecordKind(groupCodec, { bytesMax: 0, isPermanent: true });
  readonly #uniqueKeys = new RecordKind(groupCodec, { bytesMax: 0, isPermanent: true });
  readonly #dedupeKeys = new RecordKind(dedupeCodec, { bytesMax: 0, isPermanent: true });

  /**
   * Creates a message, appends it to its group and takes its keys, if it has them.
   * @param leased is stored in its place, for a direct delivery
   * @throws PayloadMisnamed
   */
  enqueue(
    view: View,
    at: MessageLocator,
    message: Message,
    leased?: Message,
  ): Decision<EnqueueOutcome> {
    const ref = message.dedupe && this.#key(at, message.dedupe.key);
    const key = ref && view.read(ref);
    if (isTaken(key, view.nowMs)) return { kind: "keep", result: { kind: "duplicate", of: key } };
    if (message.unique?.replace && view.isOvertaken) {
      // An earlier attempt may have been applied. Another would undo the replace that followed it.
      throw failure("cas_mismatch", "the message of the unique key has changed");
    }
    const { writes, result } = this.#enter(view, at, message, ref);
    if (result.kind === "new") writes.unshift(this.created(view, at, leased ?? result.message));
    return { kind: "write", writes, result };
  }

  /** The writes that let a message enter its queue, except that of its own record. */
  #enter(view: View, at: MessageLocator, message: Message, key: Ref<DedupeRecord> | undefined) {
    const placed = placeMessage(this, view, at, message);
    const { replaced } = placed;
    const writes = [...placed.writes];
    const entered = { ...placed.message, dedupe: message.dedupe };
    const of = { ...dedupeRecordOf(placed.at, entered, view.nowMs), replaced };
    if (key !== undefined) writes.push(put(key, of));
    if (replaced !== undefined) return { writes, result: { kind: "duplicate", of } as const };
    const next = this.#linkToTail(view, at, entered);
    if (next.group !== undefined) writes.push(this.#tailWrite(at, next.group));
    return { writes, result: { kind: "new", message: next } as const };
  }

  /** The records that `enqueue` reads for these messages, so that they can be fetched together. */
  readByEnqueue(at: QueueId, messages: readonly Message[]): Ref<unknown>[] {
    const refs: Ref<unknown>[] = [];
    for (const { dedupe, group, unique } of messages) {
      if (unique !== undefined) refs.push(this.uniqueKey(at, unique.key));
      if (dedupe !== undefined) refs.push(this.#key(at, dedupe.key));
      if (group !== undefined) refs.push(this.#group(at, group));
    }
    return refs;
  }

  /** Reads the records of `readByEnqueue`, and then the messages that their unique keys name. */
  readAhead(view: View, refs: readonly Ref<unknown>[]): void {
    const found = view.readAll(refs);
    const newest = refs.flatMap(({ kind, name }, index) => {
      const record = kind === this.#uniqueKeys ? (found[index] as GroupRecord) : undefined;
      return record === undefined ? [] : { ...ownerOf(name), messageId: record.tail };
    });
    if (newest.length > 0) this.readAllIn(view, newest);
  }

  /**
   * Belongs once in each batch that adds `messages` to a queue. Each process writes the mark once,
   * without a read or a lock, so enqueues never conflict over it, and a damaged one is replaced.
   */
  markPriorities(at: QueueId, messages: readonly Pick<Message, "priority">[]): Write[] {
    const name = messages.some(({ priority }) => priority > 0) && priorityMarkName(at);
    if (!name || this.#writtenMarks.has(name)) return [];
    if (this.#writtenMarks.size >= marksMax) this.#writtenMarks.clear();
    const write = overwrite({ kind: this.#groups, name, isUnlocked: true }, priorityMark);
    return [{ ...write, done: () => this.#writtenMarks.add(name) }];
  }

  /** For a message that is stored already, perhaps by a release that wrote no mark. */
  async ensureMark(at: QueueId, message: Pick<Message, "priority">): Promise<void> {
    const [mark] = this.markPriorities(at, [message]);
    if (mark === undefined) return;
    await this.change((view) => {
      const read = unlessDamaged(() => view.read(mark.ref));
      return { kind: "write", writes: "value" in read && read.value ? [] : [mark], result: true };
    });
    mark.done?.();
  }

  /** A unique key is stored as a group. No other one begins with a space. */
  uniqueKey(at: QueueId, key: string): Ref<GroupRecord> {
    return { kind: this.#uniqueKeys, name: groupName(at, ` ${key}`) };
  }

  /** The idempotency key of a batch is stored as a dedupe key. No other one begins with a space. */
  batchKey(at: QueueId, key: string): Ref<DedupeRecord> {
    return this.#key(at, ` ${key}`);
  }

  /** So is a source id, behind two spaces: idempotency keys are trimmed, like dedupe keys. */
  sourceKey(at: QueueId, sourceId: string): Ref<DedupeRecord> {
    return this.#key(at, `  ${sourceId}`);
  }

  /**
   * Makes a staged message visible at commit, or deletes it if it is a duplicate. It joins its
   * group and takes its keys only now, so that an open transaction blocks nothing.
   */
  makeVisible(view: View, at: MessageLocator, commit: Commit): Decision<undefined> {
    const { txnId, decidedAtMs, preparedAtMs = decidedAtMs } = commit;
    const result = undefined;
    const seen = this.readIn(view, at);
    const staged = seen.current?.message;
    if (!isStagedBy(staged, txnId)) return { kind: "keep", result };
    // A finished transaction remembers its decision only to the second.
    const committedAtMs = Math.max(preparedAtMs, staged.enqueuedAtMs);
    const unique = staged.unique && { ...staged.unique, committedAtMs };
    const message = { ...makeVisible(staged, decidedAtMs), unique };
    const { dedupe } = message;
    let key: Ref<DedupeRecord> | undefined;
    if (dedupe !== undefined) {
      const times = { decidedAtMs, windowEndMs: dedupe.untilMs };
      const ref = this.#key(at, dedupe.key);
      const verdict = keyVerdict(view.read(ref), times);
      if (verdict === "second") return this.toWrites(view, seen, { kind: "delete", result });
      if (verdict === "enter") key = ref;
    }
    return this.enterStored(view, seen, message, key);
  }

  /** As `enqueue`, for a message that is stored already: a staged one, or a next occurrence. */
  enterStored(
    view: View,
    seen: MessageRead,
    message: Message,
    key?: Ref<DedupeRecord>,
  ): Decision<undefined> {
    const entered = this.#enter(view, seen.at, message, key);
    const next = entered.result.message;
    const own = next ? ({ kind: "put", next } as const) : ({ kind: "delete" } as const);
    return also(this.toWrites(view, seen, { ...own, result: undefined }), entered.writes);
  }

  /** By dedupe key, the messages that currently hold one of `keys`. */
  keyHolders(view: View, target: QueueId, keys: readonly string[]): Map<string, DedupeRecord> {
    const held = view.readAll(keys.map((key) => this.#key(target, key)));
    const holders = new Map<string, DedupeRecord>();
    for (const [at, key] of keys.entries()) {
      const record = held[at];
      if (isTaken(record, view.nowMs)) holders.set(key, record);
    }
    return holders;
  }

  #linkToTail(view: View, at: QueueId, message: Message): Message {
    if (message.group === undefined) return message;
    const tail = view.read(this.#group(at, message.group))?.tail;
    return { ...message, previous: tail ?? message.previous };
  }

  #tailWrite(at: MessageLocator, group: string): Write {
    return put(this.#group(at, group), { writeId: "", tail: at.messageId });
  }

  #group(at: QueueId, group: string) {
    return { kind: this.#groups, name: groupName(at, group) };
  }

  #key(at: QueueId, key: string): Ref<DedupeRecord> {
    return { kind: this.#dedupeKeys, name: dedupeName(at, key) };
  }
}
