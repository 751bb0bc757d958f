/**
 * The calls on transactions as an island serves them. The core's calls remain; this adds the
 * requests that islands send to each other, and what the votes say about a transaction.
 */
import type { Caller } from "../../../../api/access.ts";
import { LockdApiError } from "../../../../api/errors.ts";
import type { LockdCall } from "../../../../api/lockd.ts";
import {
  coordinatorPermissions,
  operatorPermissions,
} from "../../../../api/operations/transactions.ts";
import type * as api from "../../../../api/transactions.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import { stateOrThrow } from "../../../../engine/transactions/apply/outcome-applier.ts";
import type { TxnDependencies } from "../../../../engine/transactions/assemble.ts";
import {
  checkApply,
  checkDecide,
  withStoredKeys,
} from "../../../../engine/transactions/checked-txn.ts";
import {
  authorizerOf,
  EngineTransactions,
} from "../../../../engine/transactions/engine-transactions.ts";
import { notLocal, type Outcome } from "../../../../engine/transactions/txn-record.ts";
import type { Authorizer } from "../../../../engine/transactions/txn-rights.ts";
import { checkTxnId } from "../../../../engine/txn-ids.ts";
import { IslandCommit, type IslandCommitOptions } from "./island-commit.ts";

export class IslandTransactions extends EngineTransactions<IslandCommit> {
  readonly commit: IslandCommit;

  constructor(deps: TxnDependencies, options: IslandCommitOptions) {
    super(deps, (below) => new IslandCommit(below, options));
    this.commit = this.layers.distributed;
  }

  override async decide(request: api.DecideRequest, call?: LockdCall): Promise<api.TxnResult> {
    const { distributed, votes, settings } = this.commit.parts;
    const inCluster = call?.caller && this.#authorizer(request, call.caller);
    const authorize = authorizerOf(request, call, inCluster);
    const checked = await withStoredKeys(this.layers, checkDecide(request, settings.backendHash));
    const { txnId, decider } = checked;
    const { forwarded, clusterId, onBehalfOf } = request;
    if (forwarded !== undefined) {
      if (decider !== undefined) throw notLocal(txnId);
      const caller = onBehalfOf && call?.caller?.actingFor?.(onBehalfOf);
      const status = await distributed.decideForwarded({ ...checked, caller }, clusterId);
      const { expiresAtMs } = status;
      const state = stateOrThrow(status);
      if (expiresAtMs === undefined) return { txnId, state };
      return { txnId, state, expiresAtUnix: toSeconds(expiresAtMs) };
    }
    if (clusterId !== undefined) distributed.checkCluster(clusterId);
    try {
      const routed = { ...checked, authorize, needsLeader: clusterId === undefined };
      return await this.decideChecked(routed, call);
    } catch (error) {
      // A release or an ack takes fewer rights than this call, and its sender must be able to find
      // out the outcome.
      const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
      const isInquiry = isForbidden && clusterId !== undefined;
      const state = isInquiry ? await votes.learnedOutcome(txnId) : undefined;
      if (state === undefined) throw error;
      return { txnId, state };
    }
  }

  /** Also the call by which the leader tells this island the voters' outcome. */
  override async apply(
    outcome: Outcome,
    request: api.ApplyRequest,
    call?: LockdCall,
  ): Promise<api.TxnResult> {
    const { distributed } = this.commit.parts;
    const checked = await withStoredKeys(this.layers, checkApply(outcome, request));
    const target = request.targetBackendHash?.trim() ?? "";
    const isFanOut = await distributed.isFanOut(checked, request.clusterId, target);
    this.checkTarget(request);
    if (!isFanOut || checked.participants.length === 0) {
      return await this.applyChecked({ ...checked, authorize: authorizerOf(request, call) }, call);
    }
    // Other islands learn the outcome from this one's votes, so the caller needs rights in all
    // namespaces, and not only in those that take part here.
    call?.caller?.require(operatorPermissions());
    return { txnId: checked.txnId, state: stateOrThrow(await distributed.learn(checked)) };
  }

  override async list(request: api.TxnListRequest, call?: LockdCall): Promise<api.TxnListResult> {
    const { views } = this.commit;
    const page = await this.views.list(request, call?.caller, views.summaries.bind(views));
    return { ...page, transactions: await views.withReasons(page.transactions) };
  }

  override async explain(
    request: api.ExplainRequest,
    call?: LockdCall,
  ): Promise<api.TxnExplanation> {
    const txnId = checkTxnId(request.txnId);
    const own = await this.views.explain(txnId);
    if (request.clusterId === undefined && own !== undefined && own.shared !== true) return own;
    return await this.commit.views.explain({ ...request, txnId }, own, call?.caller);
  }

  /** A decision that may reach other islands takes the rights of a coordinator. */
  #authorizer({ participants = [] }: api.DecideRequest, caller: Caller): Authorizer {
    const { votes } = this.commit.parts;
    const hasOthers = this.commit.island?.hasOthers === true;
    const namesIslands = participants.some(({ backendHash = "" }) => backendHash !== "");
    return ({ view, txnId, stored, isDistributed }) => {
      if (!isDistributed || !hasOthers) return;
      // A holder that has decided by a release or an ack may ask what the outcome is. If the
      // voters' outcome is recorded here already, its request decides nothing.
      const acceptorState = namesIslands ? undefined : votes.acceptorState(view);
      const learned = acceptorState && votes.vote(view, acceptorState, txnId).told;
      if (learned !== undefined && learned === (stored.record ?? stored.marker)?.state) return;
      caller.require(coordinatorPermissions());
    };
  }
}
