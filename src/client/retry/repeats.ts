/** Idempotency keys and dedupe keys that the client adds, so that a request becomes repeatable. */
import { v7 } from "uuid";
import type { AcquireRequest } from "../../api/lockd.ts";
import {
  dedupeWindowMsDefault,
  repeatMarginMs,
  repeatWindowMs,
  sourceWindowMs,
} from "../../api/message-batch.ts";
import type { EnqueueRequest, EnqueueResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";

/**
 * A key by which a server recognises a repeated request, for callers that provide none. It is
 * needed where a successor may get the request after the first server has carried it out. The key
 * cannot be guessed, so it also proves that both requests come from the same caller.
 */
export function mintRepeatKey(): string {
  return process.getBuiltinModule("node:crypto").randomUUID();
}

/** Adds an idempotency key: without one, a repeated acquire would wait for its own lease. */
export function withIdempotencyKey(request: AcquireRequest): AcquireRequest {
  if (request.idempotencyKey !== undefined || !request.key?.trim()) return request;
  return { ...request, idempotencyKey: mintRepeatKey() };
}

/** How long a batch with an idempotency key is retried. */
export const repeatMsMax = repeatWindowMs - repeatMarginMs;

/** How long an enqueue is retried: within the window of its source id, or else its dedupe key. */
export function repeatMsOf({ dedupeWindowSeconds, sourceId }: EnqueueRequest): number {
  if (sourceId?.trim()) return sourceWindowMs - repeatMarginMs;
  const windowMs = (dedupeWindowSeconds ?? 0) * 1_000 || dedupeWindowMsDefault;
  return windowMs - Math.min(repeatMarginMs, windowMs / 2);
}

/** Adds the dedupe key that makes an enqueue safe to retry, unless it already has one. */
export function withRepeatKey(
  request: EnqueueRequest,
  repeatKey: string | undefined,
): EnqueueRequest {
  if (repeatKey === undefined || request.dedupeKey !== undefined) return request;
  return { ...request, dedupeKey: repeatKey, dedupeWindowSeconds: repeatWindowMs / 1_000 };
}

/** Adds the correlation id that `withoutOwnDuplicate` needs, in place of the server. */
export function withOwnId({ dedupeKey }: EnqueueRequest, call: TransportCall): TransportCall {
  const needsId = dedupeKey !== undefined && call.correlationId === undefined;
  return needsId ? { ...call, correlationId: v7() } : call;
}

/**
 * Results that the server reported as duplicates, and that the client took for its own first
 * attempt only because the correlation ids matched. An earlier call may have used the same id, so a
 * commit must not demand that their message is part of its transaction.
 */
export const presumedOwn = new WeakSet<object>();

/**
 * A repeated enqueue that has met its own first attempt is no duplicate to the caller. A key that
 * the client has added proves that. Under the caller's dedupe key, the correlation id does.
 * @param request as the caller has made it
 * @param repeatedId the correlation id of the call, if an earlier attempt may have been stored
 */
export function withoutOwnDuplicate(
  { dedupeKey, sourceId }: EnqueueRequest,
  result: EnqueueResult,
  repeatedId: string | undefined,
): EnqueueResult {
  // With a source id, it may have found the message of another call.
  if (!result.duplicate || sourceId) return result;
  const isOwn = dedupeKey === undefined || result.correlationId === repeatedId?.trim();
  if (!isOwn) return result;
  const own = { ...result, duplicate: result.replaced !== undefined };
  if (dedupeKey !== undefined) presumedOwn.add(own);
  return own;
}
