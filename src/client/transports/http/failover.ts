/**
 * One attempt of a call: it goes from endpoint to endpoint until one takes it. While a server is
 * passive and none serves, one is about to take over, and the round is repeated in short steps:
 * `Retry-After` is the latest time for that, and after a clean stop it comes much sooner.
 */

import type { ClientClock } from "../../../platform/client-ports.ts";
import { pause } from "../../../platform/pause.ts";
import { updatePauseMs } from "../../retry/backoff.ts";
import { type EndpointWatch, standings } from "./endpoint-watch.ts";
import type { Endpoint } from "./endpoints.ts";
import type { ExchangeFault, HttpAnswer } from "./exchange.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import type { OutgoingCall } from "./outgoing-call.ts";
import { isGatewayFailure } from "./proxy-response.ts";
import { errorOfAnswer } from "./response-error.ts";
import type { CallProgress } from "./retry.ts";
import { TlsRefusal } from "./tls-refusal.ts";
import { transportFailure } from "./transport-failure.ts";

/** A call waits for a takeover until this long after the time that the servers name. */
const takeoverSlackMs = 5_000;
const takeoverMsMin = 15_000;

/** Servers that name a later time are not waited for. */
const takeoverHintMsMax = 60_000;

export type Outcome = HttpAnswer | ExchangeFault;

export interface FailoverPorts {
  readonly options: ResolvedHttpOptions;
  readonly watch: EndpointWatch;
  /** Sends the call to one endpoint. */
  readonly send: (endpoint: Endpoint, limitMs: number | undefined) => Promise<Outcome>;
  /** Asks an endpoint whether it serves calls. */
  readonly probe: (endpoint: Endpoint, limitMs: number) => Promise<Outcome>;
}

/** What came of trying every endpoint at most once. */
interface Round {
  readonly tried: string[];
  /** The answer for the caller, unless there is another round. */
  answer?: HttpAnswer;
  fault?: ExchangeFault;
  /** True if the call was taken, or cannot be sent again. */
  isFinal: boolean;
  hasPassive: boolean;
  hintMs: number;
}

/** @throws LockdTransportError, LockdTimeoutError, or the reason of an abort */
export async function firstAnswer(
  ports: FailoverPorts,
  outgoing: OutgoingCall,
  progress: CallProgress,
): Promise<HttpAnswer> {
  let before: HttpAnswer | undefined;
  for (let count = 1; ; count += 1) {
    const round = await tryEach(ports, outgoing, progress);
    const pauseMs = updatePauseMs(count);
    if (awaitsTakeover(ports.options, round, progress, pauseMs)) {
      before = round.answer;
      await pause(ports.options.clock, pauseMs, progress.signal);
      continue;
    }
    // The last round may have had too little time for any answer.
    const answer = round.answer ?? (round.isFinal ? undefined : before);
    if (answer !== undefined) return answer;
    const { outcomeUnknown, call } = progress;
    const made = { operation: outgoing.operation, endpoints: round.tried, outcomeUnknown };
    throw transportFailure({ ...made, correlationId: call.correlationId }, round.fault);
  }
}

function awaitsTakeover(
  { endpoints, failureRetries, clock }: ResolvedHttpOptions,
  { isFinal, hasPassive, hintMs }: Round,
  progress: CallProgress,
  pauseMs: number,
): boolean {
  if (isFinal || !hasPassive || endpoints.length === 1 || failureRetries === 0) return false;
  if (hintMs > takeoverHintMsMax || progress.closing.aborted) return false;
  const nowMs = clock.monotonicMs();
  progress.takeoverEndsMs ??= nowMs + Math.max(takeoverMsMin, hintMs + takeoverSlackMs);
  return nowMs + pauseMs < Math.min(progress.takeoverEndsMs, progress.deadlineMs ?? Infinity);
}

async function tryEach(
  { options, watch, send, probe }: FailoverPorts,
  outgoing: OutgoingCall,
  progress: CallProgress,
): Promise<Round> {
  const order = endpointOrder(options, watch, progress);
  const round: Round = { tried: [], isFinal: false, hasPassive: false, hintMs: 0 };
  const isOnce = order.length > 1 && (!outgoing.repeatable || outgoing.body?.replayable === false);
  for (const [index, endpoint] of order.entries()) {
    const limitMs = tryLimitMs(options.clock, outgoing, progress, order.length - index);
    if (limitMs !== undefined && limitMs <= 0) break;
    if (watch.standingOf(endpoint) === "failed" && awaitsTakeover(options, round, progress, 0)) {
      // If it is frozen, the call would hang there while the other one takes over.
      watch.askAgain(endpoint);
      continue;
    }
    round.tried.push(endpoint.url);
    // What can be sent only once is not spent on a server that is passive or frozen.
    const refusal =
      isOnce && !watch.isServing(endpoint)
        ? refusalIn(await probe(endpoint, Math.min(limitMs ?? Infinity, options.httpTimeoutMs)))
        : undefined;
    const outcome = refusal ?? (await send(endpoint, limitMs));
    if ("kind" in outcome) noteFault(round, outcome, outgoing, progress);
    else noteAnswer(round, outcome, outgoing, progress);
    if (round.isFinal) break;
  }
  return round;
}

