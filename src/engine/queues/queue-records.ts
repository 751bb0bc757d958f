/**
 * Reads and writes the records of queues. A message, its group's tail, its dedupe key and its state
 * change atomically, in one write batch.
 */

import { stateKeyOf } from "../../api/names.ts";
import type { Delivery } from "../../api/queues.ts";
import { recordName } from "../keys/key-record.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import { withdrawGrant } from "../keys/leases/grant.ts";
import type { Transition } from "../keys/transition.ts";
import type { EnginePorts, Publish } from "../ports/engine-ports.ts";
import {
  also,
  type Decision,
  overwrite,
  put,
  type View,
  type Write,
  writesOf,
} from "../records/decision.ts";
import type { Discard } from "../records/garbage.ts";
import { RecordKind, type Ref } from "../records/record-kind.ts";
import {
  type DedupeRecord,
  dedupeCodec,
  dedupeName,
  dedupeRecordOf,
  groupCodec,
  groupName,
  isTaken,
  keyVerdict,
} from "./groups-and-dedupe.ts";
import {
  deadLetterPrefix,
  isLeased,
  isStagedBy,
  type Message,
  type MessageLocator,
  makeVisible,
  messagePrefix,
  nameOf,
  payloadObjects,
  type QueueId,
  type StoredMessage,
} from "./message.ts";
import { messageCodec } from "./message-codec.ts";
import { messageChange } from "./message-events.ts";
import type { QueueDirectory } from "./queue-directory.ts";
import { giveBack, type MessageDecision, type NackEffect } from "./transitions.ts";

export interface QueueRecordsDependencies extends Pick<EnginePorts, "clock"> {
  readonly keys: KeyRepository;
  readonly discard: Discard;
  readonly publish: Publish;
}

/** Bytes of messages kept decoded in memory when this process is the only writer. */
const cachedBytesMax = 16 * 1024 * 1024;

export interface MessageRead {
  readonly at: MessageLocator;
  readonly ref: Ref<StoredMessage>;
  readonly current: StoredMessage | undefined;
}

type EnqueueOutcome =
  | { readonly kind: "new"; readonly message: Message }
  | { readonly kind: "duplicate"; readonly of: DedupeRecord };

/** The name of the record of a message's workflow state, which is an ordinary key. */
export function stateName(at: MessageLocator): string {
  return recordName(at.namespace, stateKeyOf(at));
}

