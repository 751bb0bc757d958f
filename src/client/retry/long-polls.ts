/**
 * The rules for calls that wait. Proxies end a silent request, with a 504 or by cutting the
 * connection. That is no failure of the server, so the call is made again for the time that is
 * left, and no retry is used up. An acquire also outlasts a held key and a failing server.
 */
import { AlreadyExistsError, LockdApiError, LockdTimeoutError } from "../../api/errors.ts";
import { backoffPauseMs, doublingPauses } from "./backoff.ts";
import { hintMsOf, isGatewayFailure, isLeaving, isUnreachable } from "./failures.ts";
import { isExhausted, type RetryDecision, retryAfter, retryAtOnce } from "./retry.ts";
import {
  hasTimeFor,
  type LongPollInfo,
  type Poll,
  type RuleInput,
  type ServerCallInfo,
} from "./server-call.ts";

/** A connection that breaks sooner has failed; it was not cut for its silence. */
const heldMsMin = 900;

/** Least time from one poll to the next, in case a proxy responds with 504 at once. */
export const pollGapMsMin = 100;

/** The part of a proxy's timeout that a poll for messages uses, once that timeout is known. */
const proxyTimeoutShare = 0.8;

/** Below the timeouts that proxies have by default, which begin at 30 s. */
export const cautiousSecondsMax = 20;

/** While a proxy restarts: 3 s in all with the default of five retries. */
const proxyRestartPauseMs = doublingPauses(100, 5_000);

/** Pause of a waiting acquire while the store changes hands, whatever the servers' hint says. */
const successorPollMs = 250;

/**
 * The end of the wait. An acquire stops waiting at the caller's timeout too, so that it can report
 * the held key.
 */
export function waitEndsMs({ longPoll, startedMs, deadlineMs }: ServerCallInfo): number {
  const endsMs = startedMs + (longPoll?.seconds || Infinity) * 1_000;
  return longPoll?.waitsFor === "lease" ? Math.min(endsMs, deadlineMs ?? Infinity) : endsMs;
}

/** A request for the rest of the wait. Once that is over, one that does not wait. */
export function newPoll(input: RuleInput, longPoll: LongPollInfo): Poll {
  const { call, history, current } = input;
  const endsMs = waitEndsMs(call);
  const isWhole = !history.hasPolled && endsMs !== call.deadlineMs;
  history.hasPolled = true;
  const seconds = isWhole ? longPoll.seconds : secondsIn(endsMs - current.nowMs);
  const secondsMax = pollSecondsMax(input, longPoll);
  const isShortened = (seconds || Infinity) > secondsMax;
  return { startedMs: current.nowMs, seconds: isShortened ? secondsMax : seconds, isShortened };
}

/** Converts to the protocol's seconds: 0 is for ever, -1 is no wait. */
function secondsIn(ms: number): number {
  if (ms === Infinity) return 0;
  return ms > 0 ? Math.ceil(ms) / 1_000 : -1;
}

/**
 * A lease whose response is cut off is found again by its idempotency key, so that wait need not
 * end early. A message that is leased just as the proxy gives up stays invisible until its lease
 * ends, so lockd must end those polls first. In a transaction a cut poll cannot be repeated at all,
 * so it is short even before a proxy has shown its timeout.
 */
function pollSecondsMax({ call, current }: RuleInput, { waitsFor }: LongPollInfo): number {
  if (waitsFor === "lease" || !call.settings.mayBeProxied) return Infinity;
  return Math.min(current.pollSecondsMax, waitsFor === "messages" ? Infinity : cautiousSecondsMax);
}

/** True if a request that failed after `heldMs` without lockd's response was ended by a proxy. */
export function isProxyTimeout(error: unknown, heldMs: number): boolean {
  return heldMs >= heldMsMin || isGatewayTimeout(error);
}

function isGatewayTimeout(error: unknown): boolean {
  return isGatewayFailure(error) && error.status === 504;
}

