/**
 * Decides a transaction that this process began, on one store or over islands.
 *
 * A decision over islands takes a certificate that they trust for coordinating. A client with any
 * other certificate decides as a holder does, by a release or an ack, and then asks for the
 * outcome: a release also succeeds when its lease ended long ago, so its response proves nothing.
 */

import { ForbiddenError, failure, LockdApiError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress } from "../../api/keys.ts";
import type { DecideRequest, Transactions, TxnResult, TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import type { HeldLease } from "../held-lease.ts";
import type { ClusterMember } from "./one-cluster.ts";
import { decideOverIslands, decideWithRetries, isRefusal, leavesOutcomeOpen } from "./own-txn.ts";

/** A release, ack or nack that may decide the transaction. */
export type HolderStep = (call: TransportCall) => Promise<unknown>;

/** What a transaction holds on one store. */
export interface Holdings {
  readonly transactions: Transactions;
  /** Undefined in a local transaction, and for an island to which nothing was sent. */
  readonly member: ClusterMember | undefined;
  readonly leases: readonly HeldLease[];
  /** Participants besides the leases: messages, and keys whose acquire has an unknown outcome. */
  readonly others: readonly KeyAddress[];
  /** The acks of its deliveries for a commit, or their nacks for a rollback. */
  readonly settlements: readonly HolderStep[];
}

export interface DecisionRequest {
  readonly txnId: string;
  readonly state: Outcome;
  readonly txnLocal: boolean;
  /** The store of the transaction's own client comes first. */
  readonly holdings: readonly Holdings[];
  readonly clock: ClientClock;
  readonly call: TransportCall;
  /** Milliseconds for all attempts together. */
  readonly msMax: number;
}

export interface DecisionResult {
  /** The recorded state, which differs from the requested one after an earlier decision. */
  readonly state: TxnState;
  /** An island refused our certificate. The caller must then release its unchanged keys itself. */
  readonly wasRefused: boolean;
}

/** @throws errors with `outcomeUnknown`, ForbiddenError if nothing could be decided */
export async function decideTransaction(decision: DecisionRequest): Promise<DecisionResult> {
  const { txnId, state, txnLocal, holdings, ...limits } = decision;
  const [home] = holdings;
  if (txnLocal && home !== undefined) {
    const { transactions } = home;
    const request = { txnId, state, txnLocal, participants: participantsOf(home) };
    return {
      state: await decideWithRetries({ ...limits, transactions, request }),
      wasRefused: false,
    };
  }
  const parts = holdings.flatMap((held) => {
    const { member } = held;
    if (member === undefined) return [];
    const transactions = new IslandDecider(held, state);
    return [{ transactions, member, participants: participantsOf(held) }];
  });
  // Nothing was sent to any island, so none knows of the transaction.
  if (parts.length === 0) return { state, wasRefused: false };
  const outcome = await decideOverIslands({ ...limits, txnId, state, parts });
  return { state: outcome, wasRefused: parts.some(({ transactions }) => transactions.wasRefused) };
}

export function participantsOf({ leases, others }: Holdings): readonly KeyAddress[] {
  const all = [...leases.map((lease) => lease.address()), ...others];
  return all.map(({ namespace, key }) => ({ namespace, key }));
}

/** Asks one island for the decision: directly, or as a holder once the island has refused that. */
class IslandDecider {
  readonly #holdings: Holdings;
  readonly #steps: readonly HolderStep[];
  #refusal: ForbiddenError | undefined;

  constructor(holdings: Holdings, state: Outcome) {
    const rollback = state === "rollback" || undefined;
    // Any release can roll back, but only the release of a changed key commits.
    const releases = holdings.leases
      .filter((lease) => rollback || lease.dirty)
      .map((lease) => (call: TransportCall) => lease.sendRelease({ rollback }, call));
    this.#holdings = holdings;
    this.#steps = [...holdings.settlements, ...releases];
  }

  get wasRefused(): boolean {
    return this.#refusal !== undefined;
  }

  /** @throws the island's refusal if there is no step to take */
  async decide(request: DecideRequest, call: TransportCall = {}): Promise<TxnResult> {
    const { transactions } = this.#holdings;
    const participants = participantsOf(this.#holdings);
    try {
      if (this.#refusal === undefined) return await transactions.decide(request, call);
    } catch (error) {
      if (!(error instanceof ForbiddenError)) throw error;
      this.#refusal = error;
    }
    if (this.#steps.length === 0) throw withAdvice(this.#refusal);
    const { txnId = "", state, clusterId } = request;
    for (const step of this.#steps) {
      await step(call).catch((error: unknown) => {
        // The step may be refused because an earlier attempt took effect. The next call finds out.
        if (leavesOutcomeOpen(error) || !(error instanceof LockdApiError)) throw error;
      });
      try {
        // An island that already has the outcome accepts this call from any certificate.
        return await transactions.decide({ txnId, state, clusterId, participants }, call);
      } catch (error) {
        // After a step, a refusal no longer means that nothing was decided.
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
    "a transaction over islands that changes no key and takes no message needs a TC client bundle";
  const details = { outcomeUnknown, endpoint, operation, cause: refusal };
  return failure("tc_forbidden", `${detail}; ${advice}`, details);
}
