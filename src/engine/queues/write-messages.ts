/**
 * The write of every enqueue outside a transaction: one message or a batch, with their groups,
 * keys and source ids. One more record makes a whole batch repeatable.
 */

import { failure } from "../../api/errors.ts";
import { repeatMarginMs, repeatWindowMs, sourceWindowMs } from "../../api/message-batch.ts";
import type { Publish } from "../../ports/engine-ports.ts";
import {
  BatchBuilder,
  type Decide,
  put,
  type View,
  type Write,
  writesOf,
} from "../records/decision.ts";
import type { Ref } from "../records/record-kind.ts";
import type { DeliveryDependencies } from "./deliver.ts";
import { DirectDelivery } from "./direct-delivery.ts";
import {
  type BatchEntry,
  type DedupeRecord,
  dedupeRecordOf,
  isTaken,
} from "./groups-and-dedupe.ts";
import type { Message, MessageIds, QueueId } from "./message.ts";
import { deliveryEvent, messageEvent } from "./message-events.ts";

export interface WriteDependencies extends DeliveryDependencies {
  readonly ids: MessageIds;
  readonly publish: Publish;
}

/** The idempotency key of a batch, and what is stored under it. */
interface BatchKey extends Required<Pick<DedupeRecord, "correlationId" | "digest">> {
  readonly key: string;
}

export interface WriteOptions {
  /** One for each message, made when the call came, so that concurrent calls keep their order. */
  readonly ids: readonly string[];
  /** One for each message. */
  readonly sourceIds: readonly (string | undefined)[];
  readonly batch?: BatchKey | undefined;
  /** For messages without groups, keys and source ids: see `Write`. */
  readonly isUncached?: boolean;
  /** Runs before each attempt, and may throw. */
  readonly check?: () => void;
}

export interface Written {
  readonly entries: readonly BatchEntry[];
  /** The record of the idempotency key, if an earlier call has written this batch. */
  readonly earlier?: DedupeRecord;
  /** By position, the messages that were stored with a lease. */
  readonly leased?: readonly ReturnType<DirectDelivery["lease"]>[];
}

/** @throws store errors */
export async function writeMessages(
  deps: WriteDependencies,
  target: QueueId,
  messages: readonly Message[],
  options: WriteOptions,
): Promise<Written> {
  const { records, publish, clock } = deps;
  const startedMs = clock.monotonicMs();
  const direct = new DirectDelivery(deps, target, messages);
  let written: Written | undefined;
  try {
    written = await records.change(storing(deps, target, messages, { options, direct, startedMs }));
  } finally {
    direct.end(written?.leased?.map((one) => one?.delivery));
  }
  if (written.earlier !== undefined) return written;
  for (const [index, messageId] of written.entries.entries()) {
    if (typeof messageId !== "string") continue;
    const leased = written.leased?.[index]?.message;
    publish(() => messageEvent({ ...target, messageId }, "queue_enqueued", clock.wallMs()));
    if (leased) publish(() => deliveryEvent({ ...target, messageId }, leased, clock.wallMs()));
  }
  return written;
}

/**
 * How long the write of a message may take. A server that was stalled for longer may find its
 * source id or dedupe key expired, although a retry has stored the message.
 */
function writeLimitMs({ dedupe, enqueuedAtMs }: Message, sourceId: string | undefined): number {
  const keyWindowMs = (dedupe?.untilMs ?? Number.POSITIVE_INFINITY) - enqueuedAtMs;
  const windowMs = sourceId === undefined ? keyWindowMs : sourceWindowMs;
  return repeatMarginMs + Math.max(0, windowMs - repeatWindowMs);
}

/** @throws store_unavailable */
export function checkWriteTime(elapsedMs: number, limitMs: number): void {
  if (elapsedMs <= limitMs) return;
  throw failure("store_unavailable", `the enqueue was not written within ${limitMs / 1_000} s`);
}

/**
 * Stores what became of a batch's messages under its idempotency key, unless the batch
 * has changed nothing and met no unique key.
 */
