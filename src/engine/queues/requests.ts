/**
 * Validates and normalises queue requests. Checks run in a fixed order, so that every transport
 * reports the same error first.
 */

import type { Caller } from "../../api/access.ts";
import { parseDecimal } from "../../api/decimals.ts";
import { enqueueOf } from "../../api/enqueue-times.ts";
import { failure } from "../../api/errors.ts";
import { type Exact, msOfSeconds } from "../../api/exact-seconds.ts";
import { acceptedCorrelationId } from "../../api/header-value.ts";
import { printJson } from "../../api/json-text.ts";
import { lastErrorOf } from "../../api/last-error.ts";
import type { BatchAck, Enqueue } from "../../api/message-batch.ts";
import { dedupeWindowMsDefault } from "../../api/message-batch.ts";
import { type Key, normalizeNamespace, normalizeQueue, stateKeyOf } from "../../api/names.ts";
import type * as api from "../../api/queues.ts";
import { checkOwner, chosenTxnId, declaresDistributed, present } from "../keys/checked-requests.ts";
import type { LeaseClaim } from "../keys/leases/lease-rules.ts";
import { ceilToSecond, requestedTtl, type Ttl } from "../time/seconds.ts";
import {
  instantMsMax,
  isMessageId,
  leaseEndMsMax,
  type MessageLocator,
  type QueueId,
  type QueueName,
} from "./message.ts";

/**
 * Bytes of attributes as JSON. Over HTTP, they travel in the JSON part that precedes a delivery's
 * payload, and C clients accept at most 4096 bytes in that part.
 */
const attributesBytesMax = 2_048;

/** Bytes of a payload's content type, which travels in the same JSON part. */
const contentTypeLengthMax = 128;

/** Failures after which a message becomes a dead letter, unless its producer sets a number. */
const maxAttemptsDefault = 5;

/** Largest `maxAttempts` or `maxDeliveries`; fits a signed 32-bit integer in every client. */
const attemptsMax = 2_147_483_647;

/** Most deliveries that one dequeue returns, and that a subscription holds unsettled at a time. */
const deliveryPageMax = 64;

/** Priorities range from -priorityMax to priorityMax. */
const priorityMax = 100;

/** Bytes of the name of a message group, and of a dedupe key, unique key or source id. */
const groupBytesMax = 128;
const dedupeKeyBytesMax = 256;

/** The longest time for which a dedupe key is remembered. */
const dedupeWindowSecondsMax = 7 * 24 * 3600;

/** Rows in a listing of queues or dead letters: default and maximum. */
const queueRowsDefault = 100;
const queueRowsMax = 1_000;

const componentPattern = /^[A-Za-z0-9._-]+$/;

/** Namespace and queue, normalised once. @throws invalid_namespace, missing_queue, invalid_queue */
export function checkQueue(request: api.QueueAddress, defaultNamespace: string): QueueId {
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  const text = present(request.queue);
  if (text === "") throw failure("missing_queue", "no queue given");
  return { namespace, queue: normalizeQueue(text) as QueueName };
}

/** Seconds, with a fraction only if the request sets `exact`; 0 if absent. @throws invalid_body */
function checkSeconds({ exact }: Exact, raw: number | undefined, what: string): number {
  return exact === true && raw !== undefined && Number.isFinite(raw) ? raw : whole(raw, what);
}

/** A whole number; 0 when absent. @throws invalid_body */
function whole(raw: number | undefined, what: string): number {
  if (raw === undefined) return 0;
  if (!Number.isInteger(raw)) throw failure("invalid_body", `${what} must be a whole number`);
  return raw;
}

/** Whole milliseconds within 0..instantMsMax; 0 when absent. @throws invalid_body */
function durationMs(raw: number | undefined, what: string): number {
  if (raw === undefined) return 0;
  if (!Number.isFinite(raw)) throw failure("invalid_body", `${what} must be a finite number`);
  return Math.min(Math.round(Math.max(0, raw)), instantMsMax);
}

/** The requested length of a delivery's lease; undefined if there is none. @throws invalid_body */
function visibilityOf(request: Exact, raw: number | undefined, what: string): Ttl | undefined {
  const seconds = checkSeconds(request, raw, what);
  if (seconds <= 0) return undefined;
  return requestedTtl(Math.min(msOfSeconds(seconds), leaseEndMsMax), request.exact);
}