/** What a probe says against sending the call itself; nothing of that was sent. */
function refusalIn(probed: Outcome): Outcome | undefined {
  if ("kind" in probed) return { ...probed, sent: false };
  const cause = unavailable(probed);
  if (cause?.code === "node_passive") return probed;
  const fault = { kind: "fault", sent: false, reason: "connection", cause } as const;
  return isGatewayFailure(cause) ? fault : undefined;
}

function noteLost(progress: CallProgress): void {
  progress.lostAnswers += 1;
  progress.call.onLostAnswer?.();
}

function noteFault(
  round: Round,
  fault: ExchangeFault,
  outgoing: OutgoingCall,
  progress: CallProgress,
) {
  if (outgoing.body?.failure !== undefined) throw outgoing.body.failure.cause;
  round.fault = fault;
  if (fault.sent) noteLost(progress);
  if (fault.sent && outgoing.changes) progress.outcomeUnknown = true;
  const isSpent = outgoing.body?.sendable === false || (fault.sent && !outgoing.repeatable);
  round.isFinal = isSpent || fault.cause instanceof TlsRefusal;
  if (round.isFinal) delete round.answer;
}

function noteAnswer(
  round: Round,
  answer: HttpAnswer,
  outgoing: OutgoingCall,
  progress: CallProgress,
) {
  const error = unavailable(answer);
  const { code, retryAfterMs = 0 } = error ?? {};
  const isLost = isGatewayFailure(error);
  if (isLost) noteLost(progress);
  const isPassive = code === "node_passive";
  // A server that is cut off from its store may have written before it lost the store.
  const isCutOff = (code === "store_unavailable" || isLost) && outgoing.repeatable;
  const movesOn = isPassive || isCutOff || code === "shutdown_draining";
  round.isFinal = !movesOn || outgoing.body?.sendable === false;
  if ((isCutOff || isLost) && outgoing.changes) progress.outcomeUnknown = true;
  // The owner's reason says more than that the others are passive.
  const isOwnersKept = isPassive && round.answer !== undefined && !round.hasPassive;
  if (!isOwnersKept) round.answer = answer;
  round.hasPassive ||= isPassive;
  round.hintMs = Math.max(round.hintMs, retryAfterMs);
}

/** The error in an answer of a server or proxy that fails. */
export function unavailable(answer: HttpAnswer) {
  const { status, body } = answer;
  if (status < 500 || !(body instanceof Uint8Array)) return undefined;
  return errorOfAnswer({ ...answer, body }, {});
}

function endpointOrder(
  { endpoints, shuffle, random }: ResolvedHttpOptions,
  watch: EndpointWatch,
  { call, rotation }: CallProgress,
): readonly Endpoint[] {
  if (endpoints.length === 1) return endpoints;
  const order = endpoints
    .map((endpoint) => ({ endpoint, place: shuffle ? random.fraction() : 0 }))
    .sort((a, b) => a.place - b.place)
    .map(({ endpoint }) => endpoint);
  order.push(...order.splice(0, rotation % order.length));
  const preferred = order.findIndex(({ url }) => url === call.preferEndpoint);
  if (preferred > 0) order.unshift(...order.splice(preferred, 1));
  const rank = (endpoint: Endpoint): number => standings.indexOf(watch.standingOf(endpoint));
  return order.sort((a, b) => rank(a) - rank(b));
}

/**
 * The caller's limit replaces the built-in one, but is divided among the endpoints that are left:
 * a hung first one must not use up the time of a healthy second.
 */
export function tryLimitMs(
  clock: ClientClock,
  outgoing: OutgoingCall,
  { deadlineMs }: CallProgress,
  left: number,
): number | undefined {
  // Its outcome counts even if it has used up the time.
  if (outgoing.firstTry !== undefined) return outgoing.firstTry.limitMs;
  if (deadlineMs === undefined) return outgoing.tryLimitMs;
  const remainingMs = deadlineMs - clock.monotonicMs();
  if (!Number.isFinite(remainingMs)) return undefined;
  if (left === 1 || outgoing.tryLimitMs === undefined) return remainingMs;
  return Math.min(outgoing.tryLimitMs, remainingMs / left);
}
