import { setTimeout as sleep } from "node:timers/promises";

/** Waits; false when `signal` aborted meanwhile. */
export function pauseOrAbort(ms: number, signal: AbortSignal): Promise<boolean> {
  return sleep(ms, true, { signal }).catch(() => false);
}
