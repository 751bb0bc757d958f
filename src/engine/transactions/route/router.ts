/**
 * The entry to every commit and rollback. Each method takes the same three steps:
 *
 * 1. Route: is the transaction local or distributed? `distributed-router.ts` then finds the leader.
 * 2. Decide: make the outcome durable, in the local record or by Paxos (`../decide`).
 * 3. Apply: carry the outcome out on the participants (`../apply`).
 *
 * The first step reads the record in the same atomic change in which a local transaction is
 * decided, so a transaction cannot become distributed in between.
 */
import { failure } from "../../../api/errors.ts";
import type { DistributedRouter } from "../../../features/islands/engine/commit/distributed-router.ts";
import { type Monotonic, pause, within } from "../../../ports/clock.ts";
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
import { participantsText, sweepModeOf, type Trigger } from "../txn-meter.ts";
import {
  conflict,
  isDecided,
  isLocal,
  notLocal,
  type Participant,
  type StoredTxn,
  type TxnRecord,
  type TxnState,
} from "../txn-record.ts";
import { requireRights, rightsFor } from "../txn-rights.ts";
import type { TxnScope } from "../txn-scope.ts";

/**
 * Milliseconds for which a call that needs a key waits for the outcome of the key's transaction.
 */
const resolutionWaitMs = 2_000;

/** Milliseconds after a failed resolution before the leader is asked again. */
const resolutionRetryMs = 1_000;

/** A request of the transaction API, which names its transaction by nothing but the id. */
export interface ApiRequest extends DecisionRequest {
  /** The opposite of `txn_local`, if the request sets that. */
  readonly declaresDistributed: boolean | undefined;
  /**
   * Throws unless the caller may decide the transaction as it is stored at the time of the write.
   */
  readonly authorize: Authorizer | undefined;
}

export type Authorizer = (txn: {
  readonly participants: readonly Participant[];
  readonly isDistributed: boolean;
  /** True if the voters' outcome is recorded here already, so that the request decides nothing. */
  isFinal(): boolean;
}) => void;

/** The route of a distributed transaction, with the state to request from the leader. */
interface ToLeader {
  readonly wanted: TxnState;
}

type Apply = (decision: DurableDecision) => Promise<TxnStatus>;

interface Resolution {
  readonly startedAt: Monotonic;
  readonly decision: Promise<DurableDecision>;
  readonly status: Promise<TxnStatus>;
}

interface Dependencies
  extends Pick<TxnServices, "clock" | "settings" | "keys" | "log" | "votes" | "meter"> {
  readonly scope: TxnScope;
  readonly distributed: DistributedRouter;
  readonly local: LocalDecider;
  readonly recorder: DecisionRecorder;
  readonly applier: OutcomeApplier;
  readonly island: () => { readonly ended: AbortSignal } | undefined;
}

/** All methods throw txn_conflict and the tc_* errors; errors from applying are in the status. */
export class TxnRouter {
  readonly #deps: Dependencies;
  readonly #resolutions = new Map<string, Resolution>();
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
      return "wanted" in routed ? this.resolveInDoubt(request) : this.#everywhere(routed);
    });
  }

  /** As `resolveExpiredLease`, for a dequeue, which must not wait for a fan-out to other stores. */
  resolveExpiredDelivery({ txnId, tcTerm, shared }: TxnRecord): Promise<TxnStatus> {
    const request = { txnId, tcTerm, state: "rollback", trigger: "cleanup" } as const;
    return this.#timed(shared === true ? "decide" : "rollback", request, async () => {
      const routed = await this.#routeByLease(request, undefined);
      return "wanted" in routed ? this.resolveInDoubt(request) : this.#here(routed);
    });
  }

  /** Gets the outcome of a distributed transaction from the leader, and applies it. */
  resolveInDoubt(request: OutcomeRequest): Promise<TxnStatus> {
    const decide = () => this.#deps.distributed.resolve(request);
    return this.#resolveOnce(request, decide, this.#everywhere);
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
    const { scope, votes } = this.#deps;
    const { txnId, declaresDistributed, authorize } = request;
    const routed = await this.#route(request, (view, stored) => {
      const isDistributed = scope.isDistributed(view, txnId, stored, declaresDistributed);
      const { participants = [], state } = stored.record ?? stored.marker ?? {};
      const isFinal = (): boolean => {
        const acceptorState = votes.acceptorState(view);
        const learned = acceptorState && votes.vote(view, acceptorState, txnId).told;
        return learned !== undefined && learned === state;
      };
      authorize?.({ participants, isDistributed, isFinal });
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
      const { record } = stored;
      if (record === undefined) return { kind: "keep", result: { state: request.state } };
      const state = dueOutcome(record, keys.nowMs());
      if (state === undefined) return { kind: "keep", result: { state: "pending" } };
      const { tcTerm, shared } = record;
      if (shared === true && !isDecided(record)) return { kind: "keep", result: { wanted: state } };
      return recorder.record(attempt, stored, { ...request, state, tcTerm, shared });
    });
    if (!("wanted" in routed)) return apply(routed);
    const rollback = { ...request, state: "rollback" } as const;
    return this.#resolveOnce(rollback, () => distributed.expire(rollback), apply);
  }

  /**
   * Runs one resolution at a time for each transaction, however many calls need its keys. Recovery
   * waits for its end. A call waits only briefly, and not for other islands; the resolution goes on
   * without it.
   */
  async #resolveOnce(
    { txnId, trigger }: DecisionRequest,
    decide: () => Promise<DurableDecision>,
    apply: Apply,
  ): Promise<TxnStatus> {
    const { clock, settings } = this.#deps;
    const resolution =
      this.#resolutions.get(txnId) ?? this.#startResolution(txnId, decide(), apply);
    if (sweepModeOf(trigger) !== undefined) return resolution.status;
    let result: TxnStatus | undefined;
    const resolved = resolution.decision.then(async ({ state, unapplied }) => {
      const isDoneHere =
        unapplied?.kind === "record" &&
        unapplied.record.participants.every((one) => one.applied || !isLocal(settings, one));
      result = isDoneHere ? { state } : await resolution.status;
    });
    const waitMs = Math.max(0, resolution.startedAt + resolutionWaitMs - clock.monotonicMs());
    await within(clock, waitMs, resolved);
    if (result !== undefined) return result;
    throw failure("tc_unavailable", `the outcome of transaction ${txnId} is not known yet`);
  }

  #startResolution(txnId: string, decision: Promise<DurableDecision>, apply: Apply): Resolution {
    const { clock, island } = this.#deps;
    const resolution = { startedAt: clock.monotonicMs(), decision, status: decision.then(apply) };
    this.#resolutions.set(txnId, resolution);
    const ended = island()?.ended;
    void resolution.status
      .catch(() => ended && pause(clock, resolutionRetryMs, ended))
      .then(() => this.#resolutions.delete(txnId));
    return resolution;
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