export type CheckedDequeue = ReturnType<typeof checkDequeue>;

/** @throws as checkQueue, missing_owner, invalid_txn, invalid_body */
export function checkDequeue(
  request: api.DequeueRequest,
  defaultNamespace: string,
  caller?: Caller,
) {
  const target = checkQueue(request, defaultNamespace);
  const owner = checkOwner(present(request.owner), caller);
  const txnId = chosenTxnId(request.txnId);
  const wait = checkSeconds(request, request.waitSeconds, "wait_seconds");
  const page = whole(request.pageSize, "page_size");
  return {
    target,
    owner,
    caller,
    txnId,
    shared: declaresDistributed(request),
    /** If true, the transaction is rolled back before the message is delivered again. */
    txnBound: request.txnBound === true,
    visibility: visibilityOf(
      request,
      request.visibilityTimeoutSeconds,
      "visibility_timeout_seconds",
    ),
    /** Undefined: wait forever (the request has 0); 0: do not wait (the request has less). */
    waitMs: wait === 0 ? undefined : msOfSeconds(Math.max(0, wait)),
    pageSize: Math.min(page <= 0 ? 1 : page, deliveryPageMax),
    withState: request.withState === true,
  };
}

/** True if a delivery to this consumer changes no state and no transaction. */
export function isPlainConsumer({ txnId, withState }: CheckedDequeue): boolean {
  return txnId === undefined && !withState;
}

/**
 * The ids that a consumer presents to prove that it holds a delivery. An absent fencing token
 * becomes 0, which matches no lease.
 */
export type DeliveryClaim = MessageLocator & Omit<LeaseClaim, "key">;

export type CheckedSettle = ReturnType<typeof checkSettle>;

/** @throws invalid_namespace, missing_fields, invalid_queue, invalid_queue_key */
function checkSettle(request: api.AckRequest, defaultNamespace: string, needsMetaEtag: boolean) {
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  const queue = present(request.queue);
  const messageId = present(request.messageId);
  const leaseId = present(request.leaseId);
  const metaEtag = present(request.metaEtag);
  if (queue === "" || messageId === "" || leaseId === "" || (needsMetaEtag && metaEtag === "")) {
    const needed = { queue, message_id: messageId, lease_id: leaseId };
    const fields = Object.entries(needsMetaEtag ? { ...needed, meta_etag: metaEtag } : needed);
    const missing = fields.filter(([, text]) => text === "").map(([field]) => field);
    throw failure("missing_fields", `missing: ${missing.join(", ")}`);
  }
  const name = normalizeQueue(queue) as QueueName;
  const at = { namespace, queue: name, messageId: checkMessageId(messageId) };
  const fencingToken = tokenOf(request.fencingToken, "the fencing token");
  const txnId = present(request.txnId) || undefined;
  const state: LeaseClaim = {
    namespace,
    key: stateKeyOf(at) as Key,
    leaseId: present(request.stateLeaseId),
    fencingToken: tokenOf(request.stateFencingToken, "the state's fencing token"),
    txnId: undefined,
  };
  const claim: DeliveryClaim = { ...at, leaseId, fencingToken, txnId };
  return {
    claim,
    /** The etag of the message's record. "" when not given; likewise `stateEtag`. */
    metaEtag,
    stateEtag: present(request.stateEtag),
    /** The ids of the lease on the message's own JSON document (`withState`), if there is one. */
    state: state.leaseId === "" ? undefined : state,
  };
}

function tokenOf(raw: api.MessageAddress["fencingToken"], what: string): number {
  return parseDecimal(raw, "invalid_body", what) ?? 0;
}

/**
 * Checks only the characters: an id that is not a UUIDv7 is unknown rather than malformed.
 * @throws invalid_queue_key
 */
export function checkMessageId(text: string): string {
  if (!componentPattern.test(text) || text === "." || text === "..") {
    throw failure("invalid_queue_key", `"${text.slice(0, 60)}" is not a message id`);
  }
  return text;
}

/** An id that is not a UUIDv7 cannot name a message. @throws not_found */
function requireKnown({ namespace, queue, messageId }: MessageLocator): void {
  if (isMessageId(messageId)) return;
  throw failure("not_found", `${namespace}/${queue} has no such message`);
}

