/**
 * The rule for a holder's calls. A lease survives a restart of its server, so the work that is done
 * under it should too. A call is a holder's if it has `leaseLeftMs`.
 */
import { updatePauseMs } from "./backoff.ts";
import { hintMsOf, isPassive, isUnreachable } from "./failures.ts";
import { isExhausted, type RetryDecision, retryAfter } from "./retry.ts";
import { hasTimeFor, type RuleInput } from "./server-call.ts";

/** As long as the retries of a command take. */
const restartMsMax = 5_000;

/** It pauses and counts as `retryChange` does, so that it takes no attempt away from that rule. */
export function awaitRestart(input: RuleInput, error: Error): RetryDecision | undefined {
  const { call, history, current } = input;
  const { command, restartRetries } = call.settings;
  if (command !== undefined || call.longPoll?.waitsFor === "lease" || current.isClosing) return;
  // A wait for a takeover that has run out was also long enough for a restart.
  const isStarting = isPassive(error) && history.takeoverEndsMs === undefined;
  if (!isStarting && !isUnreachable(error)) return undefined;
  const retries = history.retries + 1;
  const pauseMs = updatePauseMs(retries, hintMsOf(error));
  if (pauseMs >= (current.leaseLeftMs?.() ?? 0) || !hasTimeFor(input, pauseMs)) return undefined;
  history.restartEndsMs ??= current.nowMs + restartMsMax;
  if (current.nowMs >= history.restartEndsMs) return undefined;
  if (isExhausted(retries, call.backoff?.failureRetries ?? restartRetries)) return undefined;
  history.retries = retries;
  return retryAfter(pauseMs);
}
