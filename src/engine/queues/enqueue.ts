/**
 * Enqueue: reads the payload, then writes the message, its group's tail and its keys in one
 * batch. In a transaction the message is staged instead, until the transaction is decided.
 */

import { neverUnix } from "../../api/exact-seconds.ts";
import type { BodyIn, LockdCall } from "../../api/lockd.ts";
import { inlinePayloadBytesMax } from "../../api/message-batch.ts";
import type { EnqueueRequest, EnqueueResult } from "../../api/queues.ts";
import { ownedBytes } from "../../platform/bytes/buffers.ts";
import type { Store } from "../../ports/store.ts";
import { oneChunk } from "../keys/state/body-intake.ts";
import type { Discard } from "../records/garbage.ts";
import { callStore } from "../store-failure.ts";
import { bodyAgeCheck } from "../sweep/orphans.ts";
import { toSeconds } from "../time/seconds.ts";
import { type BatchEntry, dedupeRecordOf } from "./groups-and-dedupe.ts";
import {
  instantMsMax,
  type Message,
  type MessageLocator,
  makeVisible,
  nameOf,
  type Payload,
  payloadPrefix,
  type QueueId,
} from "./message.ts";
import { writeWithPayload } from "./payload-copies.ts";
import { type CheckedEnqueue, checkEnqueueRequest, correlationOf } from "./requests.ts";
import { beginStaging, type StageDependencies, stageMessages } from "./stage-messages.ts";
import { writeMessages } from "./write-messages.ts";

export interface EnqueueDependencies extends StageDependencies {
  readonly defaultNamespace: string;
  readonly discard: Discard;
}

/** @throws as checkEnqueueRequest, txn_conflict, store errors */
export async function enqueue(
  deps: EnqueueDependencies,
  raw: EnqueueRequest,
  body: BodyIn,
  call: LockdCall,
): Promise<EnqueueResult> {
  const request = checkEnqueueRequest(raw, deps.defaultNamespace);
  const { target, txnId, shared, contentType } = request;
  const joiner = txnId === undefined ? undefined : { txnId, shared, caller: call.caller };
  const staging = joiner && (await beginStaging(deps, target, joiner));
  const messageId = deps.ids.next(staging?.stagedMessageIds.at(-1));
  const at: MessageLocator = { ...target, messageId };
  // Only a stream needs the signal, and reading `call.signal` may allocate one.
  const signal = body instanceof Uint8Array ? undefined : call.signal;
  const { size, location } = await storePayload(deps.store, at, body, signal);
  const correlationId = correlationOf(call.correlationId, () => deps.random.uuid());
  const payload = { size, contentType, location };
  const message = messageOf(request, payload, { correlationId, nowMs: deps.clock.wallMs() });
  const object = location.kind === "object" ? location.name : undefined;
  const checkAge = bodyAgeCheck(deps.clock, object);
  const record = async (one: Message): Promise<BatchEntry> => {
    const options = { ids: [at.messageId], sourceIds: [request.sourceId], check: checkAge };
    const { entries } = await (staging
      ? stageMessages(deps, target, [one], { ...options, ...staging })
      : writeMessages(deps, target, [one], options));
    return entries[0] as BatchEntry;
  };
  const entry = await writeWithPayload(deps, message, record);
  return enqueueResultOf(deps, target, message, entry);
}

export function enqueueResultOf(
  deps: EnqueueDependencies,
  { namespace, queue }: QueueId,
  message: Message,
  entry: BatchEntry,
): EnqueueResult {
  const isDuplicate = typeof entry !== "string";
  const of = isDuplicate ? entry : dedupeRecordOf({ messageId: entry }, message, 0);
  const result = {
    namespace,
    queue,
    messageId: of.messageId,
    attempts: 0,
    maxAttempts: of.maxAttempts,
    failureAttempts: 0,
    notVisibleUntilUnix: toSeconds(of.notVisibleUntilMs),
    visibilityTimeoutSeconds: of.visibilitySeconds ?? toSeconds(deps.defaultTtlMs),
    payloadBytes: of.payloadBytes,
    correlationId: of.correlationId,
    duplicate: isDuplicate,
  };
  if (of.replaced !== undefined) {
    // A prepared transaction may hold the key's message without an end.
    const notVisibleUntilUnix = Math.min(result.notVisibleUntilUnix, neverUnix);
    return { ...result, notVisibleUntilUnix, replaced: of.replaced };
  }
  return message.staged === undefined ? result : { ...result, txnId: message.staged.txnId };
}

/** A small payload stays in memory for the record, a large one streams into an object. */
async function storePayload(
  store: Store,
  at: MessageLocator,
  body: BodyIn,
  signal: AbortSignal | undefined,
): Promise<Pick<Payload, "size" | "location">> {
  const isWhole = body instanceof Uint8Array;
  if (isWhole && body.length <= inlinePayloadBytesMax) return inline([body]);
  const head: Uint8Array[] = [];
  const source = (isWhole ? oneChunk(body) : body)[Symbol.asyncIterator]();
  let bytes = 0;
  let isDone = false;
  try {
    while (!isDone && bytes <= inlinePayloadBytesMax) {
      signal?.throwIfAborted();
      const next = await source.next();
      if (next.done === true) isDone = true;
      else {
        bytes += next.value.length;
        // Copied, because the source may reuse its buffer.
        head.push(isWhole ? next.value : Uint8Array.prototype.slice.call(next.value));
      }
    }
    if (isDone) return inline(head);
    const name = nameOf(payloadPrefix, at, at.messageId);
    async function* whole(): AsyncGenerator<Uint8Array> {
      yield* head;
      yield* { [Symbol.asyncIterator]: () => source };
    }
    const { size } = await callStore(() => store.putStream(name, whole(), signal));
    return { size, location: { kind: "object", name } };
  } finally {
    if (!isDone) await source.return?.().catch(() => undefined);
  }
}

/** Copies the bytes: the caller may reuse its buffer. */
function inline(chunks: readonly Uint8Array[]): Pick<Payload, "size" | "location"> {
  const bytes = ownedBytes(chunks);
  return { size: bytes.length, location: { kind: "inline", bytes } };
}

/**
 * The new message. In a transaction it is staged: stored under its final name but marked invisible,
 * with its delay, TTL and dedupe window not yet running. The commit removes the mark, and only then
 * does the message join its group and take its keys; a rollback deletes it
 * (docs/decisions/0010-staged-messages.md).
 */
export function messageOf(
  request: CheckedEnqueue,
  payload: Payload,
  { correlationId, nowMs }: { readonly correlationId: string; readonly nowMs: number },
): Message {
  const { dedupe, ttlMs, delayMs, txnId } = request;
  const staged: Message = {
    enqueuedAtMs: nowMs,
    correlationId,
    payload,
    attributes: request.attributes,
    maxAttempts: request.maxAttempts,
    maxDeliveries: request.maxDeliveries,
    priority: request.priority,
    defaultVisibilityMs: request.defaultVisibilityMs,
    expiresAtMs: undefined,
    dedupe: dedupe && { key: dedupe.key, untilMs: instantMsMax },
    group: request.group,
    unique: request.unique,
    attempts: 0,
    failureAttempts: 0,
    fencingToken: 0,
    // Its delay begins only at the commit.
    notVisibleUntilMs: instantMsMax,
    visibilityMs: 0,
    staged: { txnId: txnId ?? "", delayMs, ttlMs, dedupeWindowMs: dedupe?.windowMs ?? 0 },
  };
  return txnId === undefined ? { ...makeVisible(staged, nowMs), committedBy: undefined } : staged;
}
