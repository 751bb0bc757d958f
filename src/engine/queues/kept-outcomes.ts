/**
 * The outcomes of finished jobs, and the setting that says for how long a queue keeps them
 * (docs/decisions/0042-job-outcomes.md).
 *
 * A sole writer has the setting in memory. Any other process assumes that there is none, and makes
 * its batches depend on that. Once such a batch has failed, it reads the setting in each change.
 * Either way a new setting holds at once, and a queue without one costs no read.
 */
import { failure } from "../../api/errors.ts";
import { noRoomReason, resultBytesMax, storableJson } from "../../api/job-outcomes.ts";
import { beginningOf } from "../../api/last-error.ts";
import type { GivenResult } from "../../api/queues.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { overwrite, type View, type Write, whileAbsent } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { type Codec, RecordKind, type Ref } from "../records/record-kind.ts";
import type { Records } from "../records/records.ts";
import { isDamage, unlessDamaged } from "../store-failure.ts";
import {
  isPinned,
  type Message,
  type MessageLease,
  type MessageLocator,
  nameOf,
  type QueueId,
  type StoredMessage,
} from "./message.ts";
import { ack, type HeldMessage, type MessageDecision } from "./transitions.ts";

export const keepPrefix = "qk/";
export const outcomePrefix = "qo/";

const keepSecondsMax = 365 * 86_400;

/** Characters that are kept of the reason why a result was dropped. */
const reasonLengthMax = 200;

/** Short, because on a full disk an outcome must not be larger than its message. */
const noRoom = { result: undefined, droppedResult: "disk full" };

/** A job's result as JSON text, or the reason why it was dropped. */
export type CheckedResult = Pick<MessageLease, "result" | "droppedResult">;

/** Room for the settings of about 16,000 queues. */
const cachedBytesMax = 16 * 1024 * 1024;

/** Exists only while the queue keeps outcomes. The field names are part of the stored format. */
interface KeepRecord {
  readonly keepSeconds: number;
}

/** The field names are part of the stored format. */
export interface OutcomeRecord extends Pick<Message, "attempts" | "enqueuedAtMs">, CheckedResult {
  readonly state: "done" | "cancelled";
  readonly finishedAtMs: number;
  /** The time for which it is kept. Unlike the other times, it follows the clock's steps. */
  readonly kept: { readonly writtenMs: number; readonly endsMs: number };
}

export const keepCodec = jsonCodec<KeepRecord>({ letter: "E", noun: "queue setting" });

export const outcomeCodec: Codec<OutcomeRecord> = {
  ...jsonCodec<OutcomeRecord>({ letter: "Z", noun: "job outcome" }),
  shiftTimes: (outcome, shift) => ({ ...outcome, kept: shift(outcome.kept) }),
};

const none: readonly Write[] = [];

export class KeptOutcomes {
  readonly #ports: Pick<EnginePorts, "store" | "telemetry">;
  readonly #records: Records;
  readonly #settings = new RecordKind(keepCodec, { bytesMax: cachedBytesMax, isPermanent: true });
  readonly #outcomes = new RecordKind(outcomeCodec, { bytesMax: 0, isPermanent: false });
  /** The names of the settings that a batch has found to exist. */
  readonly #found = new Set<string>();

  constructor(ports: Pick<EnginePorts, "store" | "telemetry">, records: Records) {
    this.#ports = ports;
    this.#records = records;
  }

