/**
 * Converts responses to the library's types, which have dates, milliseconds and no empty fields.
 */
import type { AttachmentInfo as ProtocolAttachment } from "../api/attachments.ts";
import { neverUnix } from "../api/exact-seconds.ts";
import { plainJson } from "../api/json-text.ts";
import type { DescribeResult } from "../api/lockd.ts";
import type { QueuedMessage as ProtocolMessage } from "../api/observation.ts";
import type * as protocol from "../api/queues.ts";
import type { TxnExplanation, TxnParticipantStatus, TxnSummary } from "../api/transactions.ts";
import type { AttachmentInfo, KeyDescription } from "./leases/lease-types.ts";
import type {
  DeadLetter,
  EnqueueResult,
  FinishedJob,
  QueuedMessage,
  QueueStats,
  QueueSummary,
  QueueWatchEvent,
} from "./queue/queue-types.ts";
import type { TxnInfo, TxnParticipantInfo, TxnStory } from "./txn/txn-types.ts";

type NonEmpty<Fields> = { [Name in keyof Fields]?: Exclude<Fields[Name], undefined> };

/** Drops the fields that are undefined or empty strings. */
export function withoutEmpty<Fields extends object>(fields: Fields): NonEmpty<Fields> {
  const present: Partial<Fields> = {};
  for (const name in fields) {
    if (fields[name] !== undefined && fields[name] !== "") present[name] = fields[name];
  }
  return present as NonEmpty<Fields>;
}

function dateOf(unix: number): Date;
function dateOf(unix: number | undefined): Date | undefined;
function dateOf(unix: number | undefined): Date | undefined {
  return unix === undefined ? undefined : new Date(Math.min(unix, neverUnix) * 1_000);
}

function msOf(seconds: number | undefined): number | undefined {
  return seconds === undefined ? undefined : seconds * 1_000;
}

export function keyDescription(result: DescribeResult): KeyDescription {
  const { namespace, key, version, owner, leaseId, expiresAtUnix, updatedAtUnix } = result;
  return {
    namespace,
    key,
    version,
    stateEtag: result.stateEtag ?? "",
    ...withoutEmpty({ owner, leaseId, decider: result.decider }),
    ...withoutEmpty({ expiresAt: dateOf(expiresAtUnix), updatedAt: dateOf(updatedAtUnix) }),
    ...result.metadata,
    raw: withoutEmpty({ expiresAtUnix, updatedAtUnix }),
  };
}

export function attachmentInfo(info: ProtocolAttachment): AttachmentInfo {
  const { id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix } = info;
  const createdAt = dateOf(createdAtUnix || undefined);
  const updatedAt = dateOf(updatedAtUnix || undefined);
  return { id, name, size, ...withoutEmpty({ sha256, contentType, createdAt, updatedAt }) };
}

export function enqueueResult(result: protocol.EnqueueResult): EnqueueResult {
  return {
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
    ...withoutEmpty({ keepMs: msOf(result.keepSeconds) }),
  };
}

export function deadLetter(letter: protocol.DeadLetter): DeadLetter {
  return { ...storedMessage(letter), diedAt: dateOf(letter.diedAtUnix) };
}

export function queuedMessage(message: ProtocolMessage): QueuedMessage {
  const { state, owner, group, priority = 0 } = message;
  const notVisibleUntil = dateOf(message.notVisibleUntilUnix);
  const rest = { state, priority, notVisibleUntil, ...withoutEmpty({ owner, group }) };
  return { ...storedMessage(message), ...rest };
}

export function finishedJob(job: protocol.FinishedJob): FinishedJob {
  const { enqueuedAtUnix, finishedAtUnix, result, lastError, ...rest } = job;
  return {
    ...rest,
    enqueuedAt: dateOf(enqueuedAtUnix),
    finishedAt: dateOf(finishedAtUnix),
    ...(result !== undefined && { result: plainJson(result) }),
    ...withoutEmpty({ lastError: plainJson(lastError) }),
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

export function txnInfo(txn: TxnSummary): TxnInfo {
  return {
    txnId: txn.txnId,
    state: txn.state,
    participants: txn.participants.map(txnParticipant),
    createdAt: dateOf(txn.createdAtUnix),
    updatedAt: dateOf(txn.updatedAtUnix),
    expiresAt: dateOf(txn.expiresAtUnix),
    inDoubt: txn.inDoubt,
    shared: txn.shared === true,
    ...withoutEmpty({ decider: txn.decider, fingerprint: txn.fingerprint, waitsFor: txn.waitsFor }),
  };
}

export function txnStory(txn: TxnExplanation): TxnStory {
  return {
    txnId: txn.txnId,
    state: txn.state,
    record: txn.record,
    story: txn.story,
    ...withoutEmpty({ decider: txn.decider, fingerprint: txn.fingerprint, waitsFor: txn.waitsFor }),
    participants: txn.participants.map(({ now, owner, leaseExpiresAtUnix, ...participant }) => ({
      ...txnParticipant(participant),
      now,
      ...withoutEmpty({ owner, leaseExpiresAt: dateOf(leaseExpiresAtUnix) }),
    })),
    ...withoutEmpty({ createdAt: dateOf(txn.createdAtUnix), decidedAt: dateOf(txn.decidedAtUnix) }),
    expiresAt: dateOf(txn.expiresAtUnix),
  };
}

function txnParticipant(participant: TxnParticipantStatus): TxnParticipantInfo {
  const { namespace, key, backendHash, applied } = participant;
  return { namespace, key, applied, ...withoutEmpty({ backendHash }) };
}
