/** Converts answers to the library's types: dates, milliseconds, and no empty members. */
import type { AttachmentInfo as WireAttachment } from "../api/attachments.ts";
import { plainJson } from "../api/json-text.ts";
import type { DescribeResult } from "../api/lockd.ts";
import type * as wire from "../api/queues.ts";
import type { TxnExplanation, TxnParticipantStatus, TxnSummary } from "../api/transactions.ts";
import type {
  DeadLetter,
  EnqueueResult,
  QueueStats,
  QueueSummary,
  QueueWatchEvent,
} from "./queue/queue-types.ts";
import type { TxnInfo, TxnParticipantInfo, TxnStory } from "./txn/txn-types.ts";
import type { AttachmentInfo, KeyDescription } from "./types.ts";

type Given<Members> = { [Name in keyof Members]?: Exclude<Members[Name], undefined> };

/** Drops the members that are undefined or empty strings. */
export function given<Members extends object>(members: Members): Given<Members> {
  const said: Partial<Members> = {};
  for (const name in members) {
    if (members[name] !== undefined && members[name] !== "") said[name] = members[name];
  }
  return said as Given<Members>;
}

function dateOf(unix: number): Date;
function dateOf(unix: number | undefined): Date | undefined;
function dateOf(unix: number | undefined): Date | undefined {
  return unix === undefined ? undefined : new Date(unix * 1_000);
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
    ...given({ owner, leaseId }),
    ...given({ expiresAt: dateOf(expiresAtUnix), updatedAt: dateOf(updatedAtUnix) }),
    ...result.metadata,
    raw: given({ expiresAtUnix, updatedAtUnix }),
  };
}

export function attachmentInfo(info: WireAttachment): AttachmentInfo {
  const { id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix } = info;
  const createdAt = dateOf(createdAtUnix || undefined);
  const updatedAt = dateOf(updatedAtUnix || undefined);
  return { id, name, size, ...given({ sha256, contentType, createdAt, updatedAt }) };
}

export function enqueued(result: wire.EnqueueResult): EnqueueResult {
  return {
    namespace: result.namespace,
    queue: result.queue,
    messageId: result.messageId,
    attempts: result.attempts,
    maxAttempts: result.maxAttempts,
    payloadBytes: result.payloadBytes,
    duplicate: result.duplicate,
    notVisibleUntil: dateOf(result.notVisibleUntilUnix),
    visibilityMs: result.visibilityTimeoutSeconds * 1_000,
    ...given({ correlationId: result.correlationId, txnId: result.txnId }),
  };
}

export function queueStats(result: wire.QueueStats): QueueStats {
  const { headEnqueuedAtUnix, headNotVisibleUntilUnix, headAgeSeconds, ...same } = result;
  const { pendingAtLeast, headMessageId, correlationId, ...known } = same;
  return {
    ...known,
    ...given({
      pendingAtLeast,
      headMessageId,
      correlationId,
      headEnqueuedAt: dateOf(headEnqueuedAtUnix),
      headNotVisibleUntil: dateOf(headNotVisibleUntilUnix),
      headAgeMs: msOf(headAgeSeconds),
    }),
  };
}

export function queueEvent(event: wire.QueueWatchEvent): QueueWatchEvent {
  const { namespace, queue, available, headMessageId, correlationId } = event;
  const changedAt = dateOf(event.changedAtUnix);
  return { namespace, queue, available, changedAt, ...given({ headMessageId, correlationId }) };
}

export function queueSummary(result: wire.QueueSummary): QueueSummary {
  const { namespace, queue, ready, delayed, inFlight, dead, oldestAgeSeconds, atLeast } = result;
  const oldestAgeMs = msOf(oldestAgeSeconds);
  return { namespace, queue, ready, delayed, inFlight, dead, ...given({ oldestAgeMs, atLeast }) };
}

export function deadLetter(letter: wire.DeadLetter): DeadLetter {
  return {
    messageId: letter.messageId,
    attempts: letter.attempts,
    failureAttempts: letter.failureAttempts,
    maxAttempts: letter.maxAttempts,
    payloadBytes: letter.payloadBytes,
    enqueuedAt: dateOf(letter.enqueuedAtUnix),
    diedAt: dateOf(letter.diedAtUnix),
    attributes: plainJson(letter.attributes) as Record<string, unknown>,
    contentType: letter.payloadContentType,
    ...given({ correlationId: letter.correlationId, lastError: plainJson(letter.lastError) }),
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
  };
}

export function txnStory(txn: TxnExplanation): TxnStory {
  return {
    txnId: txn.txnId,
    state: txn.state,
    record: txn.record,
    story: txn.story,
    participants: txn.participants.map(({ now, owner, leaseExpiresAtUnix, ...participant }) => ({
      ...txnParticipant(participant),
      now,
      ...given({ owner, leaseExpiresAt: dateOf(leaseExpiresAtUnix) }),
    })),
    ...given({ createdAt: dateOf(txn.createdAtUnix), decidedAt: dateOf(txn.decidedAtUnix) }),
    expiresAt: dateOf(txn.expiresAtUnix),
  };
}

function txnParticipant(participant: TxnParticipantStatus): TxnParticipantInfo {
  const { namespace, key, backendHash, applied } = participant;
  return { namespace, key, applied, ...given({ backendHash }) };
}
