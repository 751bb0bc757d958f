/**
 * Retries for a caller that makes one call and ends, such as a command in a script: it has no loop
 * of its own, and should outlast the restart of a server.
 */
import { errorEntry } from "../../../api/error-registry.ts";
import { LockdApiError, LockdTimeoutError } from "../../../api/errors.ts";
import { pause } from "../../../platform/pause.ts";
import { doublingPauses } from "../../retry/backoff.ts";
import { isLeaving } from "../../retry/repeats.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import { heldMsMin } from "./long-polls.ts";
import type { OutgoingCall } from "./outgoing-call.ts";
import { type CallProgress, hintOf, isUnreached } from "./retry.ts";

/** Five retries take five seconds. */
const insistPauseMs = doublingPauses(200, 2_000);

/** A server that asks for a longer pause gets this one. */
const hintMsMax = 5_000;

/** Repeats any call `failureRetries` times, unless that might carry it out twice. */
export async function insist<T>(
  { clock, failureRetries, insistence }: ResolvedHttpOptions,
  outgoing: OutgoingCall,
  { progress, waits }: { readonly progress: CallProgress; readonly waits: boolean | undefined },
  attempt: () => Promise<T>,
): Promise<T> {
  const retries = progress.call.backoff?.failureRetries ?? failureRetries;
  for (let retry = 1; ; retry += 1) {
    const { lostAnswers } = progress;
    const began = clock.monotonicMs();
    try {
      return await attempt();
    } catch (error) {
      // A wait that a proxy has ended goes on in `long-polls.ts`, and uses up no retry.
      const isCut =
        clock.monotonicMs() - began >= heldMsMin || (isPassing(error) && error.status === 504);
      if (waits && isCut && progress.lostAnswers > lostAnswers) throw error;
      const isSlow = error instanceof LockdTimeoutError && insistence?.isAsked === true;
      if (!isSlow && !isUnreached(error) && !isPassing(error)) throw error;
      const isRefused =
        !(error instanceof LockdApiError) || error.status === 429 || isLeaving(error);
      if (!isRefused && outgoing.changes) progress.outcomeUnknown = true;
      if (outgoing.body?.sendable === false) throw error;
      if (progress.outcomeUnknown && !outgoing.repeatable) throw error;
      // After a wait for a takeover, the time for a restart is over too.
      const isOver = (progress.takeoverEndsMs ?? Infinity) - clock.monotonicMs() < 1_000;
      if (retry > retries || isOver || progress.closing.aborted) throw error;
      const pauseMs = Math.max(insistPauseMs(retry), Math.min(hintOf(error) ?? 0, hintMsMax));
      const nextMs = clock.monotonicMs() + pauseMs;
      if (nextMs >= (progress.deadlineMs ?? Infinity)) throw error;
      if (progress.outcomeUnknown && nextMs >= (progress.repeatsEndMs ?? Infinity)) throw error;
      insistence?.onRetry?.(error, retry, pauseMs);
      await pause(clock, pauseMs, progress.signal);
    }
  }
}

/** An overloaded or failing server, or a proxy without it. Islands have their own waits. */
function isPassing(error: unknown): error is LockdApiError {
  if (!(error instanceof LockdApiError) || /^(tc|txn)_/.test(error.code)) return false;
  if (![429, 500, 502, 503, 504].includes(error.status)) return false;
  return error.code === "internal_error" || errorEntry(error.code)?.retryable !== false;
}
