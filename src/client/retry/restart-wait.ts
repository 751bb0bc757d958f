/**
 * The rule for a holder's calls. A lease survives a restart of its server, so the work that is done
 * under it should too. A call is a holder's if it has `leaseLeftMs`.
 */
import { restartMsMax } from "../calls/holder-calls.ts";
import { updatePauseMs } from "./backoff.ts";
import { hintMsOf, isLeaving, isPassive, isUnreachable } from "./failures.ts";
import { isExhausted, type RetryDecision, retryAfter } from "./retry.ts";
import { hasTimeFor, type RuleInput } from "./server-call.ts";

/** It pauses and counts as `retryChange` does, so that it takes no attempt away from that rule. */
export function awaitRestart(input: RuleInput, error: Error): RetryDecision | undefined {
  const { call, history, current } = input;
  const { command, restartRetries } = call.settings;
  if (command !== undefined || call.longPoll?.waitsFor === "lease" || current.isClosing) return;
  // A wait for a takeover that has run out was also long enough for a restart.
  const isRestarting = isLeaving(error) && history.takeoverEndsMs === undefined;
  if (!isRestarting && !isUnreachable(error)) return undefined;
  const retries = history.retries + 1;
  const pauseMs = updatePauseMs(retries, hintMsOf(error));
  if (pauseMs >= (current.leaseLeftMs?.() ?? 0) || !hasTimeFor(input, pauseMs)) return undefined;
  // A draining server refuses a transaction's next key or message. The restart is still to come.
  if (isRestarting && !isPassive(error)) history.restartEndsMs = undefined;
  history.restartEndsMs ??= current.nowMs + restartMsMax;
  if (current.nowMs >= history.restartEndsMs) return undefined;
  if (isExhausted(retries, call.backoff?.failureRetries ?? restartRetries)) return undefined;
  history.retries = retries;
  return retryAfter(pauseMs);
}
