/**
 * Where calls over HTTP are repeated:
 *
 * | call               | sent again after                                  | how often           |
 * |--------------------|---------------------------------------------------|---------------------|
 * | any                | no connection, a passive or draining node         | once each endpoint  |
 * | any repeatable one | a lost answer, a node without its store           | once each endpoint  |
 * | the same           | of several nodes none served and one was passive  | until a takeover    |
 * | acquire that waits | a held key, a busy or failing server              | until its wait ends |
 * |                    | no endpoint could be reached                      | `failureRetries`    |
 * | persistent ones    | no endpoint could be reached, or all were passive | `failureRetries`    |
 * | repeatable change  | a proxy's 502, 503 or 504                         | `failureRetries`    |
 * | a wait, a stream   | a proxy's timeout, a connection cut after a while | until its wait ends |
 * | one that stages    | the islands have no leader                        | for an election     |
 *
 * `failover.ts` implements the first three rows, `long-polls.ts` that of waits, `acquireWaiting`,
 * `persist` and `awaitLeader` the rest; all other failures go to the caller. A proxy's page with a
 * status from 500 up counts as a lost answer. Update, mutate, transaction decisions and enqueue
 * with a dedupe key persist. The operation table (`src/api/operations`) says which calls are
 * `repeatable` and `persistent` or `stages`, and `src/client/retry/backoff.ts` how long the pauses
 * are.
 *
 * The command line asks for more: `insist.ts` then takes the place of `persist`, for all calls.
 *
 * Of a decision, `tc_unavailable`, `tc_not_leader` and `txn_fanout_failed` go to the caller too.
 * Its outcome may be open, and callers repeat it at their own pace.
 *
 * The library repeats larger steps: `src/client/acquire-for-update.ts` its function,
 * `src/client/txn` transactions, `src/client/queue` subscriptions. For a store on this machine,
 * `src/client/transports/in-process/in-process-transport.ts` repeats calls when a server takes or
 * gives up the store.
 */

import {
  AlreadyExistsError,
  LockdApiError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../../api/errors.ts";
import type { AcquireBackoff, TransportCall } from "../../../api/transport-call.ts";
import { pause } from "../../../platform/pause.ts";
import { AcquirePauses, updatePauseMs } from "../../retry/backoff.ts";
import { isLeaving } from "../../retry/repeats.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import type { OutgoingCall } from "./outgoing-call.ts";
import { isGatewayFailure } from "./proxy-response.ts";

/** Pause of a waiting acquire while the store changes hands, whatever the servers' hint says. */
const successorPollMs = 250;

/** Two servers take the longest to replace a leader: 45 s. */
const election = { msMax: 60_000, pollMs: 1_000 };

/** The state of one call across all its attempts. */
export interface CallProgress {
  readonly call: TransportCall;
  /** Aborts with the caller's signal or when the client closes. */
  readonly signal: AbortSignal | undefined;
  /** Aborts when the client closes: a running request may finish, but nothing is retried. */
  readonly closing: AbortSignal;
  /** Monotonic end of the whole call, when the caller set a limit. */
  readonly deadlineMs: number | undefined;
  /** True once a request that can change something was sent and its answer lost. */
  outcomeUnknown: boolean;
  /** Requests of any kind that were sent and not answered by lockd. */
  lostAnswers: number;
  /** How far to rotate the endpoint order; grows with each 5xx response to a waiting acquire. */
  rotation: number;
  /** Monotonic end of the wait for a takeover, once that has begun. */
  takeoverEndsMs: number | undefined;
  /** Monotonic time after which a server may no longer know a repeated request for what it is. */
  repeatsEndMs?: number;
}

/**
 * Retries an acquire until the lease is granted, the wait times out, or an error makes waiting
 * pointless. On timeout the last error is rethrown: `waiting` if the key was held to the end.
 * `blockSeconds`: -1 no wait, 0 or absent for ever, > 0 that long, < -1 the server's limit;
 * `attempt` is passed the remaining seconds.
 */
export async function acquireWaiting<T>(
  { clock, random, endpoints, owner, insistence }: ResolvedHttpOptions,
  backoff: AcquireBackoff,
  { progress, blockSeconds = 0 }: { progress: CallProgress; blockSeconds: number | undefined },
  attempt: (blockSeconds: number) => Promise<T>,
): Promise<T> {
  if (blockSeconds < 0) return await attempt(Math.floor(blockSeconds));
  const endMs = Math.min(
    blockSeconds === 0 ? Number.POSITIVE_INFINITY : clock.monotonicMs() + blockSeconds * 1_000,
    progress.deadlineMs ?? Number.POSITIVE_INFINITY,
  );
  const pauses = new AcquirePauses(backoff, random);
  let failures = 0;
  for (let lostInARow = 0; ; ) {
    const { lostAnswers } = progress;
    let failure: unknown;
    try {
      const leftMs = endMs - clock.monotonicMs();
      return await attempt(leftMs === Infinity ? 0 : Math.max(1, Math.ceil(leftMs)) / 1_000);
    } catch (error) {
      failure = error;
    }
    if (failure instanceof LockdApiError && worthWaiting(failure)) {
      // A proxy that ends a long poll is no more of a failure than a held key.
      const counts = insistence?.isAsked === true && ![409, 504].includes(failure.status);
      failures = counts ? failures + 1 : 0;
    } else if (isUnreached(failure)) failures += 1;
    else throw failure;
    if (backoff.failureRetries >= 0 && failures > backoff.failureRetries) throw failure;
    if (failure instanceof LockdApiError && failure.status >= 500) progress.rotation += 1;
    progress.takeoverEndsMs = undefined;
    const hasSuccessor = (endpoints.length > 1 || owner !== undefined) && isLeaving(failure);
    // The lease may be ours already, with only its answer lost.
    lostInARow = isUnreached(failure) && progress.lostAnswers > lostAnswers ? lostInARow + 1 : 0;
    const isSoon = hasSuccessor || (lostInARow === 1 && isGatewayFailure(failure));
    const pauseMs = isSoon ? successorPollMs : pauses.next(hintOf(failure));
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs > 0) await pause(clock, Math.min(pauseMs, leftMs), progress.signal);
    if (clock.monotonicMs() < endMs) continue;
    const hasTime = clock.monotonicMs() < (progress.deadlineMs ?? Infinity);
    if (lostInARow === 0 || !hasTime || failure instanceof LockdTimeoutError) throw failure;
    // Giving up now could leave the key to a lease that nobody knows of.
    return await attempt(-1);
  }
}

