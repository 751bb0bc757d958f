/**
 * Ids and decisions for transactions that this process coordinates. A recorded decision never
 * changes, so it is safe to repeat: after a lost response, while the server is unavailable, and
 * while the decision is recorded but not yet applied everywhere.
 */

import assert from "node:assert";
import {
  LockdApiError,
  LockdError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress } from "../../api/lockd.ts";
import { normalizeKey } from "../../api/names.ts";
import type {
  DecideRequest,
  ExpectedParticipant,
  Transactions,
  TxnState,
} from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { encodeXid } from "../../platform/xid.ts";
import { unasked } from "../../ports/clock.ts";
import { isTransient } from "../calls/call-options.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import { asUnknown, mayHaveTakenEffect, statedOutcome } from "../calls/outcome.ts";
import type { HeldLease } from "../leases/held-lease.ts";
import { updatePauseMs } from "../retry/backoff.ts";
import type { RecentFailures } from "../retry/recent-failures.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../retry/retry.ts";

/** An island, as a distributed decision names it. */
export interface Island {
  readonly clusterId: string;
  readonly backendHash: string;
}

/** A release, ack or nack that may decide the transaction. */
export type ReleaseOrAck = (call: TransportCall) => Promise<unknown>;

/** What a transaction holds on one store. */
export interface StoreParticipants {
  readonly transactions: Transactions;
  readonly failures?: RecentFailures | undefined;
  /** Undefined in a local transaction, and for an island to which nothing was sent. */
  readonly member: Island | undefined;
  /** Only others have joined by the id. On an island, their calls have chosen its kind. */
  readonly hasOthers?: boolean;
  readonly leases: readonly HeldLease[];
  /** Participants besides the leases: messages, and keys whose acquire has an unknown outcome. */
  readonly others: readonly KeyAddress[];
  /** What a local commit must find in the store. */
  readonly expected?: readonly ExpectedParticipant[];
  /** The acks of its deliveries for a commit, or their nacks for a rollback. */
  readonly settlements: readonly ReleaseOrAck[];
}

export interface DecisionRequest {
  readonly txnId: string;
  readonly state: Outcome;
  /** The store of the transaction's own client comes first. */
  readonly holdings: readonly StoreParticipants[];
  readonly clock: ClientClock;
  readonly call: TransportCall;
  /** Milliseconds for all attempts together. */
  readonly msMax: number;
  /** Releases every key. A decision by release or ack leaves the unchanged ones held. */
  releaseAll(rollback: boolean, waitMs: number): Promise<void>;
}

/** Decides a transaction on one store, as {@link decideWithRetries} does. */
export function decideLocal(decision: DecisionRequest): Promise<TxnState> {
  const { txnId, state, holdings, clock, call, msMax } = decision;
  const [store] = holdings;
  assert(store !== undefined, "a transaction has a store of its own");
  const expected = state === "commit" ? store.expected : undefined;
  const txnLocal = store.hasOthers === true && store.leases.length === 0 ? undefined : true;
  const request = { txnId, state, txnLocal, participants: participantsOf(store), expected };
  const { transactions, failures } = store;
  const options = { transactions, failures, clock, request, call, msMax };
  return decideWithRetries({ ...options, isOnlyRequest: true });
}

export function participantsOf({ leases, others }: StoreParticipants): readonly KeyAddress[] {
  return [...leases.map(expectedOf), ...others].map(({ namespace, key }) => ({ namespace, key }));
}

export function expectedOf({ info, confirmedChanges }: HeldLease): ExpectedParticipant {
  // A grant has the key as it was asked for, which need not be how the store has it.
  const key = normalizeKey(info.key, !info.folded);
  const leaseId = confirmedChanges === 0 ? info.leaseId : undefined;
  return { namespace: info.namespace, key, changes: confirmedChanges, leaseId };
}

export interface DecideOptions {
  readonly transactions: Pick<Transactions, "decide">;
  /** Those of the program's client, if the program waits for the decision. */
  readonly failures?: RecentFailures | undefined;
  readonly clock: ClientClock;
  readonly request: DecideRequest & { readonly txnId: string; readonly state: string };
  readonly call: TransportCall;
  /** Timeout of all attempts together. */
  readonly msMax: number;
  /** Nothing else can decide the transaction, so a request that was never sent leaves no doubt. */
  readonly isOnlyRequest?: boolean;
}

