/**
 * The entry to every commit and rollback. Each method takes the same three steps:
 *
 * 1. Route: is the transaction local or distributed?
 * 2. Decide: make the outcome durable, in the local record (`../decide`), or else through the
 *    port `DistributedOutcomes`.
 * 3. Apply: carry the outcome out on the participants (`../apply`).
 *
 * The first step reads the record in the same atomic change in which a local transaction is
 * decided, so a transaction cannot become distributed in between.
 */

import type { Decision, View, Write } from "../../records/decision.ts";
import type { DurableDecision, OutcomeApplier, TxnStatus } from "../apply/outcome-applier.ts";
import { dueOutcome } from "../decide/decide-txn.ts";
import type {
  DecisionRecorder,
  DecisionRequest,
  OutcomeRequest,
} from "../decide/decision-recorder.ts";
import type { LocalDecider } from "../decide/local-decider.ts";
import type { TxnServices } from "../dependencies.ts";
import type { DistributedOutcomes } from "../distributed-commit.ts";
import { participantsText, type Trigger } from "../txn-meter.ts";
import {
  conflict,
  isDecided,
  notLocal,
  type StoredTxn,
  type TxnRecord,
  type TxnState,
} from "../txn-record.ts";
import { type Authorizer, requireRights, rightsFor } from "../txn-rights.ts";
import type { TxnScope } from "../txn-scope.ts";

/** A request of the transaction API, which names its transaction by nothing but the id. */
export interface ApiRequest extends DecisionRequest {
  /** The opposite of `txn_local`, if the request sets that. */
  readonly declaresDistributed: boolean | undefined;
  readonly authorize: Authorizer | undefined;
}

/** The route of a distributed transaction, with the state to request from the leader. */
interface ToLeader {
  readonly wanted: TxnState;
}

type Apply = (decision: DurableDecision) => Promise<TxnStatus>;

interface Dependencies extends Pick<TxnServices, "keys" | "log" | "meter"> {
  readonly scope: TxnScope;
  readonly distributed: DistributedOutcomes;
  readonly local: LocalDecider;
  readonly recorder: DecisionRecorder;
  readonly applier: OutcomeApplier;
}

