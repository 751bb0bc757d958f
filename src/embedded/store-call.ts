/** One call to a store, over all its attempts. */
import type { Exact } from "../api/exact-seconds.ts";
import type { Lockd, LockdCall } from "../api/lockd.ts";
import type { Operation } from "../api/operations/operation.ts";
import { AttemptFailed } from "../client/retry/failures.ts";
import type { RetryDecision } from "../client/retry/retry.ts";
import {
  afterRouteFailure,
  type RouteFailure,
  type StoreCallHistory,
} from "../client/retry/store-policy.ts";
import type { OutgoingBody } from "../client/transports/outgoing-body.ts";

/** What the operation table says about a call that matters for its route. */
export type StoreOperation<Request> = Pick<
  Operation<Request, unknown>,
  "name" | "verb" | "changes" | "repeatable" | "renews" | "byHolder"
>;

/** One attempt. `waitSeconds` is the rest of the wait; -1 when that is over, for a last check. */
export type Attempt<T> = (
  lockd: Lockd,
  call: LockdCall,
  waitSeconds: number | undefined,
) => Promise<T>;

export interface StoreCallOptions {
  readonly call?: LockdCall | undefined;
  /** Default: as the operation table says. */
  readonly isRepeatable?: () => boolean;
  /** For how long a server knows the key that makes the request repeatable; default: for ever. */
  readonly repeatMs?: number | undefined;
  readonly body?: OutgoingBody | undefined;
  /** Set for a call that may wait: for this many seconds; 0 or undefined means for ever. */
  readonly waits?: (Exact & { readonly seconds: number | undefined }) | undefined;
}

/** A call that is under way. */
export interface StoreCall extends Pick<StoreCallOptions, "body" | "waits" | "repeatMs"> {
  /** The verb, for messages. */
  readonly operation: string;
  readonly changes: boolean;
  /** True if the call may write to a shared log without reading it first. */
  readonly writesFirst: boolean;
  /** Called only after a failure: for a mutate it is costly. */
  readonly isRepeatable: () => boolean;
  readonly options: LockdCall;
  readonly startedMs: number;
  history: StoreCallHistory;
}

export function decide(call: StoreCall, error: unknown, elapsedMs: number): RetryDecision {
  const failure: RouteFailure =
    error instanceof AttemptFailed ? error.failure : { kind: "final", error };
  const repeatable = elapsedMs < (call.repeatMs ?? Infinity) && call.isRepeatable();
  const info = { repeatable, body: call.body?.state ?? "replayable" };
  const { history, decision } = afterRouteFailure(info, call.history, failure);
  call.history = history;
  return decision;
}
