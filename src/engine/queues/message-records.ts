/**
 * Reads and writes the records of messages. A message changes in one write batch with its state,
 * its dead letter and its schedule. `queue-records.ts` adds how a message enters its queue.
 */

import { stateKeyOf } from "../../api/names.ts";
import type { Delivery } from "../../api/queues.ts";
import type { EnginePorts, Publish } from "../../ports/engine-ports.ts";
import { recordName } from "../keys/key-record.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import { withdrawGrant } from "../keys/leases/grant.ts";
import type { Transition } from "../keys/transition.ts";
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
import { unlessDamaged } from "../store-failure.ts";
import { notifyOfMessage, topics } from "../topics.ts";
import { ExpiryLog } from "./expiry-log.ts";
import { JobWaiters } from "./job-waiters.ts";
import { KeptOutcomes } from "./kept-outcomes.ts";
import {
  deadLetterPrefix,
  isLeased,
  type Message,
  type MessageLocator,
  messagePrefix,
  nameOf,
  payloadObjects,
  type QueueId,
  type StoredMessage,
} from "./message.ts";
import { messageCodec } from "./message-codec.ts";
import { messageChange } from "./message-events.ts";
import { giveBack, type NackEffect } from "./nack.ts";
import { letterGrowth, messageGrowth, scheduleGrowth } from "./new-data.ts";
import type { QueueDirectory } from "./queue-directory.ts";
import {
  endMsOf,
  type ScheduleRecord,
  scheduleCodec,
  scheduleNameOf,
  schedulePrefix,
} from "./schedule-record.ts";
import type { MessageDecision } from "./transitions.ts";

