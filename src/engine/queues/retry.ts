/**
 * Ends delays at an operator's request: that of one message, or of all that wait for a retry. Only
 * the due time changes, so counts, last error and the place in a group stay.
 */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/queues.ts";
import { present } from "../keys/checked-requests.ts";
import { type Decision, type View, writesOf } from "../records/decision.ts";
import type { CancelDependencies } from "./cancel.ts";
import {
  describeMessage,
  isPastTtl,
  isQueued,
  isRetrying,
  type Message,
  type MessageLocator,
  predecessorsOf,
  type QueueId,
} from "./message.ts";
import { isBatchFailure, messagePage } from "./message-pages.ts";
import type { MessageRead, MessageRecords } from "./message-records.ts";
import { stateOf } from "./peek.ts";
import { checkMessageId, checkQueue } from "./requests.ts";
import { requeued } from "./transitions.ts";

/** Messages in one write batch: with the largest payloads and errors, they about fill it. */
const retryBatchMax = 125;

/** @throws message_not_found, missing_fields, invalid_queue_option, store errors */
export async function retryMessages(
  deps: CancelDependencies,
  request: api.RetryRequest,
): Promise<api.RetryResult> {
  const target = checkQueue(request, deps.defaultNamespace);
  const messageId = present(request.messageId);
  if (request.all === true) {
    if (request.messageId === undefined) return await retryPage(deps, target, request.cursor);
    throw failure("invalid_queue_option", "give message_id or all, not both");
  }
  if (messageId === "") throw failure("missing_fields", "missing: message_id or all");
  const at = { ...target, messageId: checkMessageId(messageId) };
  return await deps.records.change((view) => retryOne(deps.records, view, at));
}

function retryOne(
  records: MessageRecords,
  view: View,
  at: MessageLocator,
): Decision<api.RetryResult> {
  const seen = records.readIn(view, at);
  const message = seen.current?.message;
  if (!isQueued(message)) throw failure("message_not_found", absenceText(records, view, seen));
  const state = stateOf(message, view.nowMs);
  const obstacle = state === "in_flight" ? undefined : obstacleOf(records, view, at, message);
  const result = { retried: 0, state, obstacle, damaged: [] };
  if (state !== "delayed") return { kind: "keep", result };
  // The schedule's own record says when this message is due.
  if (message.nextOf !== undefined) {
    const what = `${describeMessage(at)} is the next occurrence of a schedule`;
    const run = `lockd schedule run ${message.nextOf} -n ${at.namespace}`;
    throw failure("invalid_queue_option", `${what}; to run its job now: ${run}`);
  }
  const next = requeued(message, view.nowMs);
  return records.toWrites(view, seen, { kind: "put", next, result: { ...result, retried: 1 } });
}

function absenceText(records: MessageRecords, view: View, { at, current }: MessageRead): string {
  const name = describeMessage(at);
  if (current?.message.staged !== undefined) {
    return `${name} is not in its queue until the transaction that sent it commits`;
  }
  if (view.read(records.letter(at)) === undefined) return `no ${name}`;
  const redrive = `lockd queue dlq redrive ${at.queue} ${at.messageId} -n ${at.namespace}`;
  return `${name} is a dead letter; to run it again: ${redrive}`;
}

function obstacleOf(
  records: MessageRecords,
  view: View,
  at: MessageLocator,
  message: Message,
): api.RetryResult["obstacle"] {
  if (isPastTtl(message, view.nowMs)) return "expired";
  const exists = (messageId: string): boolean =>
    records.readIn(view, { ...at, messageId }).current !== undefined;
  return predecessorsOf(message).some(exists) ? "behind" : undefined;
}

/** The cursor visits each message once, so the calls end even if every retry fails at once. */
async function retryPage(
  deps: CancelDependencies,
  target: QueueId,
  after: string | undefined,
): Promise<api.RetryResult> {
  const { messages, damaged, cursor } = await messagePage(deps, target, after);
  const nowMs = deps.clock.wallMs();
  const waiting = messages.flatMap(({ at, message }) => (isRetrying(message, nowMs) ? at : []));
  let retried = 0;
  for (let from = 0; from < waiting.length; from += retryBatchMax) {
    retried += await retryBatch(deps.records, waiting.slice(from, from + retryBatchMax));
  }
  return { retried, damaged, cursor };
}

/** In one write batch if possible, else one by one. @returns how many were still waiting */
async function retryBatch(
  records: MessageRecords,
  messages: readonly MessageLocator[],
): Promise<number> {
  try {
    return await records.change((view) => {
      const writes = records.readAllIn(view, messages).flatMap((seen) => {
        const message = seen.current?.message;
        if (message === undefined || !isRetrying(message, view.nowMs)) return [];
        const next = requeued(message, view.nowMs);
        return writesOf(records.toWrites(view, seen, { kind: "put", next, result: undefined }));
      });
      return { kind: "write", writes, result: writes.length };
    });
  } catch (error) {
    if (messages.length === 1 || !isBatchFailure(error)) throw error;
    const counts = await Promise.all(messages.map((at) => retryBatch(records, [at])));
    return counts.reduce((sum, count) => sum + count, 0);
  }
}