export function batchKeyWrites(
  { nowMs }: View,
  ref: Ref<DedupeRecord>,
  { correlationId, digest }: BatchKey,
  { messages: [first], entries }: Written & { readonly messages: readonly Message[] },
): readonly Write[] {
  const found = entries.find((entry) => typeof entry === "string" || entry.replaced !== undefined);
  if (first === undefined || found === undefined) return [];
  const messageId = typeof found === "string" ? found : found.messageId;
  const record = dedupeRecordOf({ messageId }, first, first.enqueuedAtMs);
  const untilMs = nowMs + repeatWindowMs;
  return [put(ref, { ...record, untilMs, correlationId, batch: entries, digest })];
}

/**
 * Runs `add` unless the message's source id is taken. A duplicate by its dedupe key takes the id
 * too, or sending it again after the key's window would add it after all.
 */
function oncePerSource(
  builder: BatchBuilder,
  source: Ref<DedupeRecord> | undefined,
  message: Message,
  add: () => BatchEntry,
): BatchEntry {
  if (source === undefined) return add();
  const { nowMs } = builder;
  const earlier = builder.read(source);
  if (isTaken(earlier, nowMs)) return earlier;
  const entry = add();
  const of = typeof entry === "string" ? dedupeRecordOf({ messageId: entry }, message, 0) : entry;
  builder.add([put(source, { ...of, enteredMs: nowMs, untilMs: nowMs + sourceWindowMs })]);
  return entry;
}

interface Storing {
  readonly options: WriteOptions;
  readonly direct: DirectDelivery;
  /** By the monotonic clock. */
  readonly startedMs: number;
}

function storing(
  deps: WriteDependencies,
  target: QueueId,
  messages: readonly Message[],
  { options: { ids, sourceIds, batch, check, isUncached }, direct, startedMs }: Storing,
): Decide<Written> {
  const { records, clock } = deps;
  const { namespace, queue } = target;
  const limitMs = batch
    ? repeatMarginMs
    : Math.min(...messages.map((one, index) => writeLimitMs(one, sourceIds[index])));
  const keyRef = batch && records.batchKey(target, batch.key);
  const needed = records.readByEnqueue(target, messages);
  const sources = sourceIds.map((id) => (id ? records.sourceKey(target, id) : undefined));
  for (const ref of sources) if (ref !== undefined) needed.push(ref);
  const isPlain = needed.length === 0;
  if (keyRef !== undefined) needed.push(keyRef);
  let attempts = 0;
  return (view) => {
    check?.();
    checkWriteTime(clock.monotonicMs() - startedMs, limitMs);
    records.readAhead(view, needed);
    const earlier = keyRef && view.read(keyRef);
    if (isTaken(earlier, view.nowMs)) {
      return { kind: "keep", result: { entries: earlier.batch ?? [], earlier } };
    }
    // Attempts may differ in their duplicates and leases. With ids of its own for each attempt, a
    // message that is found after an unknown outcome shows which of them was applied.
    const own = attempts++ > 0 && (messages.length > 1 || direct.hasConsumers) ? [] : ids;
    const builder = new BatchBuilder(view);
    const writes: Write[] = [];
    const leased: ReturnType<DirectDelivery["lease"]>[] = [];
    const add = (message: Message, index: number): BatchEntry => {
      const at = { namespace, queue, messageId: own[index] ?? deps.ids.next() };
      const lease = direct.lease(view, at, message, index);
      if (isPlain) {
        writes.push(records.created(view, at, lease?.message ?? message, isUncached && !lease));
      } else {
        const decision = records.enqueue(builder, at, message, lease?.message);
        builder.add(writesOf(decision));
        if (decision.kind !== "refuse" && decision.result.kind === "duplicate") {
          return decision.result.of;
        }
      }
      if (lease !== undefined) leased[index] = lease;
      return at.messageId;
    };
    const entries = messages.map((message, index) =>
      oncePerSource(builder, sources[index], message, () => add(message, index)),
    );
    if (batch && keyRef)
      writes.unshift(...batchKeyWrites(view, keyRef, batch, { messages, entries }));
    if (leased.length > 0) builder.add(direct.preconditions);
    writes.push(...builder.writes);
    if (writes.length > 0) writes.push(...records.markPriorities(target, messages));
    return { kind: writes.length > 0 ? "write" : "keep", writes, result: { entries, leased } };
  };
}