export class QueueRecords {
  /**
   * The nacks whose transactions are being rolled back, by lease id. The rollback applies such a
   * nack in its own write, or a waiting consumer would get the message without delay or count.
   */
  readonly nacksUnderWay = new Map<string, NackEffect>();
  readonly #deps: QueueRecordsDependencies;
  readonly #directory: QueueDirectory;
  readonly #messages = new RecordKind(messageCodec, {
    bytesMax: cachedBytesMax,
    isPermanent: false,
    keepsGuess: (stored) => stored?.message.lease !== undefined,
  });
  readonly #letters = new RecordKind(messageCodec, { bytesMax: 0, isPermanent: false });
  readonly #groups = new RecordKind(groupCodec, { bytesMax: 0, isPermanent: true });
  readonly #dedupeKeys = new RecordKind(dedupeCodec, { bytesMax: 0, isPermanent: true });

  constructor(deps: QueueRecordsDependencies, directory: QueueDirectory) {
    this.#deps = deps;
    this.#directory = directory;
  }

  letter(at: MessageLocator): Ref<StoredMessage> {
    return { kind: this.#letters, name: nameOf(deadLetterPrefix, at, at.messageId) };
  }

  /** Reads the message from the store, bypassing caches. */
  read(at: MessageLocator): Promise<StoredMessage | undefined> {
    return this.#deps.keys.records.read(this.#message(at));
  }

  /** Whether a message has left the queue. That is permanent, because ids are never reused. */
  async isGone(at: MessageLocator): Promise<boolean> {
    return (await this.read(at)) === undefined;
  }

  readIn(view: View, at: MessageLocator): MessageRead {
    const ref = this.#message(at);
    return { at, ref, current: view.read(ref) };
  }

  /** As `readIn`, with one read of the store for all of them. */
  readAllIn(view: View, messages: readonly MessageLocator[]): readonly MessageRead[] {
    return this.readerOf(messages)(view);
  }

  /**
   * `readAllIn` for a change that runs several times: the names are built once. The first `acks`
   * messages will only be deleted, so they may be guesses, whose payloads a program has had.
   */
  readerOf(messages: readonly MessageLocator[], acks = 0): (view: View) => readonly MessageRead[] {
    const wanted = messages.map((at, index) => ({ at, ref: this.#message(at, index < acks) }));
    const refs = wanted.map(({ ref }) => ref);
    return (view) => {
      const found = view.readAll(refs);
      return wanted.map(({ at, ref }, index) => ({ at, ref, current: found[index] }));
    };
  }

  /** @throws the error of a refusal, cas_mismatch, store errors */
  change<Result>(decide: (view: View) => Decision<Result>): Promise<Result> {
    return this.#deps.keys.records.change(decide);
  }

  /**
   * Applies a transition to one message. If it writes, the writes of `others` join the same batch.
   * @throws as change
   */
  transact<Result>(
    at: MessageLocator,
    step: (current: StoredMessage | undefined, view: View) => MessageDecision<Result>,
    others?: (view: View, result: Result) => readonly Write[],
  ): Promise<Result> {
    return this.change((view) => {
      const seen = this.readIn(view, at);
      const decision = this.toWrites(view, seen, step(seen.current, view));
      if (others === undefined || decision.kind !== "write") return decision;
      return also(decision, others(view, decision.result));
    });
  }

  /** Requeues a delivery that never reached its consumer. */
  async giveBack(
    { payload, leaseId, state, ...delivery }: Delivery,
    step = giveBack,
  ): Promise<void> {
    if (!(payload instanceof Uint8Array)) await payload.close();
    const { namespace, queue, messageId } = delivery;
    const at = { namespace, queue, messageId } as MessageLocator;
    await this.transact(
      at,
      (current, { nowMs }) => step(current, leaseId, nowMs),
      (view) =>
        state === undefined
          ? []
          : this.stateChange(view, at, (record, nowMs) =>
              withdrawGrant(record, state.leaseId, nowMs),
            ),
    );
  }

  /** Turns the effect of a message's transition into writes. */
  toWrites<Result>(
    view: View,
    { at, ref, current }: MessageRead,
    decision: MessageDecision<Result>,
  ): Decision<Result> {
    if (decision.kind === "keep") return decision;
    const { result } = decision;
    const before = current?.message;
    const etag = view.writeId;
    const done = (): void => this.#written(at, before, decision);
    if (decision.kind === "put") {
      const write = put(ref, { message: decision.next, etag }, done);
      const isNew = before === undefined || before.staged !== undefined;
      return { kind: "write", writes: [isNew ? this.#reloadIfUnknown(at, write) : write], result };
    }
    // While the lease runs, only its holder or a cancel can have deleted the message, and to the
    // holder these are the same. A delete without a lease is cleanup, and it does not matter who
    // did it. A cancel, however, must not report a message as its own that a consumer has finished.
    const isHeld = before !== undefined && isLeased(before, view.nowMs);
    const untilMs = isHeld ? before.notVisibleUntilMs : Number.POSITIVE_INFINITY;
    const oursUntilMs = "isCancel" in decision ? 0 : untilMs;
    // The holder may also have sent a nack to another process, which made a dead letter.
    const movedTo = isHeld ? () => this.letter(at) : undefined;
    const writes: Write[] = [{ ref, next: undefined, oursUntilMs, movedTo, done }];
    if (decision.kind === "dead letter") {
      writes.unshift(overwrite(this.letter(at), { message: decision.letter, etag }));
    } else if (before?.stateEtag !== undefined) {
      for (const write of this.stateErasure(view, at)) writes.push({ ...write, oursUntilMs });
    }
    return { kind: "write", writes, result };
  }

  /** The writes that delete a message's state and everything it refers to. */
  stateErasure(view: View, at: MessageLocator): readonly Write[] {
    return this.#deps.keys.erased(view, stateName(at));
  }

  /** The writes that apply `step` to a message's state. @throws the error `step` refuses with */
  stateChange(view: View, at: MessageLocator, step: Transition<unknown>): readonly Write[] {
    return writesOf(this.#deps.keys.decide(view, stateName(at), step));
  }

  /**
   * Creates a message, appends it to its group and takes its dedupe key, if it has them.
   * @param leased is stored in its place, for a direct delivery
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
    const next = this.#linkToTail(view, at, message);
    const writes = [this.created(view, at, leased ?? next)];
    if (ref !== undefined) writes.push(put(ref, dedupeRecordOf(at, next, view.nowMs)));
    if (next.group !== undefined) writes.push(this.#tailWrite(at, next.group));
    return { kind: "write", writes, result: { kind: "new", message: next } };
  }

  /** The records that `enqueue` reads for these messages, so that they can be fetched together. */
  readByEnqueue(at: QueueId, messages: readonly Message[]): Ref<unknown>[] {
    const refs: Ref<unknown>[] = [];
    for (const { dedupe, group } of messages) {
      if (dedupe !== undefined) refs.push(this.#key(at, dedupe.key));
      if (group !== undefined) refs.push(this.#group(at, group));
    }
    return refs;
  }

  /** The idempotency key of a batch is stored as a dedupe key. No other one begins with a space. */
  batchKey(at: QueueId, key: string): Ref<DedupeRecord> {
    return this.#key(at, ` ${key}`);
  }

  /** So is a source id, behind two spaces: idempotency keys are trimmed, like dedupe keys. */
  sourceKey(at: QueueId, sourceId: string): Ref<DedupeRecord> {
    return this.#key(at, `  ${sourceId}`);
  }

  /** The write that creates a message, without group or dedupe records. */
  created(view: View, at: MessageLocator, message: Message, isUncached = false): Write {
    return {
      ref: this.#message(at),
      next: { message, etag: view.writeId },
      unseen: "new",
      isUncached,
      done: () => this.#directory.changed(at, message),
      unsure: () => this.#directory.peek(at)?.markIncomplete(),
    };
  }

  /**
   * Makes a staged message visible at commit, or deletes it if it is a duplicate. It joins its
   * group only now, so that an open transaction does not block the group.
   */
  makeVisible(
    view: View,
    at: MessageLocator,
    { txnId, decidedAtMs }: { readonly txnId: string; readonly decidedAtMs: number },
  ): Decision<undefined> {
    const result = undefined;
    const seen = this.readIn(view, at);
    const staged = seen.current?.message;
    if (!isStagedBy(staged, txnId)) return { kind: "keep", result };
    const message = makeVisible(staged, decidedAtMs);
    const { dedupe, group } = message;
    const otherWrites: Write[] = [];
    if (dedupe !== undefined) {
      const times = { decidedAtMs, windowEndMs: dedupe.untilMs };
      const ref = this.#key(at, dedupe.key);
      const verdict = keyVerdict(view.read(ref), times);
      if (verdict === "second") return this.toWrites(view, seen, { kind: "delete", result });
      if (verdict === "enter") otherWrites.push(put(ref, dedupeRecordOf(at, message, view.nowMs)));
    }
    const next = this.#linkToTail(view, at, message);
    if (group !== undefined) otherWrites.push(this.#tailWrite(at, group));
    return also(this.toWrites(view, seen, { kind: "put", next, result }), otherWrites);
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

  /** After a durable write: updates memory, publishes the event, discards a deleted payload. */
  #written(
    at: MessageLocator,
    before: Message | undefined,
    decision: Exclude<MessageDecision<unknown>, { kind: "keep" }>,
  ): void {
    const { publish, discard, clock } = this.#deps;
    const after = decision.kind === "put" ? decision.next : undefined;
    this.#directory.changed(at, after);
    if (before === undefined) return;
    const step = { kind: decision.kind, before, after, isCancel: "isCancel" in decision };
    publish(() => messageChange(at, step, clock.wallMs()));
    if (decision.kind === "delete") discard(payloadObjects(before));
  }

  /** If the write's outcome is unknown, the queue may have a message that memory lacks. */
  #reloadIfUnknown(at: QueueId, write: Write): Write {
    return { ...write, unsure: () => this.#directory.peek(at)?.markIncomplete() };
  }

  #linkToTail(view: View, at: QueueId, message: Message): Message {
    if (message.group === undefined) return message;
    return { ...message, previous: view.read(this.#group(at, message.group))?.tail };
  }

  #tailWrite(at: MessageLocator, group: string): Write {
    return put(this.#group(at, group), { writeId: "", tail: at.messageId });
  }

  #message(at: MessageLocator, acceptsGuess = false): Ref<StoredMessage> {
    return { kind: this.#messages, name: nameOf(messagePrefix, at, at.messageId), acceptsGuess };
  }

  #group(at: QueueId, group: string) {
    return { kind: this.#groups, name: groupName(at, group) };
  }

  #key(at: QueueId, key: string): Ref<DedupeRecord> {
    return { kind: this.#dedupeKeys, name: dedupeName(at, key) };
  }
}
