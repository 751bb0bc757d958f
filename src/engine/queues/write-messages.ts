/**
 * The write of every enqueue outside a transaction: one message or a batch, with their groups and
 * dedupe keys. One more record makes a whole batch repeatable.
 */

import { repeatWindowMs } from "../../api/message-batch.ts";
import type { EnginePorts, Publish } from "../ports/engine-ports.ts";
import { BatchBuilder, type Decide, put, writesOf } from "../records/decision.ts";
import {
  type BatchEntry,
  type DedupeRecord,
  dedupeRecordOf,
  isTaken,
} from "./groups-and-dedupe.ts";
import type { Message, MessageIds, QueueId } from "./message.ts";
import { messageEvent, type QueueRecords } from "./queue-records.ts";

export interface WriteDependencies extends Pick<EnginePorts, "clock"> {
  readonly records: QueueRecords;
  readonly ids: MessageIds;
  readonly publish: Publish;
}

interface WriteOptions {
  /** One for each message, made when the call came, so that concurrent calls keep their order. */
  readonly ids: readonly string[];
  /** The idempotency key of a batch, and the correlation id of its call. */
  readonly batch?: { readonly key: string; readonly correlationId: string } | undefined;
  /** Runs before each attempt, and may throw. */
  readonly check?: () => void;
}

interface Written {
  readonly entries: readonly BatchEntry[];
  /** The record of the idempotency key, if an earlier call has written this batch. */
  readonly earlier?: DedupeRecord;
}

/** @throws store errors */
export async function writeMessages(
  deps: WriteDependencies,
  { namespace, queue }: QueueId,
  messages: readonly Message[],
  { ids, batch, check }: WriteOptions,
): Promise<Written> {
  const { records } = deps;
  const keyRef = batch && records.batchKey({ namespace, queue }, batch.key);
  const needed = records.readByEnqueue({ namespace, queue }, messages);
  if (keyRef !== undefined) needed.push(keyRef);
  let attempts = 0;
  const decide: Decide<Written> = (view) => {
    check?.();
    view.readAll(needed);
    const earlier = keyRef && view.read(keyRef);
    if (isTaken(earlier, view.nowMs)) {
      return { kind: "keep", result: { entries: earlier.batch ?? [], earlier } };
    }
    // Attempts may find different duplicates. With ids of its own for each attempt, a message that
    // is found after an unknown outcome shows which of them was applied.
    const own = attempts++ > 0 && messages.length > 1 ? [] : ids;
    const builder = new BatchBuilder(view);
    const entries = messages.map((message, index): BatchEntry => {
      const at = { namespace, queue, messageId: own[index] ?? deps.ids.next() };
      const decision = records.enqueue(builder, at, message);
      if (decision.kind === "keep" && decision.result.kind === "duplicate") {
        return decision.result.of;
      }
      builder.add(writesOf(decision));
      return at.messageId;
    });
    const [first] = messages;
    const messageId = entries.find((entry) => typeof entry === "string");
    if (first === undefined || messageId === undefined)
      return { kind: "keep", result: { entries } };
    if (!batch || !keyRef) return { kind: "write", writes: builder.writes, result: { entries } };
    const key = {
      ...dedupeRecordOf({ messageId }, first, first.enqueuedAtMs),
      untilMs: view.nowMs + repeatWindowMs,
      correlationId: batch.correlationId,
      batch: entries,
    };
    return { kind: "write", writes: [put(keyRef, key), ...builder.writes], result: { entries } };
  };
  const written = await records.change(decide);
  for (const messageId of written.earlier === undefined ? written.entries : []) {
    if (typeof messageId !== "string") continue;
    const at = { namespace, queue, messageId };
    deps.publish(() => messageEvent(at, "queue_enqueued", deps.clock.wallMs()));
  }
  return written;
}