/** All methods throw txn_conflict and the tc_* errors; errors from applying are in the status. */
export class TxnRouter {
  readonly #deps: Dependencies;
  readonly #everywhere: Apply = (decision) => this.#deps.applier.applyEverywhere(decision);
  readonly #here: Apply = (decision) => this.#deps.applier.applyHere(decision);

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Commits, rolls back or joins a transaction for a client. */
  decide(request: ApiRequest): Promise<TxnStatus> {
    const operation = request.state === "pending" ? "prepare" : "decide";
    return this.#timed(operation, request, async () =>
      this.#everywhere(await this.#decideById(request)),
    );
  }

  /** As `decide`, for an external coordinator, which notifies the other stores itself. */
  decideHere(request: ApiRequest & OutcomeRequest): Promise<TxnStatus> {
    return this.#timed(request.state, request, async () =>
      this.#here(await this.#decideById(request)),
    );
  }

  /** Decides the transaction of a lease that its holder releases, acks or nacks. */
  decideForLease(request: OutcomeRequest, isLeaseDistributed?: boolean): Promise<TxnStatus> {
    return this.#timed("decide", request, async () => {
      const routed = await this.#routeByLease(request, isLeaseDistributed);
      return this.#everywhere("wanted" in routed ? await this.#askLeader(request, routed) : routed);
    });
  }

  /**
   * Frees what an expired lease holds: requests a rollback, and applies whichever outcome results.
   * A distributed transaction may have been committed on another island a moment ago.
   */
  resolveExpiredLease(request: OutcomeRequest, isLeaseDistributed?: boolean): Promise<TxnStatus> {
    return this.#timed("decide", request, async () => {
      const routed = await this.#routeByLease(request, isLeaseDistributed);
      return "wanted" in routed
        ? this.#deps.distributed.resolve(request)
        : this.#everywhere(routed);
    });
  }

  /** As `resolveExpiredLease`, for a dequeue, which must not wait for a fan-out to other stores. */
  resolveExpiredDelivery({ txnId, tcTerm, shared }: TxnRecord): Promise<TxnStatus> {
    const request = { txnId, tcTerm, state: "rollback", trigger: "cleanup" } as const;
    return this.#timed(shared === true ? "decide" : "rollback", request, async () => {
      const routed = await this.#routeByLease(request, undefined);
      return "wanted" in routed ? this.#deps.distributed.resolve(request) : this.#here(routed);
    });
  }

  /** Applies a decided record, or rolls back one that is past its deadline; leaves others alone. */
  finish(record: TxnRecord, trigger: Trigger): Promise<TxnStatus> {
    const request = finishRequest(record, trigger);
    return this.#timed("decide", request, () => this.#finish(request, this.#everywhere));
  }

  /** As `finish`, without waiting for the participants on other islands. */
  finishHere(record: TxnRecord, trigger: Trigger): Promise<TxnStatus> {
    const request = finishRequest(record, trigger);
    return this.#timed(request.state, request, () => this.#finish(request, this.#here));
  }

  /** The writes that commit, apply and finish a local transaction, if one batch can do all that. */
  commitWrites(view: View, txnId: string): readonly Write[] | undefined {
    const { log, scope, local } = this.#deps;
    const stored = log.readIn(view, txnId);
    if (scope.isDistributed(view, txnId, stored)) return undefined;
    return local.commitWrites(view, txnId, stored);
  }

  async #decideById(request: ApiRequest): Promise<DurableDecision> {
    const { scope } = this.#deps;
    const { txnId, declaresDistributed, authorize } = request;
    const routed = await this.#route(request, (view, stored) => {
      const isDistributed = scope.isDistributed(view, txnId, stored, declaresDistributed);
      authorize?.({ view, txnId, stored, isDistributed });
      return isDistributed;
    });
    return "wanted" in routed ? this.#askLeader(request, routed) : routed;
  }

  /** `isLeaseDistributed` counts only while the store has neither a record nor a marker. */
  #routeByLease(request: DecisionRequest, isLeaseDistributed: boolean | undefined) {
    return this.#route(request, (view, stored) => {
      const isStored = (stored.record ?? stored.marker) !== undefined;
      const declared = isStored ? undefined : isLeaseDistributed;
      return this.#deps.scope.isDistributed(view, request.txnId, stored, declared);
    });
  }

  /** Decides a local transaction. For a distributed one it writes nothing. */
  #route(
    request: DecisionRequest,
    isDistributed: (view: View, stored: StoredTxn) => boolean,
  ): Promise<DurableDecision | ToLeader> {
    const { log, recorder, local } = this.#deps;
    const { txnId, state, caller } = request;
    return recorder.change((attempt): Decision<DurableDecision | ToLeader> => {
      const stored = log.readIn(attempt.view, txnId);
      const staysHere = !isDistributed(attempt.view, stored);
      if (caller !== undefined && stored.record?.state === "pending") {
        requireRights(caller, txnId, rightsFor(stored.record.participants));
      }
      if (staysHere) return local.decide(attempt, stored, request);
      if (request.decider !== undefined) throw notLocal(txnId);
      const hasLost = local.lostDelivery(attempt.view, stored, state) !== undefined;
      return { kind: "keep", result: { wanted: hasLost ? "rollback" : state } };
    });
  }

  async #askLeader(request: DecisionRequest, { wanted }: ToLeader): Promise<DurableDecision> {
    const decision = await this.#deps.distributed.decide({ ...request, state: wanted });
    const isOverruled = wanted !== request.state && decision.state !== request.state;
    return isOverruled ? { ...decision, error: conflict(request.txnId, decision.state) } : decision;
  }

  /** Reads the record again, because it may have been renewed or finished since it was found. */
  async #finish(request: OutcomeRequest, apply: Apply): Promise<TxnStatus> {
    const { log, keys, recorder, distributed } = this.#deps;
    const routed = await recorder.change((attempt): Decision<DurableDecision | ToLeader> => {
      const stored = log.readIn(attempt.view, request.txnId);
      const { record, marker } = stored;
      // A renewal and a commit may have got ahead of the rollback at the deadline.
      if (record === undefined)
        return { kind: "keep", result: { state: (marker ?? request).state } };
      const state = dueOutcome(record, keys.nowMs());
      if (state === undefined) return { kind: "keep", result: { state: "pending" } };
      const { tcTerm, shared } = record;
      if (shared === true && !isDecided(record)) return { kind: "keep", result: { wanted: state } };
      return recorder.record(attempt, stored, { ...request, state, tcTerm, shared });
    });
    if (!("wanted" in routed)) return apply(routed);
    return distributed.expire({ ...request, state: "rollback" }, apply);
  }

  #timed(
    operation: "prepare" | "decide" | "commit" | "rollback",
    { txnId, state, participants = [] }: DecisionRequest,
    work: () => Promise<TxnStatus>,
  ): Promise<TxnStatus> {
    const fields = { txn_id: txnId, state, participants: participantsText(participants) };
    const label = (status?: TxnStatus): string => status?.state ?? "unknown";
    return this.#deps.meter.time(operation, fields, label, work);
  }
}

function finishRequest({ txnId, tcTerm, state }: TxnRecord, trigger: Trigger): OutcomeRequest {
  return { txnId, tcTerm, state: state === "pending" ? "rollback" : state, trigger };
}