export function checkAck(request: api.AckRequest, defaultNamespace: string): CheckedSettle {
  const settle = checkSettle(request, defaultNamespace, false);
  requireKnown(settle.claim);
  return settle;
}

/** @throws invalid_queue_key, queue_message_lease_mismatch */
export function checkBatchAck({ namespace, queue }: QueueId, ack: BatchAck): DeliveryClaim {
  const { messageId, leaseId, fencingToken } = ack;
  if (!isMessageId(messageId)) {
    const detail = `${namespace}/${queue} has no message ${checkMessageId(messageId).slice(0, 60)}`;
    throw failure("queue_message_lease_mismatch", detail);
  }
  return { namespace, queue, messageId, leaseId, fencingToken, txnId: undefined };
}

const nackIntents = ["failure", "defer", "permanent", "unseen"] as const;

export type CheckedNack = ReturnType<typeof checkNack>;

/** @throws as checkAck, invalid_nack_intent, invalid_nack_last_error */
export function checkNack(request: api.NackRequest, defaultNamespace: string) {
  const settle = checkSettle(request, defaultNamespace, true);
  const given = present(request.intent).toLowerCase() || "failure";
  const intent = nackIntents.find((one) => one === given);
  if (intent === undefined) {
    throw failure("invalid_nack_intent", `the intent "${given.slice(0, 40)}" is unknown`);
  }
  const lastError = lastErrorOf(request.lastError);
  if ((intent === "defer" || intent === "unseen") && lastError !== undefined) {
    const which = intent === "defer" ? "a deferred" : "an unseen";
    throw failure("invalid_nack_last_error", `${which} message takes no last_error`);
  }
  const delaySeconds = checkSeconds(request, request.delaySeconds, "delay_seconds");
  const delayMs = durationMs(msOfSeconds(delaySeconds), "delay_seconds");
  requireKnown(settle.claim);
  return { ...settle, delayMs, intent, lastError };
}

export type CheckedExtend = ReturnType<typeof checkExtend>;

export function checkExtend(request: api.ExtendRequest, defaultNamespace: string) {
  const settle = checkSettle(request, defaultNamespace, true);
  const visibility = visibilityOf(request, request.extendBySeconds, "extend_by_seconds");
  requireKnown(settle.claim);
  const isReport =
    request.progress !== undefined && visibility === undefined && request.result === undefined;
  return { ...settle, visibility, isReport };
}

/**
 * Byte length of a value as JSON. A value nested too deeply to serialise exceeds every limit here,
 * because each level takes at least two bytes.
 */
function jsonBytes(value: object): number {
  try {
    return Buffer.byteLength(printJson(value));
  } catch (error) {
    if (error instanceof RangeError) return Number.POSITIVE_INFINITY;
    throw error;
  }
}

/** The caller's correlation id if it is acceptable, else a fresh one. */
export function correlationOf(raw: string | undefined, fresh: () => string): string {
  return acceptedCorrelationId(raw) ?? fresh();
}

export type CheckedEnqueue = ReturnType<typeof checkEnqueue>;

/**
 * @throws invalid_namespace, missing_queue, invalid_queue, invalid_txn, invalid_body,
 *   invalid_queue_option
 */
export function checkEnqueue(request: Enqueue, defaultNamespace: string) {
  return checkEnqueueOptions(checkQueue(request, defaultNamespace), request);
}

/** As {@link checkEnqueue}, for the request of one message, which has seconds. */
export function checkEnqueueRequest(request: api.EnqueueRequest, defaultNamespace: string) {
  const target = checkQueue(request, defaultNamespace);
  checkSeconds(request, request.ttlSeconds, "ttl_seconds");
  checkSeconds(request, request.visibilityTimeoutSeconds, "visibility_timeout_seconds");
  checkSeconds(request, request.delaySeconds, "delay_seconds");
  if (request.dedupeKey)
    checkSeconds(request, request.dedupeWindowSeconds, "dedupe_window_seconds");
  return checkEnqueueOptions(target, enqueueOf(request));
}