  /** Undefined if the queue keeps nothing, as with a damaged setting. @throws store errors */
  async read(target: QueueId): Promise<number | undefined> {
    try {
      return (await this.#records.known(this.#setting(target)))?.keepSeconds;
    } catch (error) {
      if (isDamage(error)) return undefined;
      throw error;
    }
  }

  /** The write that changes the setting; 0 switches it off. @throws invalid_queue_option */
  setWrite(target: QueueId, keepSeconds: number): Write {
    if (!Number.isInteger(keepSeconds) || keepSeconds < 0 || keepSeconds > keepSecondsMax) {
      throw failure("invalid_queue_option", "keep: must be from 1 second to 365 days, or none");
    }
    return { ref: this.#setting(target), next: keepSeconds === 0 ? undefined : { keepSeconds } };
  }

  /** As `read`, for a change, whose batch must include `preconditions`. */
  keepSeconds(view: View, target: QueueId): number | undefined {
    const ref = this.#setting(target);
    if (this.#ports.store.capabilities.exclusive) {
      const cached = this.#settings.peek(ref.name);
      if (cached?.loaded === true) return cached.value?.keepSeconds;
      // For later changes. If this fails, they try again.
      this.read(target).catch(() => {});
    }
    if (!this.#found.has(ref.name)) return undefined;
    // A damaged setting must not stop the queue.
    const read = unlessDamaged(() => view.read({ ...ref, isUnlocked: true }));
    if ("damage" in read) return undefined;
    if (read.value === undefined) this.#found.delete(ref.name);
    return read.value?.keepSeconds;
  }

  /** True if the last batch with `preconditions` has found the setting. */
  isKnownToKeep(target: QueueId): boolean {
    return this.#found.size > 0 && this.#found.has(this.#setting(target).name);
  }

  /** What makes a batch fail if `keepSeconds` has wrongly assumed that there is no setting. */
  preconditions(target: QueueId): readonly Write[] {
    const ref = this.#setting(target);
    const { exclusive } = this.#ports.store.capabilities;
    if ((exclusive && this.#settings.peek(ref.name)?.loaded) || this.#found.has(ref.name)) {
      return none;
    }
    return [whileAbsent(ref, () => this.#found.add(ref.name))];
  }

  /** For the batch that acks or cancels a message, which must include `preconditions`. */
  writes(view: View, at: MessageLocator, message: Message, state: OutcomeRecord["state"]) {
    const keepSeconds = this.keepSeconds(view, at);
    if (keepSeconds === undefined) return none;
    // An outcome is as large as a small message, so a removal that leaves one frees no space.
    if (state === "cancelled" && !view.claimRoom()) return none;
    const { nowMs } = view;
    const { attempts, enqueuedAtMs } = message;
    const kept = { writtenMs: nowMs, endsMs: nowMs + keepSeconds * 1000 };
    const { result, droppedResult } = (state === "done" && message.lease) || {};
    const outcome = { state, attempts, enqueuedAtMs, finishedAtMs: nowMs, kept };
    return [overwrite(this.ref(at), { ...outcome, result, droppedResult })];
  }

  /** `writes` together with `preconditions`. */
  finish(view: View, at: MessageLocator, message: Message, state: OutcomeRecord["state"]) {
    return [...this.writes(view, at, message, state), ...this.preconditions(at)];
  }

  /** Undefined if the request has no result. One that cannot be stored is logged and dropped. */
  checkResult(at: MessageLocator, given: GivenResult): CheckedResult | undefined {
    let reason = given.droppedResult;
    const json = storableJson(given.result, resultBytesMax, (why) => {
      this.#logDropped(at, why);
      reason = why;
    });
    if (json !== undefined) return { result: json.text, droppedResult: undefined };
    if (!reason) return undefined;
    return { result: undefined, droppedResult: beginningOf(reason, reasonLengthMax) };
  }

  /** After a write: whether `withResult` has left the result out of the lease. Logs that. */
  reportDropped(at: MessageLocator, given: CheckedResult | undefined, { lease }: Message): boolean {
    if (given?.result === undefined || lease?.result === given.result) return false;
    this.#logDropped(at, noRoomReason);
    return true;
  }

  #logDropped({ namespace, queue, messageId }: MessageLocator, reason: string): void {
    const fields = { namespace, queue, message_id: messageId, reason };
    this.#ports.telemetry.warn("queue.core", "queue.result_dropped", fields);
  }

  ref(at: MessageLocator): Ref<OutcomeRecord> {
    return { kind: this.#outcomes, name: nameOf(outcomePrefix, at, at.messageId) };
  }

  #setting(target: QueueId): Ref<KeepRecord> {
    return { kind: this.#settings, name: nameOf(keepPrefix, target) };
  }
}

/**
 * Adds a result to a message's lease, so that it is lost with a delivery that is not acked. Without
 * room for it, the lease has no result, and not an earlier one.
 */
export function withResult(
  current: StoredMessage | undefined,
  given: CheckedResult | undefined,
  view: View,
): StoredMessage | undefined {
  const lease = current?.message.lease;
  if (given === undefined || !current || !lease || isPinned(current.message)) return current;
  if (given.result === lease.result && given.droppedResult === lease.droppedResult) return current;
  const next = { ...lease, ...(view.claimRoom() ? given : noRoom) };
  return { ...current, message: { ...current.message, lease: next } };
}

/** As `ack`. In a transaction the result is written first, for whoever applies the commit. */
export function ackWithResult(
  current: StoredMessage | undefined,
  request: Parameters<typeof ack>[1],
  result: CheckedResult | undefined,
  view: View,
): MessageDecision<HeldMessage> {
  const next = withResult(current, result, view);
  const decision = ack(next, request, view.nowMs);
  if (decision.kind !== "keep" || next === current) return decision;
  return { kind: "put", next: decision.result.message, result: decision.result };
}
