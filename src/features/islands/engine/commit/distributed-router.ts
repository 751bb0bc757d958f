/**
 * Routes a request about a distributed transaction. Only the voters decide one. The request goes to
 * the leader, which asks them; if the leader is unknown or fails, this island coordinates by
 * itself.
 *
 * If this server coordinates, the methods return a decision that has yet to be applied and fanned
 * out. Otherwise the leader does the fan-out, and they return with the outcome applied here.
 */

import type { Caller } from "../../../../api/access.ts";
import { failure, LockdApiError } from "../../../../api/errors.ts";
import { operatorPermissions } from "../../../../api/operations/transactions.ts";
import {
  type DurableDecision,
  type OutcomeApplier,
  stateOrThrow,
  type TxnStatus,
} from "../../../../engine/transactions/apply/outcome-applier.ts";
import type {
  DecisionRequest,
  OutcomeRequest,
} from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import {
  conflict,
  isLocal,
  isSameParticipant,
  mergedParticipants,
  type Outcome,
  type Participant,
} from "../../../../engine/transactions/txn-record.ts";
import type { TxnScope } from "../../../../engine/transactions/txn-scope.ts";
import { noLeader, notAnIsland, notLeader } from "../consensus/errors.ts";
import type { VoteRecords } from "../consensus/vote-records.ts";
import type { DistributedRecorder } from "./distributed-recorder.ts";
import {
  type Enlister,
  forward,
  type LeaderAccess,
  leaderRouteOf,
  routeOf,
  tryLeader,
} from "./leader-calls.ts";
import type { PaxosDecider } from "./paxos-decider.ts";
import { remoteParts } from "./remote-parts.ts";

interface Dependencies
  extends Pick<TxnServices, "settings" | "keys" | "messages" | "log" | "meter"> {
  readonly scope: TxnScope;
  readonly paxos: PaxosDecider;
  readonly enlister: Pick<Enlister, "checkJoin">;
  readonly votes: VoteRecords;
  readonly recorder: DistributedRecorder;
  readonly applier: OutcomeApplier;
  readonly island: () => (LeaderAccess & { readonly hasOthers: boolean }) | undefined;
}