export function checkEnqueueOptions(target: QueueId, request: Enqueue) {
  const ttlMs = durationMs(request.ttlMs, "ttl_ms");
  const visibilityMs = Math.min(durationMs(request.visibilityMs, "visibility_ms"), leaseEndMsMax);
  const maxAttempts = whole(request.maxAttempts, "max_attempts");
  const maxDeliveries = whole(request.maxDeliveries, "max_deliveries");
  return {
    target,
    /** If set, the message is staged until this transaction commits. */
    txnId: chosenTxnId(request.txnId),
    shared: declaresDistributed(request),
    delayMs: durationMs(request.delayMs, "delay_ms"),
    /** 0: lives until it is settled. */
    ttlMs,
    defaultVisibilityMs: ceilToSecond(visibilityMs) || undefined,
    maxAttempts: maxAttempts <= 0 ? maxAttemptsDefault : Math.min(maxAttempts, attemptsMax),
    maxDeliveries: Math.min(Math.max(0, maxDeliveries), attemptsMax),
    attributes: checkAttributes(request.attributes),
    contentType: checkContentType(request.payloadContentType),
    priority: checkPriority(request.priority),
    group: checkName(request.group, groupBytesMax, "group"),
    dedupe: checkDedupe(request),
    sourceId: checkSourceId(request),
    unique: checkUnique(request),
  };
}

function option(name: string, rule: string): Error {
  return failure("invalid_queue_option", `${name}: ${rule}`);
}

function checkAttributes(attributes: Enqueue["attributes"] | null) {
  if (attributes === undefined || attributes === null) return undefined;
  if (typeof attributes !== "object" || Array.isArray(attributes)) {
    throw failure("invalid_body", "attributes must be a JSON object");
  }
  if (Object.keys(attributes).length === 0) return undefined;
  if (jsonBytes(attributes) > attributesBytesMax) {
    throw failure(
      "invalid_body",
      `the attributes are longer than ${attributesBytesMax} bytes of JSON; use the payload`,
    );
  }
  return attributes;
}

function checkContentType(raw: string | undefined): string {
  const text = present(raw);
  if (text === "") return "application/octet-stream";
  if (/[\0-\x1f\x7f]/.test(text)) {
    throw failure("invalid_body", "payload_content_type has control characters");
  }
  if (Buffer.byteLength(text) > contentTypeLengthMax) {
    const detail = `payload_content_type is longer than ${contentTypeLengthMax} bytes`;
    throw failure("invalid_body", detail);
  }
  return text;
}

function checkPriority(raw: number | undefined): number {
  const priority = raw ?? 0;
  if (!Number.isInteger(priority) || Math.abs(priority) > priorityMax) {
    throw option("priority", `must be a whole number from -${priorityMax} to ${priorityMax}`);
  }
  return priority;
}

function checkName(raw: string | undefined, bytesMax: number, what: string): string | undefined {
  const text = present(raw);
  if (text === "") return undefined;
  if (Buffer.byteLength(text) > bytesMax) throw option(what, `at most ${bytesMax} bytes`);
  return text;
}

function checkDedupe(request: Enqueue) {
  const key = checkName(request.dedupeKey, dedupeKeyBytesMax, "dedupe_key");
  if (key === undefined) return undefined;
  const windowMs = durationMs(request.dedupeWindowMs, "dedupe_window_ms");
  if (windowMs > msOfSeconds(dedupeWindowSecondsMax)) {
    throw option("dedupe_window_seconds", `at most ${dedupeWindowSecondsMax} (7 days)`);
  }
  return { key, windowMs: windowMs || dedupeWindowMsDefault };
}

export function checkUnique({ unique, replace = false }: Pick<Enqueue, "unique" | "replace">) {
  const key = checkName(unique, dedupeKeyBytesMax, "unique");
  if (key !== undefined) return { key, replace };
  if (unique !== undefined) throw option("unique", "must not be empty");
  if (replace) throw option("replace", "needs unique, the key of the message to replace");
  return undefined;
}

function checkSourceId({ sourceId, txnId }: Enqueue): string | undefined {
  const id = checkName(sourceId, dedupeKeyBytesMax, "source_id");
  if (id === undefined || present(txnId) === "") return id;
  throw option("source_id", "not allowed in a transaction");
}

/** The page size of a listing. @throws invalid_queue_option */
export function rowLimit(raw: number | undefined): number {
  const limit = raw ?? queueRowsDefault;
  if (Number.isInteger(limit) && limit >= 1 && limit <= queueRowsMax) return limit;
  throw option("limit", `must be a whole number from 1 to ${queueRowsMax}`);
}
