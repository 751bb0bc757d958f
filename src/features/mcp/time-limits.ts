/**
 * Many clients give a call up after 60 s, and some send no cancellation. Whatever that call took
 * afterwards would stay taken without the agent knowing, so every call ends sooner.
 */
import { addAbortListener } from "node:events";
import type { Agent } from "./agent.ts";

/** Outlasts the default lease of a holder that was killed. */
export const waitMsMax = 45_000;

/** Leaves the store some time to respond after the longest wait. */
export const callMsMax = 48_000;

/** The time that the call has spent before its wait counts towards the limit. */
export function allowedWaitMs({ startedAtMs }: Agent, wantedMs: number): number {
  const leftMs = Math.ceil(startedAtMs + waitMsMax - performance.now());
  return Math.max(0, Math.min(wantedMs, leftMs));
}

/** A sentence to append after a wait in vain; empty unless the wait reached the limit. */
export function waitLimitText(wantedMs: number): string {
  if (wantedMs < waitMsMax) return "";
  return ` A call waits at most ${waitMsMax / 1_000} s, so call again to wait longer.`;
}

/** Stops waiting for `work`, which goes on. @throws the signal's reason */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  const aborted = Promise.withResolvers<never>();
  const listener = addAbortListener(signal, () => aborted.reject(signal.reason));
  return Promise.race([work, aborted.promise]).finally(() => listener[Symbol.dispose]());
}
