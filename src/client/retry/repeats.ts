/** What a client needs to repeat a call, whether it goes to a server or to a store. */
import { LockdApiError } from "../../api/errors.ts";
import type { AcquireRequest } from "../../api/lockd.ts";
import type { EnqueueRequest } from "../../api/queues.ts";

/** True if the server has given up the store, or is about to. */
export function isLeaving(failure: unknown): boolean {
  if (!(failure instanceof LockdApiError)) return false;
  return failure.code === "node_passive" || failure.code === "shutdown_draining";
}

/**
 * A key by which a server knows a repeated request, for callers that name none. It is used where a
 * successor may get the request after the first server has carried it out. Unguessable, so it
 * proves that a repeated request comes from the same caller.
 */
export function mintRepeatKey(): string {
  return process.getBuiltinModule("node:crypto").randomUUID();
}

/** So that a repeated acquire does not wait for its own lease, as one that names a key would. */
export function withIdempotencyKey(request: AcquireRequest): AcquireRequest {
  if (request.idempotencyKey !== undefined || !request.key?.trim()) return request;
  return { ...request, idempotencyKey: mintRepeatKey() };
}

/** Seconds a server remembers the key of an enqueue that may be repeated. */
const repeatWindowSeconds = 120;

/** How long such an enqueue is repeated; the rest of the window is for its way to the server. */
export const repeatMsMax = (repeatWindowSeconds - 30) * 1_000;

/** Adds the dedupe key that makes an enqueue safe to retry, unless it already has one. */
export function withRepeatKey(
  request: EnqueueRequest,
  repeatKey: string | undefined,
): EnqueueRequest {
  if (repeatKey === undefined || request.dedupeKey !== undefined) return request;
  return { ...request, dedupeKey: repeatKey, dedupeWindowSeconds: repeatWindowSeconds };
}
