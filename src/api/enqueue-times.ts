/** The times of an enqueue: seconds in the request for one message, milliseconds in `Enqueue`. */
import { msOfSeconds } from "./exact-seconds.ts";
import type { Enqueue } from "./message-batch.ts";
import type { EnqueueRequest } from "./queues.ts";

const inMs = (seconds: number | undefined) => seconds && msOfSeconds(seconds);
const inSeconds = (ms: number | undefined) => ms && ms / 1_000;

/** The TTL counts from the enqueue, and 0 means none. Both times have the same unit. */
export function expiresBeforeDue(times: Record<"delay" | "ttl", number | undefined>): boolean {
  const { delay = 0, ttl = 0 } = times;
  return ttl > 0 && ttl <= delay;
}

export function enqueueOf(request: EnqueueRequest): Enqueue {
  const { delaySeconds, visibilityTimeoutSeconds, ttlSeconds, dedupeWindowSeconds, ...rest } =
    request;
  return {
    ...rest,
    delayMs: inMs(delaySeconds),
    visibilityMs: inMs(visibilityTimeoutSeconds),
    ttlMs: inMs(ttlSeconds),
    dedupeWindowMs: inMs(dedupeWindowSeconds),
  };
}

export function enqueueRequestOf(enqueue: Enqueue): EnqueueRequest {
  const { delayMs, visibilityMs, ttlMs, dedupeWindowMs, ...rest } = enqueue;
  return {
    ...rest,
    delaySeconds: inSeconds(delayMs),
    visibilityTimeoutSeconds: inSeconds(visibilityMs),
    ttlSeconds: inSeconds(ttlMs),
    dedupeWindowSeconds: inSeconds(dedupeWindowMs),
    exact: true,
  };
}
