/** Converts the responses about queues to the library's types, with dates and milliseconds. */
import { plainJson } from "../../api/json-text.ts";
import type { QueuedMessage as ProtocolMessage } from "../../api/observation.ts";
import type * as protocol from "../../api/queues.ts";
import { dateOf, withoutEmpty } from "../calls/results.ts";
import { presumedOwn } from "../retry/repeats.ts";
import type {
  DeadLetter,
  EnqueueResult,
  FinishedJob,
  QueuedMessage,
  QueueStats,
  QueueSummary,
  QueueWatchEvent,
} from "./queue-types.ts";

function msOf(seconds: number | undefined): number | undefined {
  return seconds === undefined ? undefined : seconds * 1_000;
}

export function enqueueResult(result: protocol.EnqueueResult): EnqueueResult {
  const converted = {
    namespace: result.namespace,
    queue: result.queue,
    messageId: result.messageId,
    attempts: result.attempts,
    maxAttempts: result.maxAttempts,
    payloadBytes: result.payloadBytes,
    duplicate: result.duplicate,
    ...(result.replaced === undefined ? undefined : { replaced: result.replaced }),
    notVisibleUntil: dateOf(result.notVisibleUntilUnix),
    visibilityMs: result.visibilityTimeoutSeconds * 1_000,
    ...withoutEmpty({ correlationId: result.correlationId, txnId: result.txnId }),
  };
  if (presumedOwn.has(result)) presumedOwn.add(converted);
  return converted;
}

export function queueStats(result: protocol.QueueStats): QueueStats {
  const { headEnqueuedAtUnix, headNotVisibleUntilUnix, headAgeSeconds, ...same } = result;
  const {
    pendingAtLeast,
    headMessageId,
    correlationId,
    workers: _,
    workersAtLeast: __,
    ...known
  } = same;
  return {
    ...known,
    ...withoutEmpty({
      pendingAtLeast,
      headMessageId,
      correlationId,
      headEnqueuedAt: dateOf(headEnqueuedAtUnix),
      headNotVisibleUntil: dateOf(headNotVisibleUntilUnix),
      headAgeMs: msOf(headAgeSeconds),
    }),
  };
}

export function queueEvent(event: protocol.QueueWatchEvent): QueueWatchEvent {
  const { namespace, queue, available, headMessageId, correlationId } = event;
  const changedAt = dateOf(event.changedAtUnix);
  return {
    namespace,
    queue,
    available,
    changedAt,
    ...withoutEmpty({ headMessageId, correlationId }),
  };
}

export function queueSummary(result: protocol.QueueSummary): QueueSummary {
  const { namespace, queue, ready, delayed, inFlight, dead, oldestAgeSeconds, atLeast } = result;
  const oldestAgeMs = msOf(oldestAgeSeconds);
  return {
    namespace,
    queue,
    ready,
    delayed,
    inFlight,
    dead,
    ...withoutEmpty({ oldestAgeMs, atLeast, paused: result.paused, rate: result.rate }),
    ...withoutEmpty({ retrying: result.retrying, keepMs: msOf(result.keepSeconds) }),
  };
}

export function deadLetter(letter: protocol.DeadLetter): DeadLetter {
  return { ...storedMessage(letter), diedAt: dateOf(letter.diedAtUnix) };
}

export function queuedMessage(message: ProtocolMessage): QueuedMessage {
  const { state, owner, group, retrying, priority = 0 } = message;
  const notVisibleUntil = dateOf(message.notVisibleUntilUnix);
  const rest = { state, priority, notVisibleUntil, ...withoutEmpty({ retrying, owner, group }) };
  const progress = plainJson(message.progress);
  return { ...storedMessage(message), ...rest, ...(progress !== undefined && { progress }) };
}

export function finishedJob(job: protocol.FinishedJob): FinishedJob {
  const { enqueuedAtUnix, finishedAtUnix, result, droppedResult, lastError, ...rest } = job;
  return {
    ...rest,
    enqueuedAt: dateOf(enqueuedAtUnix),
    finishedAt: dateOf(finishedAtUnix),
    ...(result !== undefined && { result: plainJson(result) }),
    ...withoutEmpty({ droppedResult, lastError: plainJson(lastError) }),
  };
}

function storedMessage(
  letter: Omit<protocol.DeadLetter, "diedAtUnix">,
): Omit<DeadLetter, "diedAt"> {
  return {
    messageId: letter.messageId,
    attempts: letter.attempts,
    failureAttempts: letter.failureAttempts,
    maxAttempts: letter.maxAttempts,
    payloadBytes: letter.payloadBytes,
    enqueuedAt: dateOf(letter.enqueuedAtUnix),
    attributes: plainJson(letter.attributes) as Record<string, unknown>,
    contentType: letter.payloadContentType,
    ...withoutEmpty({
      correlationId: letter.correlationId,
      lastError: plainJson(letter.lastError),
      unique: letter.unique,
    }),
  };
}
