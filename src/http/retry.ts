/**
 * Where calls over HTTP are repeated:
 *
 * | call               | sent again after                                  | how often           |
 * |--------------------|---------------------------------------------------|---------------------|
 * | any                | no connection, a passive node                     | once each endpoint  |
 * | any repeatable one | a lost answer                                     | once each endpoint  |
 * | acquire that waits | a held key, a busy or failing server              | until its wait ends |
 * |                    | no endpoint could be reached                      | `failureRetries`    |
 * | persistent ones    | no endpoint could be reached, or all were passive | `failureRetries`    |
 *
 * `firstAnswer` implements the first two rows, `acquireWaiting` and `persist` the rest; all other
 * failures go to the caller. Update, mutate, transaction decisions and enqueue with a dedupe key
 * persist. The operation table (`src/api/operations`) says which calls are `repeatable` and
 * `persistent`, and `src/host/backoff.ts` how long the pauses are.
 *
 * The library repeats larger steps: `src/sdk/acquire-for-update.ts` its function, `src/sdk/txn`
 * transactions, `src/sdk/queue` subscriptions. For a store on this machine,
 * `src/local/local-carrier.ts` repeats calls when a server takes or gives up the store.
 */
import type { AcquireBackoff, CarrierCall } from "../api/carrier-call.ts";
import { AlreadyExistsError, LockdApiError, LockdTransportError } from "../api/errors.ts";
import type { MutateRequest } from "../api/lockd.ts";
import type { EnqueueRequest } from "../api/queues.ts";
import { AcquirePauses, updatePauseMs } from "../host/backoff.ts";
import type { ClientClock } from "../host/client-ports.ts";
import { pause } from "../host/pause.ts";
import { hasStep } from "../lql/mutation/mutation.ts";
import { parseMutations } from "../lql/mutation/parse-mutations.ts";
import { isPassiveAnswer } from "./answer-error.ts";
import type { Endpoint } from "./endpoints.ts";
import type { ExchangeFault, HttpAnswer } from "./exchange.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import { TlsRefusal } from "./tls-refusal.ts";
import { transportFailure } from "./transport-failure.ts";
import type { WireCall } from "./wire-call.ts";

/** The state of one call across all its attempts. */
export interface CallProgress {
  readonly call: CarrierCall;
  /** Aborts with the caller's signal or when the client closes. */
  readonly signal: AbortSignal | undefined;
  /** Aborts when the client closes: a running request may finish, but nothing is retried. */
  readonly closing: AbortSignal;
  /** Monotonic end of the whole call, when the caller set a limit. */
  readonly deadlineMs: number | undefined;
  /** True once a request that can change something was sent and its answer lost. */
  outcomeUnknown: boolean;
  /** How far to rotate the endpoint order; grows with each 5xx response to a waiting acquire. */
  rotation: number;
}

/** Sends a call to one endpoint, with a timeout. */
type Send = (
  endpoint: Endpoint,
  limitMs: number | undefined,
) => Promise<HttpAnswer | ExchangeFault>;

/**
 * One attempt: every endpoint at most once, until one takes the call.
 * @throws LockdTransportError, LockdTimeoutError, or the reason of an abort
 */
export async function firstAnswer(
  options: ResolvedHttpOptions,
  wire: WireCall,
  progress: CallProgress,
  send: Send,
): Promise<HttpAnswer> {
  const order = endpointOrder(options, progress);
  const tried: string[] = [];
  let last: ExchangeFault | undefined;
  for (const [index, endpoint] of order.entries()) {
    const limitMs = tryLimitMs(options.clock, wire, progress, order.length - index);
    if (limitMs !== undefined && limitMs <= 0) break;
    tried.push(endpoint.url);
    const outcome = await send(endpoint, limitMs);
    const isSpent = wire.body?.sendable === false;
    if (!("kind" in outcome)) {
      const { body } = outcome;
      const isPassive = body instanceof Uint8Array && isPassiveAnswer({ ...outcome, body });
      if (isPassive && index < order.length - 1 && !isSpent) continue;
      return outcome;
    }
    if (wire.body?.failure !== undefined) throw wire.body.failure.cause;
    last = outcome;
    if (outcome.sent && wire.changes) progress.outcomeUnknown = true;
    if (outcome.cause instanceof TlsRefusal) break;
    if (outcome.sent && (!wire.repeatable || isSpent)) break;
  }
  const { operation } = wire;
  const { outcomeUnknown, call } = progress;
  const { correlationId } = call;
  throw transportFailure({ operation, endpoints: tried, outcomeUnknown, correlationId }, last);
}