/** Methods that need the leader throw tc_unavailable, tc_not_leader and txn_not_found. */
export class DistributedRouter {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** For a client of this server. A client that wanted the other outcome gets txn_conflict. */
  async decide(request: DecisionRequest): Promise<DurableDecision> {
    const { log, votes, paxos } = this.#deps;
    const { txnId } = request;
    const own = request.state === "pending" ? undefined : await log.findOutcome(txnId);
    if (own === undefined) return withConflict(request, await this.#decideForClient(request));
    // A restored store that is no longer an island has no voters to ask.
    if (own === "commit" && (await votes.read()) === undefined) {
      return withConflict(request, await this.learn({ ...request, state: own }));
    }
    // A restore or an operator may have set this store's outcome. What is rolled back here must not
    // be committed from here; but if the voters have committed it, the client is told so.
    const proposal = own === "rollback" ? { ...request, state: own } : request;
    const decision = await this.#decideForClient(proposal).catch(async (error: unknown) => {
      if (!isConflict(error)) throw error;
      const state = await paxos.inquire(txnId);
      if (state === undefined || state === own) throw error;
      return { state, error: splitOutcome(txnId, state) };
    });
    return withConflict(request, decision);
  }

  /**
   * On the leader: decides and applies a request that another island has forwarded. A local
   * transaction of the same id is not affected.
   */
  async decideForwarded(request: DecisionRequest, clusterId?: string): Promise<TxnStatus> {
    const { paxos, applier } = this.#deps;
    const { txnId, state: wanted } = request;
    this.checkCluster(clusterId);
    const { term: tcTerm, leader } = leaderRouteOf(this.#requireIsland());
    if (leader !== undefined) throw notLeader(leader);
    try {
      const decision = await (wanted === "pending"
        ? paxos.enlistForwarded({ ...request, tcTerm })
        : paxos.decide({ ...request, state: wanted, tcTerm }));
      const status = await applier.applyEverywhere(decision);
      // Islands, which name their cluster, get the actual outcome instead of txn_conflict.
      const differs = clusterId !== undefined && status.state !== wanted;
      return differs ? { state: status.state } : withConflict(request, status);
    } catch (error) {
      if (!isConflict(error) || wanted === "pending") throw error;
      // The leader's own store was forced the other way, which says nothing about the votes.
      const state = await paxos.inquire(txnId);
      if (state === undefined) throw failure("tc_unavailable", `the leader: ${error.detail}`);
      return { state };
    }
  }

  /** For an island that only needs some outcome, to free its keys: any outcome is a success. */
  async resolve(request: OutcomeRequest): Promise<DurableDecision> {
    const learned = await this.#deps.votes.learnedOutcome(request.txnId);
    if (learned !== undefined) return this.learn({ ...request, state: learned });
    await this.#deps.paxos.requireReachableVoters();
    return this.#toLeader(request);
  }

  /** As `resolve`, after this island's deadline, which a lease on another island may extend. */
  async expire(request: OutcomeRequest): Promise<DurableDecision> {
    const isOpen = (await this.#deps.votes.learnedOutcome(request.txnId)) === undefined;
    if (isOpen && (await this.#extendDeadline(request))) return { state: "pending" };
    return this.resolve(request);
  }

  /** Records an outcome that the voters have decided, and applies it on this store. */
  async learn(request: OutcomeRequest): Promise<TxnStatus> {
    return this.#deps.applier.applyHere(await this.#deps.recorder.recordLearned(request));
  }

  /** Applies the outcome of a distributed transaction, if the voters have one that is new here. */
  async catchUp(txnId: string, caller?: Caller): Promise<void> {
    const { scope, log, paxos, island } = this.#deps;
    if (!(await scope.readIsDistributed(txnId))) return;
    const hasOthers = island()?.hasOthers === true;
    if (hasOthers) caller?.require(operatorPermissions());
    const own = await log.findOutcome(txnId);
    if (own !== undefined) {
      // If the voters cannot be asked, this island's record is all that is known.
      const voted = hasOthers ? await paxos.inquire(txnId).catch(() => own) : own;
      if (voted !== undefined && voted !== own) throw splitOutcome(txnId, voted);
      return;
    }
    const state = await paxos.inquire(txnId);
    if (state === undefined) return;
    stateOrThrow(await this.learn({ txnId, state, trigger: "cleanup" }));
  }

  /**
   * True if a call of commit or rollback is a fan-out, and so carries a decided outcome. Only
   * islands name both the cluster and the `target` island, and they need no term.
   * @throws tc_unavailable, tc_term_required, tc_term_stale unless it has the current leader's term
   */
  async isFanOut(
    { txnId, tcTerm = 0 }: DecisionRequest,
    clusterId: string | undefined,
    target: string,
  ): Promise<boolean> {
    const island = this.#deps.island();
    if (clusterId !== undefined) this.checkCluster(clusterId);
    if (island === undefined) return false;
    if (clusterId !== undefined && target !== "") return true;
    const leader = island.options.node.liveLeader();
    if (leader === undefined) throw noLeader();
    const { term, endpoint: leaderEndpoint } = leader;
    if (tcTerm === 0) throw failure("tc_term_required", `the leader's term is ${term}`);
    if (tcTerm !== term) {
      const detail = `the leader's term is ${term}, not ${tcTerm}`;
      throw failure("tc_term_stale", detail, { leaderEndpoint });
    }
    return clusterId !== undefined || (await this.#deps.scope.readIsDistributed(txnId));
  }

  /** @throws tc_unavailable unless this is an island, and of the cluster that the caller names */
  checkCluster(clusterId: string | undefined): void {
    const own = this.#requireIsland().config?.clusterId;
    if (clusterId === undefined || clusterId === own) return;
    throw failure("tc_unavailable", "this island does not belong to the caller's cluster");
  }

  async #decideForClient(request: DecisionRequest): Promise<DurableDecision> {
    const { votes, settings, paxos, island } = this.#deps;
    const { txnId, participants = [] } = request;
    const learned = await votes.learnedOutcome(txnId);
    if (learned !== undefined && request.state === "pending") throw conflict(txnId, learned);
    // A client that repeats a decision is to learn whether it has reached the other islands by now.
    const needsFanOut =
      participants.some((one) => !isLocal(settings, one)) ||
      island()?.options.node.liveLeader()?.isSelf === true;
    if (learned !== undefined && !needsFanOut) return this.learn({ ...request, state: learned });
    await paxos.requireReachableVoters();
    return this.#toLeader(request);
  }

  /** Forwards the request, unless this server leads or has to do without the leader. */
  async #toLeader(request: DecisionRequest): Promise<DurableDecision> {
    const { log, recorder, settings, votes } = this.#deps;
    const { txnId, participants: named = [], expiresAtMs = 0, needsLeader } = request;
    const island = this.#deps.island();
    if (island === undefined) return this.#decideHere({ ...request, tcTerm: 0 });
    const { term: tcTerm, leader, isLeaderless } = (needsLeader ? leaderRouteOf : routeOf)(island);
    if (isLeaderless) return this.#withoutLeader(island, { ...request, tcTerm });
    if (leader === undefined) return this.#decideHere({ ...request, tcTerm });
    const record = await log.findUndecidedDistributed(txnId);
    const sent = {
      ...request,
      participants: mergedParticipants(record?.participants ?? [], named),
      expiresAtMs: Math.max(record?.expiresAtMs ?? 0, expiresAtMs),
    };
    const learned = request.state === "pending" ? undefined : () => votes.learnedOutcome(txnId);
    const response = await (needsLeader
      ? forward(island, leader, sent)
      : tryLeader(island, leader, sent, learned));
    if (response === undefined) return this.#withoutLeader(island, { ...request, tcTerm });
    const { state, error } = response;
    const participants = named.filter((one) => isLocal(settings, one));
    const own = { ...request, tcTerm, participants };
    if (state === "pending") return recorder.recordPending(own);
    // Usually the leader's fan-out has reached this island while the request was on its way.
    const isApplied = record !== undefined && (await this.#hasFinished(txnId, state, participants));
    if (isApplied) return { state, error };
    const status = await this.learn({ ...own, state });
    return { state, error: status.error ?? error };
  }

  #decideHere(request: DecisionRequest): Promise<DurableDecision> {
    const { paxos } = this.#deps;
    const { state } = request;
    return state === "pending" ? paxos.enlist(request) : paxos.decide({ ...request, state });
  }

  /** Does what a newly elected leader does, once the islands that respond have enlisted with it. */
  async #withoutLeader(island: LeaderAccess, request: DecisionRequest): Promise<DurableDecision> {
    const { txnId, state, trigger, participants = [], expiresAtMs = 0 } = request;
    this.#deps.meter.log("debug", "txn.tc.leaderless", { txn_id: txnId, state });
    if (state === "pending") await this.#deps.enlister.checkJoin(island, request);
    // Only a client waits until the other islands have applied the outcome.
    if (state === "pending" || trigger !== "client") return this.#decideHere(request);
    const remote = await remoteParts(island, request);
    return this.#decideHere({
      ...request,
      participants: mergedParticipants(participants, remote.participants),
      expiresAtMs: Math.max(expiresAtMs, remote.expiresAtMs),
    });
  }

  /** True if the transaction's marker shows that these participants have applied the outcome. */
  async #hasFinished(txnId: string, state: Outcome, participants: readonly Participant[]) {
    const marker = await this.#deps.log.findMarker(txnId);
    if (marker?.shared !== true || marker.state !== state) return false;
    const applied = marker.participants.filter((one) => one.applied);
    return participants.every((one) => applied.some((other) => isSameParticipant(one, other)));
  }

  /**
   * Staged messages have no lease that anybody would renew. If this island holds nothing else of
   * the transaction, it adopts the latest deadline that the leader knows of. True if that is ahead.
   */
  async #extendDeadline({ txnId, trigger }: DecisionRequest): Promise<boolean> {
    const { keys, messages, log, paxos, recorder } = this.#deps;
    const island = this.#deps.island();
    const record = island && (await log.findUndecidedDistributed(txnId));
    if (island === undefined || record === undefined) return false;
    const hasOnlyStagedMessages = await keys.records.change((view) => {
      const isStaged = (one: Participant): boolean =>
        messages().statusOf(view, one, txnId)?.now === "staged";
      return { kind: "keep", result: record.participants.every(isStaged) };
    });
    if (!hasOnlyStagedMessages) return false;
    const { term, leader, isLeaderless } = routeOf(island);
    // The lease may be on an island that does not respond, and nobody waits for staged messages.
    if (isLeaderless) return (await paxos.inquire(txnId)) === undefined;
    const request = { ...record, state: "pending", tcTerm: term, trigger } as const;
    const { expiresAtMs = 0 } =
      leader === undefined
        ? { expiresAtMs: await paxos.deadline(request) }
        : await forward(island, leader, request).catch((error: unknown) => {
            // The transaction is decided or too old. The rollback request that follows finds out.
            if (!isConflict(error)) throw error;
            return { expiresAtMs: 0 };
          });
    if (expiresAtMs <= keys.nowMs()) return false;
    return (await recorder.recordPending({ ...request, expiresAtMs })).state === "pending";
  }

  #requireIsland(): LeaderAccess {
    const island = this.#deps.island();
    if (island === undefined) throw notAnIsland();
    return island;
  }
}

/** The voters have decided `state`, and this island has recorded the opposite. */
function splitOutcome(txnId: string, state: Outcome): LockdApiError {
  const detail =
    `transaction ${txnId} is ${state === "commit" ? "committed" : "rolled back"}, but not on ` +
    "this island, which was restored or forced the other way; see `lockd txn explain`";
  return failure("txn_fanout_failed", detail);
}

/** Adds txn_conflict if the state is not the requested one. */
function withConflict({ txnId, state }: DecisionRequest, decision: DurableDecision) {
  if (decision.state === state) return decision;
  return { ...decision, error: conflict(txnId, decision.state) };
}

function isConflict(error: unknown): error is LockdApiError {
  return error instanceof LockdApiError && error.code === "txn_conflict";
}
