/**
 * The retry policy for calls to a store, which run in this process or go to the server that owns
 * the store. Every attempt is routed anew, so a retry follows an owner that comes or goes.
 */
import { LockdApiError, LockdError } from "../../api/errors.ts";
import { copyOfError, withDetails } from "../../api/with-details.ts";
import { updatePauseMs } from "./backoff.ts";
import { mayResend, type ResendInfo } from "./may-resend.ts";
import { giveUp, type RetryDecision, retryAfter, retryAtOnce } from "./retry.ts";

/** Retries of one call after its connection broke or its engine was replaced. */
const brokenRetriesMax = 5;

/** Milliseconds between checks whether an owner came or went. */
export const ownerWatchMs = 200;

/** What a failed attempt has shown about its route. */
export type RouteFailure = { readonly error: unknown } & (
  | /** The error has nothing to do with the route, or no other route would help. */
  { readonly kind: "final" }
  /** The route has changed, or will have after `pauseMs`. */
  | { readonly kind: "moved"; readonly pauseMs?: number }
  /** The connection to this owner broke. */
  | { readonly kind: "connection-broken"; readonly owner: object }
  /** The store was closed under the engine, which is being opened again. */
  | { readonly kind: "engine-replaced" }
);

export interface StoreCallHistory {
  /** An attempt may have been carried out. */
  readonly outcomeUnknown: boolean;
  /** How often a route broke, and the owner if it was that one's connection each time. */
  readonly breaks: number;
  readonly brokenOwner: object | undefined;
}

export const emptyStoreHistory: StoreCallHistory = {
  outcomeUnknown: false,
  breaks: 0,
  brokenOwner: undefined,
};

export function afterRouteFailure(
  call: ResendInfo,
  before: StoreCallHistory,
  failure: RouteFailure,
): { readonly history: StoreCallHistory; readonly decision: RetryDecision } {
  const { kind, error } = failure;
  const isUnknown = error instanceof LockdError && error.outcomeUnknown;
  const history = { ...before, outcomeUnknown: before.outcomeUnknown || isUnknown };
  if (kind === "connection-broken" || kind === "engine-replaced") {
    const owner = kind === "connection-broken" ? failure.owner : undefined;
    history.breaks = owner === undefined || owner === before.brokenOwner ? before.breaks + 1 : 1;
    history.brokenOwner = owner;
  }
  const isSafe = mayResend(call, history.outcomeUnknown ? "unknown" : "refused");
  const decision = (isSafe && retryFor(failure, history)) || giveUp(reported(error, before));
  return { history, decision };
}

function retryFor(failure: RouteFailure, { breaks }: StoreCallHistory): RetryDecision | undefined {
  switch (failure.kind) {
    case "final":
      return undefined;
    case "moved":
      return failure.pauseMs ? retryAfter(failure.pauseMs) : retryAtOnce;
    case "connection-broken":
      return breaks > brokenRetriesMax ? undefined : retryAfter(updatePauseMs(breaks));
    case "engine-replaced":
      return breaks > brokenRetriesMax ? undefined : retryAtOnce;
  }
}

/** An earlier attempt may have succeeded, so a conflict may be with our own change. */
function reported(error: unknown, { outcomeUnknown }: StoreCallHistory): unknown {
  if (!outcomeUnknown) return error;
  const isResponse = error instanceof LockdApiError;
  return isResponse
    ? withDetails(error, { outcomeUnknown })
    : copyOfError(error, { outcomeUnknown });
}