/** A held key, throttling and server errors are transient; all other errors are final. */
function worthWaiting(error: LockdApiError): boolean {
  if (error instanceof AlreadyExistsError) return false;
  if (error.code === "idempotency_conflict" || error.code === "txn_conflict") return false;
  return error.status === 409 || error.status === 429 || error.status >= 500;
}

/**
 * Repeats a persistent call after transport failures and passive nodes, and any other change after
 * a proxy has lost its answer.
 */
export async function persist<T>(
  { clock, failureRetries }: ResolvedHttpOptions,
  { repeatable, persistent, body }: OutgoingCall,
  progress: CallProgress,
  attempt: () => Promise<T>,
): Promise<T> {
  for (let retry = 1; ; retry += 1) {
    let failure: unknown;
    try {
      return await attempt();
    } catch (error) {
      failure = error;
    }
    if (!persistent && !isGatewayFailure(failure)) throw failure;
    const isPassive = failure instanceof LockdApiError && failure.code === "node_passive";
    // A passive node did nothing: it is enough that the body can be sent again.
    const again = isPassive
      ? repeatable || body?.replayable !== false
      : repeatable && isUnreached(failure);
    const isEnough = failureRetries >= 0 && retry > failureRetries;
    if (!again || isEnough || progress.closing.aborted) throw failure;
    const pauseMs = updatePauseMs(retry, hintOf(failure));
    const leftMs = (progress.deadlineMs ?? Number.POSITIVE_INFINITY) - clock.monotonicMs();
    if (pauseMs >= leftMs) throw failure;
    await pause(clock, pauseMs, progress.signal);
  }
}

/**
 * Repeats a call that would join a transaction over islands until they have a leader again. That is
 * safe also for an increment, since an island stages nothing before it has told the leader.
 */
export async function awaitLeader<T>(
  { clock, failureRetries }: ResolvedHttpOptions,
  { body }: OutgoingCall,
  progress: CallProgress,
  attempt: () => Promise<T>,
): Promise<T> {
  let endMs: number | undefined;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!lacksLeader(error) || body?.sendable === false) throw error;
      if (failureRetries === 0 || progress.closing.aborted) throw error;
      endMs ??= Math.min(clock.monotonicMs() + election.msMax, progress.deadlineMs ?? Infinity);
      if (clock.monotonicMs() + election.pollMs >= endMs) throw error;
    }
    await pause(clock, election.pollMs, progress.signal);
  }
}

/** Without a hint, `tc_unavailable` is of a kind that no election ends. */
function lacksLeader(error: unknown): boolean {
  if (!(error instanceof LockdApiError)) return false;
  if (error.code === "tc_unavailable") return (error.retryAfterMs ?? 0) > 0;
  return error.code === "tc_not_leader";
}

/** True if lockd has not answered, and may do so the next time. */
export function isUnreached(failure: unknown): boolean {
  return failure instanceof LockdTransportError ? !failure.fatal : isGatewayFailure(failure);
}

export function hintOf(failure: unknown): number | undefined {
  return failure instanceof LockdApiError ? failure.retryAfterMs : undefined;
}
