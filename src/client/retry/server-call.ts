/**
 * The inputs of the retry policy for calls to servers: the call, its history, and the state now.
 */
import type { AcquireBackoff } from "../../api/transport-call.ts";
import type { ClientRandom } from "../../platform/client-ports.ts";
import type { AttemptFailure } from "./failures.ts";
import type { BodyState } from "./may-resend.ts";

/** The settings of a client that bear on retries. */
export interface RetrySettings {
  /** URLs, in the configured order. */
  readonly endpoints: readonly string[];
  readonly shuffle: boolean;
  /** Negative: unlimited. */
  readonly failureRetries: number;
  /** Retries while a holder waits for a restart: `failureRetries` if that is set, else -1. */
  readonly restartRetries: number;
  readonly backoff: AcquireBackoff;
  /** True if another server may take the place of one that leaves. */
  readonly hasSuccessor: boolean;
  /** False for the owner of a store, which is called directly: no proxy can end a long poll. */
  readonly mayBeProxied: boolean;
  /** Set for commands, which outlast a server's restart; `explicit`: `--retries` was given. */
  readonly command: "default" | "explicit" | undefined;
}

/** A call that the server holds open until it has something to deliver. */
export interface LongPollInfo {
  readonly waitsFor: "lease" | "messages" | "messages-in-transaction";
  /** 0 or undefined: for ever. */
  readonly seconds: number | undefined;
  /** The call replaces a stream that was cut. */
  readonly isReopened?: boolean | undefined;
}

/** What stays the same for all attempts of a call. All times are monotonic. */
export interface ServerCallInfo {
  readonly settings: RetrySettings;
  /** This and the next three fields come from the operation table; see `Operation`. */
  readonly changes: boolean;
  readonly repeatable: boolean;
  readonly persistent: boolean;
  readonly onlyStages: boolean;
  /** When a server may have forgotten the key that makes the request repeatable. */
  readonly repeatableUntilMs: number | undefined;
  readonly longPoll: LongPollInfo | undefined;
  readonly startedMs: number;
  /** The end of the caller's timeout. */
  readonly deadlineMs: number | undefined;
  /** How long the server may be silent in one attempt, besides the time that a call waits. */
  readonly attemptLimitMs: number | undefined;
  /** The caller's choices for this call, as in `TransportCall`. */
  readonly preferEndpoint: string | undefined;
  readonly backoff: Partial<AcquireBackoff> | undefined;
  readonly isImmediate?: boolean | undefined;
}

/** What the last request has shown about an endpoint. Endpoints are tried in this order. */
export const endpointStatuses = ["serving", "passive", "failed"] as const;

export type EndpointStatus = (typeof endpointStatuses)[number];

/** What may change from one attempt to the next for reasons outside the policy. */
export interface CurrentState {
  readonly nowMs: number;
  readonly body: BodyState;
  /** The client is closing: a running request may finish, but no pause for a retry begins. */
  readonly isClosing: boolean;
  /** The longest poll that the proxy is known to allow; Infinity if none has been cut. */
  readonly pollSecondsMax: number;
  /** As in `TransportCall`. */
  readonly leaseLeftMs?: (() => number) | undefined;
  readonly random: ClientRandom;
  readonly health: {
    statusOf(endpoint: string): EndpointStatus;
    /** True if the endpoint has served a request just now. */
    isServing(endpoint: string): boolean;
  };
}

/** One pass over the endpoints. */
export interface Round {
  /** The endpoint of the current attempt, then those that have not been tried. */
  readonly remaining: readonly string[];
  readonly tried: readonly string[];
  /** The failure for the caller, if the call ends with this round. */
  readonly reported: AttemptFailure | undefined;
  readonly hasPassive: boolean;
  /** The longest `Retry-After` of its responses. */
  readonly hintMs: number;
}

/** One request of a long poll, with its own retries. */
export interface Poll {
  readonly startedMs: number;
  /** How long the server is to wait. 0 or undefined: for ever; -1: not at all. */
  readonly seconds: number | undefined;
  /** The poll is shorter than the rest of the wait, to stay within a proxy's timeout. */
  readonly isShortened: boolean;
}

/**
 * What the attempts of a call have shown so far. The fields are grouped by the rule that uses
 * them; `resets` says which of them a retry starts afresh. The policy changes only copies.
 */
export interface CallHistory {
  /** A request that can change something may have been carried out. Errors report this. */
  outcomeUnknown: boolean;
  /** Requests that were sent and to which lockd did not respond. */
  lostResponses: number;

  // Failover. `isLostIn…` means that a response was lost since its group was last reset.
  round: Round | undefined;
  rounds: number;
  /** The error response of the previous round, for the caller if this round gets none. */
  earlierResponse: AttemptFailure | undefined;
  failoverStartedMs: number | undefined;
  isLostInFailover: boolean;

  // Retries after all endpoints have failed.
  retries: number;
  /** The end of a holder's wait for a restart. */
  restartEndsMs: number | undefined;

  // The wait for a leader.
  electionEndsMs: number | undefined;

  // Long polls.
  poll: Poll | undefined;
  hasPolled: boolean;
  isLostInPoll: boolean;
  pollFailures: number;
  wasCut: boolean;
  /** Learned from a proxy's 504; the client keeps it for later calls. */
  pollSecondsMax: number | undefined;

  // The wait for a lease.
  /** The end of the wait for a takeover. `acquireAgain` resets it. */
  takeoverEndsMs: number | undefined;
  /** How far the order of endpoints is rotated, so that a failing server is tried last. */
  rotation: number;
  acquireFailures: number;
  acquirePauses: number;
  isLostInAcquire: boolean;
  /** Consecutive acquires that may have been granted although no response came. */
  lostAcquires: number;
  /** The error of the last acquire, for the caller if the wait ends during the pause. */
  acquireError: Error | undefined;
  /** The wait is over; one more acquire finds out whether the lease is ours. */
  isLastAcquire: boolean;
}

// What a retry resets, by the rule that asks for it.
const failover = {
  round: undefined,
  rounds: 0,
  earlierResponse: undefined,
  failoverStartedMs: undefined,
  isLostInFailover: false,
};
const retries = { ...failover, retries: 0, restartEndsMs: undefined };
const poll = { ...retries, electionEndsMs: undefined, poll: undefined, isLostInPoll: false };
const acquire = {
  ...poll,
  pollFailures: 0,
  wasCut: false,
  takeoverEndsMs: undefined,
  isLostInAcquire: false,
};
export const resets = { failover, retries, poll, acquire };

export const emptyHistory: Readonly<CallHistory> = {
  ...acquire,
  outcomeUnknown: false,
  lostResponses: 0,
  hasPolled: false,
  pollSecondsMax: undefined,
  rotation: 0,
  acquireFailures: 0,
  acquirePauses: 0,
  lostAcquires: 0,
  acquireError: undefined,
  isLastAcquire: false,
};

/** What a rule of the policy works on. `history` is a copy, which the rule updates. */
export interface RuleInput {
  readonly call: ServerCallInfo;
  readonly history: CallHistory;
  readonly current: CurrentState;
}

/** True if the caller's timeout lasts beyond a pause that begins now. */
export function hasTimeFor({ call, current }: RuleInput, pauseMs: number): boolean {
  return current.nowMs + pauseMs < (call.deadlineMs ?? Infinity);
}
