/**
 * Decides a transaction that this process began, on one store or over islands.
 *
 * To decide a distributed transaction directly, a certificate needs permission to coordinate. A
 * client without it causes the decision indirectly, by releasing a changed key or by acking or
 * nacking a message. It then asks for the outcome, because a release also succeeds when its lease
 * ended long ago, and so proves nothing.
 */

import { ForbiddenError, failure, LockdApiError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress } from "../../api/keys.ts";
import { normalizeKey } from "../../api/names.ts";
import type { DecideRequest, Transactions, TxnResult, TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClusterMember } from "../../features/islands/client/one-cluster.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { within } from "../../ports/clock.ts";
import type { HeldLease } from "../leases/held-lease.ts";
import { decideOverIslands, decideWithRetries, isRefusal, leavesOutcomeOpen } from "./own-txn.ts";

/** A release, ack or nack that may decide the transaction. */
export type ReleaseOrAck = (call: TransportCall) => Promise<unknown>;

/** What a transaction holds on one store. */
export interface StoreParticipants {
  readonly transactions: Transactions;
  /** Undefined in a local transaction, and for an island to which nothing was sent. */
  readonly member: ClusterMember | undefined;
  readonly leases: readonly HeldLease[];
  /** Participants besides the leases: messages, and keys whose acquire has an unknown outcome. */
  readonly others: readonly KeyAddress[];
  /** The acks of its deliveries for a commit, or their nacks for a rollback. */
  readonly settlements: readonly ReleaseOrAck[];
}

export interface DecisionRequest {
  readonly txnId: string;
  readonly state: Outcome;
  readonly txnLocal: boolean;
  /** The store of the transaction's own client comes first. */
  readonly holdings: readonly StoreParticipants[];
  readonly clock: ClientClock;
  readonly call: TransportCall;
  /** Milliseconds for all attempts together. */
  readonly msMax: number;
  /** Releases every key. A decision by release or ack leaves the unchanged ones held. */
  releaseAll(rollback: boolean, waitMs: number): Promise<void>;
}

/**
 * The caller waits for those releases until this long after the decision began, but at least for
 * `least`, because an island may be frozen. A key that is not released expires.
 */
const releaseWaitMs = { total: 2_500, least: 500 };

/**
 * Returns the recorded state, which differs from the requested one after an earlier decision.
 * @throws errors with `outcomeUnknown`, ForbiddenError if nothing could be decided
 */
export async function decideTransaction(decision: DecisionRequest): Promise<TxnState> {
  const { txnId, state, txnLocal, holdings, releaseAll, ...retrying } = decision;
  const { clock } = retrying;
  const [ownStore] = holdings;
  if (txnLocal && ownStore !== undefined) {
    const { transactions } = ownStore;
    const request = { txnId, state, txnLocal, participants: participantsOf(ownStore) };
    return await decideWithRetries({ ...retrying, transactions, request });
  }
  const parts = holdings.flatMap((held) => {
    const { member } = held;
    if (member === undefined) return [];
    const transactions = new IslandDecider(held, state);
    return [{ transactions, member, participants: participantsOf(held) }];
  });
  // Nothing was sent to any island, so none knows of the transaction.
  if (parts.length === 0) return state;
  const endMs = clock.monotonicMs() + releaseWaitMs.total;
  const outcome = await decideOverIslands({ ...retrying, txnId, state, parts });
  if (parts.some(({ transactions }) => transactions.wasRefused)) {
    const waitMs = Math.max(releaseWaitMs.least, endMs - clock.monotonicMs());
    await within(clock, waitMs, Promise.allSettled([releaseAll(outcome === "rollback", waitMs)]));
  }
  return outcome;
}

export function participantsOf({ leases, others }: StoreParticipants): readonly KeyAddress[] {
  // A grant has the key as it was asked for, and servers of 0.3.0 do not fold a participant.
  const held = leases.map(({ info }) => ({ ...info, key: normalizeKey(info.key, !info.folded) }));
  return [...held, ...others].map(({ namespace, key }) => ({ namespace, key }));
}

/** Asks one island to decide: directly, or by releases and acks once it has responded with 403. */
class IslandDecider {
  readonly #holdings: StoreParticipants;
  readonly #releasesAndAcks: readonly ReleaseOrAck[];
  #forbidden: ForbiddenError | undefined;

  constructor(holdings: StoreParticipants, state: Outcome) {
    const rollback = state === "rollback" || undefined;
    // Any release can roll back, but only the release of a changed key commits.
    const releases = holdings.leases
      .filter((lease) => rollback || lease.dirty)
      .map((lease) => (call: TransportCall) => lease.sendRelease({ rollback }, call));
    this.#holdings = holdings;
    this.#releasesAndAcks = [...holdings.settlements, ...releases];
  }

  get wasRefused(): boolean {
    return this.#forbidden !== undefined;
  }

  /** @throws the island's refusal if there is nothing to release or ack */
  async decide(request: DecideRequest, call: TransportCall = {}): Promise<TxnResult> {
    const { transactions } = this.#holdings;
    const participants = participantsOf(this.#holdings);
    try {
      if (this.#forbidden === undefined) return await transactions.decide(request, call);
    } catch (error) {
      if (!(error instanceof ForbiddenError)) throw error;
      this.#forbidden = error;
    }
    if (this.#releasesAndAcks.length === 0) throw withAdvice(this.#forbidden);
    const { txnId = "", state, clusterId } = request;
    for (const step of this.#releasesAndAcks) {
      await step(call).catch((error: unknown) => {
        // The step may be refused because an earlier attempt took effect. The next call finds out.
        if (leavesOutcomeOpen(error) || !(error instanceof LockdApiError)) throw error;
      });
      try {
        // An island that already has the outcome accepts this call from any certificate.
        return await transactions.decide({ txnId, state, clusterId, participants }, call);
      } catch (error) {
        // The release or ack may have decided, so do not fail with an error that denies this.
        if (!(error instanceof ForbiddenError) && !isRefusal(error)) throw error;
      }
    }
    return { txnId, state: "pending" };
  }
}

function withAdvice(refusal: ForbiddenError): LockdApiError {
  const { code, detail, outcomeUnknown, endpoint, operation } = refusal;
  if (!code.startsWith("tc_")) return refusal;
  const advice =
    "a transaction over islands that changes no key and takes no message needs a TC client " +
    "bundle (lockd tc invite --client NAME --coordinator, or lockd auth new tcclient)";
  const details = { outcomeUnknown, endpoint, operation, cause: refusal };
  return failure("tc_forbidden", `${detail}; ${advice}`, details);
}