function endpointOrder(
  { endpoints, shuffle, random }: ResolvedHttpOptions,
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
  return order;
}

/**
 * The caller's limit replaces the built-in one, but is divided among the endpoints that are left:
 * a hung first one must not use up the time of a healthy second.
 */
function tryLimitMs(
  clock: ClientClock,
  wire: WireCall,
  { deadlineMs }: CallProgress,
  left: number,
): number | undefined {
  if (deadlineMs === undefined) return wire.tryLimitMs;
  const remainingMs = deadlineMs - clock.monotonicMs();
  if (!Number.isFinite(remainingMs)) return undefined;
  if (left === 1 || wire.tryLimitMs === undefined) return remainingMs;
  return Math.min(wire.tryLimitMs, remainingMs / left);
}

/**
 * Retries an acquire until the lease is granted, the wait times out, or an error makes waiting
 * pointless. On timeout the last error is rethrown: `waiting` if the key was held to the end.
 * `blockSeconds`: -1 no wait, 0 or absent for ever, > 0 that long, < -1 the server's limit;
 * `attempt` is passed the remaining seconds.
 */
export async function acquireWaiting<T>(
  { clock, random }: ResolvedHttpOptions,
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
  for (;;) {
    let failure: unknown;
    try {
      const leftMs = endMs - clock.monotonicMs();
      return await attempt(leftMs === Infinity ? 0 : Math.max(1, Math.ceil(leftMs / 1_000)));
    } catch (error) {
      failure = error;
    }
    if (failure instanceof LockdApiError && worthWaiting(failure)) failures = 0;
    else if (isUnreached(failure)) failures += 1;
    else throw failure;
    if (backoff.failureRetries >= 0 && failures > backoff.failureRetries) throw failure;
    if (failure instanceof LockdApiError && failure.status >= 500) progress.rotation += 1;
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs <= 0) throw failure;
    await pause(clock, Math.min(pauses.next(hintOf(failure)), leftMs), progress.signal);
    if (clock.monotonicMs() >= endMs) throw failure;
  }
}

/** A held key, throttling and server errors are transient; all other errors are final. */
function worthWaiting(error: LockdApiError): boolean {
  if (error instanceof AlreadyExistsError || error.code === "idempotency_conflict") return false;
  return error.status === 409 || error.status === 429 || error.status >= 500;
}

/** Repeats a call after transport failures and passive nodes. */
export async function persist<T>(
  { clock, failureRetries }: ResolvedHttpOptions,
  { repeatable, body }: WireCall,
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
    const isPassive = failure instanceof LockdApiError && failure.code === "node_passive";
    // A passive node did nothing: it is enough that the body can be sent again.
    const again = isPassive ? repeatable || body?.replayable : repeatable && isUnreached(failure);
    const isEnough = failureRetries >= 0 && retry > failureRetries;
    if (!again || isEnough || progress.closing.aborted) throw failure;
    const pauseMs = updatePauseMs(retry, hintOf(failure));
    const leftMs = (progress.deadlineMs ?? Number.POSITIVE_INFINITY) - clock.monotonicMs();
    if (pauseMs >= leftMs) throw failure;
    await pause(clock, pauseMs, progress.signal);
  }
}

function isUnreached(failure: unknown): boolean {
  return failure instanceof LockdTransportError && !failure.fatal;
}

function hintOf(failure: unknown): number | undefined {
  return failure instanceof LockdApiError ? failure.retryAfterMs : undefined;
}

/**
 * True if a mutate may be resent although the first attempt may have taken effect: it has no
 * increment or decrement, or a condition would reject the second attempt. A mutate that also
 * commits is never resent, because the first attempt ends its lease.
 */
export function isRepeatableMutate({
  release,
  ifVersion,
  ifStateEtag,
  mutations,
}: MutateRequest): boolean {
  if (release !== undefined) return false;
  if (`${ifVersion ?? ""}${ifStateEtag ?? ""}`.trim() !== "") return true;
  try {
    return !hasStep(parseMutations(mutations, { now: new Date(), files: "allow" }));
  } catch {
    // The server should reject it too; in case it does not, never risk applying it twice.
    return false;
  }
}

/** Seconds a server remembers the key of an enqueue that may be repeated. */
const repeatWindowSeconds = 120;

/** Adds the dedupe key that makes an enqueue safe to retry, unless it already has one. */
export function withRepeatKey(
  request: EnqueueRequest,
  repeatKey: string | undefined,
): EnqueueRequest {
  if (repeatKey === undefined || request.dedupeKey !== undefined) return request;
  return { ...request, dedupeKey: repeatKey, dedupeWindowSeconds: repeatWindowSeconds };
}
