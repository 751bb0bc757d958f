/** Idempotency keys and dedupe keys that the client adds, so that a request becomes repeatable. */
import type { AcquireRequest } from "../../api/lockd.ts";
import {
  dedupeWindowMsDefault,
  repeatMarginMs,
  repeatWindowMs,
  sourceWindowMs,
} from "../../api/message-batch.ts";
import type { EnqueueRequest } from "../../api/queues.ts";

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