/**
 * Decides and returns the recorded state. Ignores aborts: the caller must learn the outcome.
 * @throws errors with `outcomeUnknown` if no server responded in time, or if one refused after an
 *   earlier attempt that may have decided
 */
export async function decideWithRetries(decision: DecideOptions): Promise<TxnState> {
  const { transactions, clock, request } = decision;
  const call = { ...decision.call, ...withoutRestartWait, signal: undefined };
  const isRollback = request.state === "rollback";
  const failure = isRollback ? decision.failures?.preceding(-Infinity) : undefined;
  const startedMs = clock.monotonicMs();
  const endMs = startedMs + decision.msMax;
  let isInDoubt = false;
  const attempt = async (): Promise<TxnState> => {
    const timeoutMs = Math.max(1, endMs - clock.monotonicMs());
    try {
      const { state } = await transactions.decide(request, { ...call, timeoutMs });
      // With a decider, "pending" is an answer: the transaction is prepared.
      return request.decider === undefined ? requireOutcome(state) : state;
    } catch (error) {
      const stated = statedOutcome(error);
      if (stated === undefined) throw error;
      return stated;
    }
  };
  const policy: RetryPolicy = (error, failures) => {
    if (!(error instanceof StillPending || leavesOutcomeOpen(error))) {
      return giveUp(isInDoubt ? asUnknown(error) : error);
    }
    isInDoubt ||= mayHaveTakenEffect(error);
    const pauseMs = updatePauseMs(failures);
    const isInTime = clock.monotonicMs() + pauseMs < endMs;
    if (isInTime && pauseMs < (failure?.leftMs() ?? Infinity)) return retryAfter(pauseMs);
    decision.failures?.noteFailure({ sinceMs: startedMs });
    const isCertain = decision.isOnlyRequest === true && failures === 1 && isUnsentTimeout(error);
    return giveUp(isCertain ? error : outcomeUnknownError(request, error));
  };
  return await retry(attempt, { clock: unasked(clock), policy, onEnd: () => failure?.handOn() });
}

/** The server has responded to a decision without an outcome. */
export class StillPending extends Error {
  override readonly name = "StillPending";
}

export function requireOutcome(state: TxnState): Outcome {
  if (state === "pending") throw new StillPending("the transaction is still pending");
  return state;
}

/** True if the request surely did not reach the voters. */
export function isRefusal(error: unknown): boolean {
  if (!(error instanceof LockdError) || error.outcomeUnknown) return false;
  return error instanceof LockdApiError && [400, 401, 403].includes(error.status);
}

/** True if the time of a call ran out before it could take effect, as behind a burst. */
export function isUnsentTimeout(error: unknown): boolean {
  return error instanceof LockdTimeoutError && !error.outcomeUnknown;
}

/** True for failures after which a decision is requested again. */
export function leavesOutcomeOpen(error: unknown): boolean {
  return isTransient(error) || (error instanceof LockdApiError && openCodes.has(error.code));
}

/** Codes that leave the outcome open, although their status is not 5xx. */
const openCodes: ReadonlySet<string> = new Set(["txn_pending", "tc_not_leader", "cas_mismatch"]);

export function outcomeUnknownError(
  { txnId, state }: Pick<DecideOptions["request"], "txnId" | "state">,
  cause: unknown,
): LockdTransportError {
  const message =
    `it is not known whether the ${state} of transaction ${txnId} was recorded; ` +
    "ask with txn.replay(id) or lockd txn replay";
  return new LockdTransportError("transport", message, {
    operation: state,
    outcomeUnknown: true,
    cause,
  });
}

/** A new transaction id: an xid of this second whose other 8 bytes are random. */
export function mintTxnId(nowMs: number): string {
  const { randomFillSync } = process.getBuiltinModule("node:crypto");
  const bytes = randomFillSync(Buffer.alloc(12));
  bytes.writeUInt32BE(Math.floor(nowMs / 1_000) >>> 0, 0);
  return encodeXid(bytes);
}