interface RecordsDependencies extends Pick<EnginePorts, "clock" | "store" | "telemetry"> {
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

/** The name of the record of a message's workflow state, which is an ordinary key. */
export function stateName(at: MessageLocator): string {
  return recordName(at.namespace, stateKeyOf(at));
}

export class MessageRecords {
  /**
   * The nacks whose transactions are being rolled back, by lease id. The rollback applies such a
   * nack in its own write, or a waiting consumer would get the message without delay or count.
   */
  readonly nacksUnderWay = new Map<string, NackEffect>();
  readonly outcomes: KeptOutcomes;
  readonly expiries: ExpiryLog;
  readonly jobWaiters = new JobWaiters();
  readonly #deps: RecordsDependencies;
  readonly #directory: QueueDirectory;
  readonly #messages = new RecordKind(messageCodec, {
    growth: messageGrowth,
    bytesMax: cachedBytesMax,
    isPermanent: false,
    keepsGuess: (stored) => stored?.message.lease !== undefined,
  });
  readonly #letters = new RecordKind(messageCodec, {
    bytesMax: 0,
    isPermanent: false,
    growth: letterGrowth,
  });
  readonly #schedules = new RecordKind(scheduleCodec, {
    bytesMax: 0,
    isPermanent: false,
    growth: scheduleGrowth,
  });

  constructor(deps: RecordsDependencies, directory: QueueDirectory) {
    this.#deps = deps;
    this.#directory = directory;
    this.outcomes = new KeptOutcomes(deps, deps.keys.records);
    this.expiries = new ExpiryLog(deps);
  }

  letter(at: MessageLocator): Ref<StoredMessage> {
    return { kind: this.#letters, name: nameOf(deadLetterPrefix, at, at.messageId) };
  }

  schedule({ namespace, name }: { namespace: string; name: string }): Ref<ScheduleRecord> {
    return { kind: this.#schedules, name: `${schedulePrefix}${namespace}/${name}` };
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

  /** Undoes a delivery that never reached its consumer. */
  async giveBack({ payload, leaseId, state, ...delivery }: Delivery): Promise<void> {
    if (!(payload instanceof Uint8Array)) await payload.close();
    const { namespace, queue, messageId } = delivery;
    const at = { namespace, queue, messageId } as MessageLocator;
    await this.transact(
      at,
      (current, { nowMs }) => giveBack(current, leaseId, nowMs),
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
      const isNew = before?.payload !== decision.next.payload || before.staged !== undefined;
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
    if (before?.attributes !== undefined) writes.push(...this.#scheduledJobEnd(view, at, before));
    return { kind: "write", writes, result };
  }

  /** Notes the end of a job whose schedule must skip the occurrences until then. */
  #scheduledJobEnd(view: View, { namespace, messageId }: MessageLocator, job: Message): Write[] {
    const name = job.nextOf === undefined ? scheduleNameOf(job) : undefined;
    if (name === undefined) return [];
    const ref = this.schedule({ namespace, name });
    const read = unlessDamaged(() => view.read(ref));
    const record = "value" in read ? read.value : undefined;
    if (!record?.definition.noOverlap || record.last?.messageId !== messageId) return [];
    const endedMs = Math.min(endMsOf(job, view.nowMs), view.nowMs);
    return [put(ref, { ...record, last: { ...record.last, endedMs } })];
  }

  /** The writes that delete a message's state and everything it refers to. */
  stateErasure(view: View, at: MessageLocator): readonly Write[] {
    return this.#deps.keys.erased(view, stateName(at));
  }

  /** The writes that apply `step` to a message's state. @throws the error `step` refuses with */
  stateChange(view: View, at: MessageLocator, step: Transition<unknown>): readonly Write[] {
    return writesOf(this.#deps.keys.decide(view, stateName(at), step));
  }

  /** The write that creates a message, without group or dedupe records. */
  created(view: View, at: MessageLocator, message: Message, isUncached = false): Write {
    return {
      ref: this.#message(at),
      next: { message, etag: view.writeId },
      withoutRead: "new",
      isUncached,
      done: () => this.#changed(at, undefined, message),
      unsure: () => this.#directory.peek(at)?.markIncomplete(),
    };
  }

  /** Logs that a commit has added a message after that of a later replace had started. */
  warnOfLateReplace({ namespace, queue, messageId }: MessageLocator): void {
    const fields = { namespace, queue, message_id: messageId };
    this.#deps.telemetry.warn("queue.core", "queue.replace_late", fields);
  }

  /** After a durable write: updates memory, publishes the event, discards a deleted payload. */
  #written(
    at: MessageLocator,
    before: Message | undefined,
    decision: Exclude<MessageDecision<unknown>, { kind: "keep" }>,
  ): void {
    const { publish, discard, clock } = this.#deps;
    const after = decision.kind === "put" ? decision.next : undefined;
    this.#changed(at, before, after);
    this.jobWaiters.wake(at.messageId);
    // Most acks leave nothing to wait for, and a notification would wake every process.
    const notifications = after === undefined ? this.#deps.store.log?.notifications : undefined;
    if (notifications && (decision.kind === "dead letter" || this.outcomes.isKnownToKeep(at))) {
      notifications.notify(topics.job(at));
    }
    if (before === undefined) return;
    const isExpiry = "isExpiry" in decision && decision.isExpiry;
    if (isExpiry) this.expiries.add(at);
    const step = { kind: decision.kind, before, after, isCancel: "isCancel" in decision, isExpiry };
    publish(() => messageChange(at, step, clock.wallMs()));
    const isReplaced = after?.unique && payloadObjects(after)[0] !== payloadObjects(before)[0];
    if (decision.kind === "delete" || isReplaced) discard(payloadObjects(before));
  }

  /** Tells the queue's consumers, in this process and in others. */
  #changed(at: MessageLocator, before: Message | undefined, after: Message | undefined): void {
    this.#directory.changed(at, after);
    notifyOfMessage(this.#deps.store.log?.notifications, at, before, after);
  }

  /** If the write's outcome is unknown, the queue may have a message that memory lacks. */
  #reloadIfUnknown(at: QueueId, write: Write): Write {
    return { ...write, unsure: () => this.#directory.peek(at)?.markIncomplete() };
  }

  #message(at: MessageLocator, acceptsGuess = false): Ref<StoredMessage> {
    return { kind: this.#messages, name: nameOf(messagePrefix, at, at.messageId), acceptsGuess };
  }
}