/** Polls again after a shortened poll, after a proxy's timeout, and while a proxy restarts. */
export function pollAgain(input: RuleInput, error: Error): RetryDecision | undefined {
  const { call, history, current } = input;
  const { longPoll, settings } = call;
  const { poll } = history;
  if (longPoll === undefined || poll === undefined) return undefined;
  const heldMs = current.nowMs - poll.startedMs;
  const isEmpty = error instanceof LockdApiError && error.code === "waiting";
  const isOver = poll.isShortened && isEmpty && heldMs >= (poll.seconds ?? 0) * heldMsMin;
  if (!isOver && !settings.mayBeProxied) return undefined;
  const isCut = history.isLostInPoll && isUnreachable(error) && isProxyTimeout(error, heldMs);
  if (isCut && isGatewayTimeout(error)) {
    history.pollSecondsMax = Math.floor((heldMs * proxyTimeoutShare) / 1_000) || undefined;
  }
  // After a cut we know of a proxy, so a refused connection may be its restart too.
  const wasCut = history.wasCut || longPoll.isReopened === true;
  const isProxyAway = wasCut ? isUnreachable(error) : isGatewayFailure(error);
  // Commands and acquires have their own rules for a proxy that is down.
  const awaitsProxy = isProxyAway && !settings.command && longPoll.waitsFor === "messages";
  if (!(isOver || isCut || awaitsProxy) || poll.seconds === -1) return undefined;
  history.pollFailures = isOver || isCut ? 0 : history.pollFailures + 1;
  history.wasCut ||= !isOver;
  const failures = history.pollFailures;
  const pauseMs = failures === 0 ? pollGapMsMin - heldMs : proxyRestartPauseMs(failures);
  if (isExhausted(failures, settings.failureRetries) || !hasTimeFor(input, pauseMs)) return;
  return pauseMs > 0 ? retryAfter(pauseMs) : retryAtOnce;
}

/** Tries to acquire until the wait ends, or an error makes waiting pointless. */
export function acquireAgain(input: RuleInput, error: Error): RetryDecision | undefined {
  const { call, history, current } = input;
  const { longPoll, settings } = call;
  if (longPoll?.waitsFor !== "lease" || history.isLastAcquire) return undefined;
  const backoff = { ...settings.backoff, ...call.backoff };
  // A silent server has had more time than the retries would give one that is down.
  const outlastsSilence = error instanceof LockdTimeoutError && backoff.failureRetries < 0;
  if (error instanceof LockdApiError && isWorthWaiting(error)) {
    // A disk stays full until somebody acts, and cron would start one more command each time.
    if (error.code === "store_full" && settings.command !== undefined) return undefined;
    // A proxy that ends a long poll is no more of a failure than a held key.
    const counts = settings.command === "explicit" && ![409, 504].includes(error.status);
    history.acquireFailures = counts ? history.acquireFailures + 1 : 0;
  } else if (isUnreachable(error) || outlastsSilence) history.acquireFailures += 1;
  else return undefined;
  if (isExhausted(history.acquireFailures, backoff.failureRetries)) return undefined;
  if (error instanceof LockdApiError && error.status >= 500) history.rotation += 1;
  history.acquireError = error;
  const isLost = history.isLostInAcquire && (isUnreachable(error) || outlastsSilence);
  history.lostAcquires = isLost ? history.lostAcquires + 1 : 0;
  // If only the response was lost, the lease is ours already and its time is running.
  const mayBeOurs = history.lostAcquires === 1 && isGatewayFailure(error);
  let pauseMs = successorPollMs;
  if (!mayBeOurs && !(settings.hasSuccessor && isLeaving(error))) {
    history.acquirePauses += 1;
    pauseMs = backoffPauseMs(backoff, history.acquirePauses, current.random, hintMsOf(error));
  }
  const leftMs = waitEndsMs(call) - current.nowMs;
  return leftMs > 0 ? retryAfter(Math.min(pauseMs, leftMs)) : retryAtOnce;
}

/** A held key, throttling and server errors are transient; all other errors are final. */
function isWorthWaiting(error: LockdApiError): boolean {
  if (error instanceof AlreadyExistsError) return false;
  if (error.code === "idempotency_conflict" || error.code === "txn_conflict") return false;
  return error.status === 409 || error.status === 429 || error.status >= 500;
}
