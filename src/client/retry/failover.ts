/**
 * The rules that move a call from endpoint to endpoint until one takes it. While a server is
 * passive and none serves, one is about to take over, and the round is repeated in short steps:
 * `Retry-After` is the latest time for the takeover, and after a clean stop it comes much sooner.
 */
import { updatePauseMs } from "./backoff.ts";
import { type AttemptFailure, isGatewayFailure, isLeaving } from "./failures.ts";
import { type RetryDecision, retryAfter, retryAtOnce } from "./retry.ts";
import { endpointStatuses, hasTimeFor, type Round, type RuleInput } from "./server-call.ts";

/** A call waits for a takeover until this long after the time that the servers name. */
const takeoverSlackMs = 5_000;
const takeoverMsMin = 15_000;

/** Servers that name a later time are not waited for. */
const takeoverHintMsMax = 60_000;

export function newRound(input: RuleInput): Round {
  const remaining = endpointOrder(input);
  return { remaining, tried: [], reported: undefined, hasPassive: false, hintMs: 0 };
}

function endpointOrder({ call, history, current }: RuleInput): readonly string[] {
  const { endpoints, shuffle } = call.settings;
  if (endpoints.length === 1) return endpoints;
  const order = endpoints
    .map((endpoint) => ({ endpoint, position: shuffle ? current.random.fraction() : 0 }))
    .sort((first, second) => first.position - second.position)
    .map(({ endpoint }) => endpoint);
  order.push(...order.splice(0, history.rotation % order.length));
  const preferred = order.indexOf(call.preferEndpoint ?? "");
  if (preferred > 0) order.unshift(...order.splice(preferred, 1));
  const rank = (endpoint: string) => endpointStatuses.indexOf(current.health.statusOf(endpoint));
  return order.sort((first, second) => rank(first) - rank(second));
}

/** True for failures of one server, where another may do better. */
export function isEndpointFailure({ kind, serverError }: AttemptFailure): boolean {
  if (kind === "no-response") return true;
  const isCutOff = serverError?.code === "store_unavailable";
  return (
    isCutOff || isTooOld(serverError) || isLeaving(serverError) || isGatewayFailure(serverError)
  );
}

function isTooOld(serverError: AttemptFailure["serverError"]): boolean {
  return serverError?.code === "server_too_old";
}

/** Adds the current attempt to its round. `isFinal`: no other endpoint will be tried. */
export function withFailure(round: Round, failure: AttemptFailure, isFinal: boolean): Round {
  const { remaining, tried, reported, hasPassive, hintMs } = round;
  const isPassive = failure.serverError?.code === "node_passive";
  // The caller gets the most useful failure: a response rather than a failed connection, and the
  // owner's response rather than a passive server's.
  const saysLess = failure.kind === "response" ? isPassive && !hasPassive : !isFinal;
  const keepsOld = isPassive && isTooOld(reported?.serverError);
  return {
    remaining: remaining.slice(1),
    tried: [...tried, ...remaining.slice(0, 1)],
    reported: (saysLess || keepsOld) && reported?.kind === "response" ? reported : failure,
    hasPassive: hasPassive || isPassive,
    hintMs: Math.max(hintMs, failure.serverError?.retryAfterMs ?? 0),
  };
}

/**
 * Goes on to the next endpoint, or to the next round if a takeover is due.
 * Endpoints that it passes over are added to `skipped`.
 */
export function failOver(
  input: RuleInput,
  round: Round,
  skipped: string[],
): RetryDecision | undefined {
  const { history, current } = input;
  for (const [index, endpoint] of round.remaining.entries()) {
    if (!hasTimeFor(input, 0)) break;
    // If the failed server is frozen, the call would hang there while the other one takes over.
    if (current.health.statusOf(endpoint) === "failed" && awaitsTakeover(input, round, 0)) {
      skipped.push(endpoint);
      continue;
    }
    history.round = { ...round, remaining: round.remaining.slice(index) };
    return retryAtOnce;
  }
  const pauseMs = updatePauseMs(history.rounds + 1);
  if (!awaitsTakeover(input, round, pauseMs)) return undefined;
  history.round = undefined;
  history.rounds += 1;
  history.earlierResponse = round.reported;
  return retryAfter(pauseMs);
}

function awaitsTakeover(input: RuleInput, round: Round, pauseMs: number): boolean {
  const { call, history, current } = input;
  const { hasPassive, hintMs, reported } = round;
  // An old server that responds may be the owner, and then no standby takes over.
  if (isTooOld(reported?.serverError)) return false;
  const { endpoints, failureRetries } = call.settings;
  if (!hasPassive || endpoints.length === 1 || failureRetries === 0) return false;
  if (hintMs > takeoverHintMsMax || current.isClosing || call.isImmediate) return false;
  history.takeoverEndsMs ??= current.nowMs + Math.max(takeoverMsMin, hintMs + takeoverSlackMs);
  return current.nowMs + pauseMs < history.takeoverEndsMs && hasTimeFor(input, pauseMs);
}
