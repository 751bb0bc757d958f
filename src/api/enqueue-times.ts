/**
 * Converts between the seconds of the request for one message and the milliseconds of `Enqueue`.
 */
import { msOfSeconds } from "./exact-seconds.ts";
import type { Enqueue } from "./message-batch.ts";
import type { EnqueueRequest } from "./queues.ts";

const inMs = (seconds: number | undefined) => seconds && msOfSeconds(seconds);
const inSeconds = (ms: number | undefined) => ms && ms / 1_000;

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
