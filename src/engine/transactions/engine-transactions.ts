/**
 * The transactions of one engine: the calls of the API, and the hooks for keys and queues. This
 * file validates requests and connects the layers; `route/router.ts` is where a commit begins.
 */

import { allNamespaces, anyNamespace, type Caller } from "../../api/access.ts";
import { preparedError } from "../../api/deciders.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { decidePermissions, operatorPermissions } from "../../api/operations/transactions.ts";
import type * as api from "../../api/transactions.ts";
import type { Meter } from "../../ports/metrics.ts";
import type { LogFields } from "../../ports/telemetry.ts";
import {
  type KeyRecord,
  keyOfRecordName,
  type Lease,
  namespaceOfRecord,
  recordName,
} from "../keys/key-record.ts";
import type { LeaseClaim } from "../keys/leases/lease-rules.ts";
import { type ChangeExtras, keep, write } from "../keys/transition.ts";
import type { JoinOptions } from "../queues/message-transactions.ts";
import { BatchTooLarge, type View, type Write } from "../records/decision.ts";
import { ceilToSecond, floorToSecond, toSeconds } from "../time/seconds.ts";
import { checkTxnId } from "../txn-ids.ts";
import { stateOrThrow } from "./apply/outcome-applier.ts";
import { assembleLayers, type TxnDependencies, type TxnLayers } from "./assemble.ts";
import { checkApply, checkDecide, tooManyKeys, withStoredKeys } from "./checked-txn.ts";
import type { DistributedCommit } from "./distributed-commit.ts";
import { TxnViews } from "./explain/txn-views.ts";
import type { Joining } from "./joining.ts";
import type { Recovery } from "./recovery.ts";
import {
  conflict,
  type DecidedRecord,
  isDecided,
  isPrepared,
  localParticipant,
  notLocal,
  type Outcome,
  type ParticipantAddress,
} from "./txn-record.ts";
import { type Authorizer, requireRights } from "./txn-rights.ts";
import type { LeasedTxns } from "./txn-scope.ts";

/** The lease or delivery through which its holder decides a transaction. */
type DecidingLease = Omit<JoinOptions, "sends">;

/** Errors that leave the outcome in doubt: the lease and its staged changes must be kept. */
const inDoubtCodes = /^(txn_(conflict|prepared|not_found|coordinator_unavailable)|tc_.*)$/;

export class EngineTransactions<Distributed extends DistributedCommit = DistributedCommit>
  implements api.Transactions
{
  readonly recovery: Recovery;
  readonly joining: Joining;
  readonly distributed: Distributed;
  readonly #deps: TxnDependencies<Distributed>;
  readonly #layers: TxnLayers<Distributed>;
  readonly #views: TxnViews;

  constructor(deps: TxnDependencies<Distributed>, meter: Meter, leased: LeasedTxns) {
    this.#deps = deps;
    this.#layers = assembleLayers(deps, meter, leased);
    this.recovery = this.#layers.recovery;
    this.joining = this.#layers.joining;
    this.distributed = this.#layers.distributed;
    this.#views = new TxnViews({ ...this.#layers, distributed: this.distributed.views });
  }

  async close(): Promise<void> {
    await this.distributed.stop();
    await this.recovery.stop();
    await this.#layers.finisher.idle();
  }

  async decide(request: api.DecideRequest, call?: LockdCall): Promise<api.TxnResult> {
    const { router, settings } = this.#layers;
    const { calls } = this.distributed;
    const inCluster = call?.caller && calls.authorizer(request, call.caller);
    const authorize = authorizerOf(request, call, inCluster);
    const checked = await withStoredKeys(this.#layers, checkDecide(request, settings.backendHash));
    const { txnId, decider } = checked;
    const { forwarded, clusterId, onBehalfOf } = request;
    if (forwarded !== undefined) {
      if (decider !== undefined) throw notLocal(txnId);
      const caller = onBehalfOf && call?.caller?.actingFor?.(onBehalfOf);
      const status = await calls.decideForwarded({ ...checked, caller }, clusterId);
      const { expiresAtMs } = status;
      const state = stateOrThrow(status);
      if (expiresAtMs === undefined) return { txnId, state };
      return { txnId, state, expiresAtUnix: toSeconds(expiresAtMs) };
    }
    if (clusterId !== undefined) calls.checkCluster(clusterId);
    try {
      const caller = call?.caller && (await this.#checkLeaseRights(txnId, call.caller));
      const routed = { ...checked, authorize, caller, needsLeader: clusterId === undefined };
      const state = stateOrThrow(await router.decide(routed));
      return { txnId, state, ...(decider && { decider }) };
    } catch (error) {
      if (error instanceof BatchTooLarge && decider !== undefined) throw tooManyKeys(txnId);
      // A release or an ack takes fewer rights than this call, and its sender must be able to find
      // out the outcome.
      const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
      const isInquiry = isForbidden && clusterId !== undefined;
      const state = isInquiry ? await calls.learnedOutcome(txnId) : undefined;
      if (state === undefined) throw error;
      return { txnId, state };
    }
  }

  /** The call by which a leader, or an external coordinator, has this store apply an outcome. */
  async apply(
    outcome: Outcome,
    request: api.ApplyRequest,
    call?: LockdCall,
  ): Promise<api.TxnResult> {
    const { router, log } = this.#layers;
    const { calls } = this.distributed;
    const checked = await withStoredKeys(this.#layers, checkApply(outcome, request));
    const { txnId } = checked;
    const target = request.targetBackendHash?.trim() ?? "";
    const isFanOut = await calls.isFanOut(checked, request.clusterId, target);
    this.#checkTarget(target);
    if (checked.participants.length === 0) {
      const record = await log.find(txnId);
      if (record === undefined) return { txnId, state: (await log.requireMarker(txnId)).state };
      if (!isDecided(record)) throw isPrepared(record) ? preparedError(record) : pending(txnId);
      return { txnId, state: stateOrThrow(await router.finishHere(record, "client")) };
    }
    if (isFanOut) {
      // Other islands learn the outcome from this one's votes, so the caller needs rights in all
      // namespaces, and not only in those that take part here.
      call?.caller?.require(operatorPermissions());
      return { txnId, state: stateOrThrow(await calls.learn(checked)) };
    }
    const caller = call?.caller && (await this.#checkLeaseRights(txnId, call.caller));
    const authorize = authorizerOf(request, call);
    const status = await router.decideHere({ ...checked, authorize, caller });
    return { txnId, state: stateOrThrow(status) };
  }

  async replay(request: api.TxnIdRequest, call?: LockdCall): Promise<api.TxnResult> {
    const { log } = this.#layers;
    const txnId = checkTxnId(request.txnId);
    const caller = call?.caller;
    await this.distributed.recovery.catchUp(txnId, caller);
    if (caller !== undefined) {
      const { participants } = (await log.find(txnId)) ?? (await log.requireMarker(txnId));
      caller.require(decidePermissions(participants, anyNamespace));
    }
    return { txnId, state: await this.recovery.replay(txnId) };
  }

  async resolve(request: api.ResolveRequest): Promise<api.ResolveResult> {
    const { txnId, state } = checkDecide(request);
    if (state === "pending") throw failure("invalid_state", "resolve to commit or to rollback");
    return this.recovery.resolve(txnId, request.force === true ? state : undefined);
  }

  list(request: api.TxnListRequest, call?: LockdCall): Promise<api.TxnListResult> {
    return this.#views.list(request, call?.caller);
  }

  explain(request: api.ExplainRequest, call?: LockdCall): Promise<api.TxnExplanation> {
    return this.#views.explain(request, call);
  }

  /**
   * Decides the transaction of an explicit lease that is being released; applying the outcome ends
   * the lease. @throws txn_pending, namespace_forbidden, errors from applying
   */
  release(claim: LeaseClaim, outcome: Outcome, lease: Lease, caller?: Caller): Promise<Outcome> {
    const { expiresAtMs, shared } = lease;
    const deciding = { addresses: [claim], expiresAtMs, shared: shared === true, caller };
    return this.#decideForLease(claim.txnId ?? "", outcome, deciding);
  }

  /**
   * Stages a change that ends its lease, and commits the lease's explicit transaction if it has
   * one: in the same write batch, where possible. @throws txn_conflict if that was rolled back
   */
  async stageLast<Result extends { readonly released: boolean }>(
    claim: LeaseClaim,
    stage: (finalWrites: ChangeExtras["finalWrites"]) => Promise<Result>,
    caller: Caller | undefined,
  ): Promise<Result> {
    const { keys, router } = this.#layers;
    const name = recordName(claim.namespace, claim.key);
    let isCommitted = false;
    const commitWrites = (batch: View): readonly Write[] => {
      const lease = batch.read(keys.ref(name))?.lease;
      const [first, ...rest] = (lease && router.commitWrites(batch, lease.txnId)) ?? [];
      if (first === undefined) return [];
      const done = (): void => {
        isCommitted = true;
        first.done?.();
      };
      return [{ ...first, done }, ...rest];
    };
    const staged = await stage(commitWrites);
    if (staged.released) return staged;
    if (!isCommitted) {
      const expiresAtMs = (await keys.read(name))?.lease?.expiresAtMs ?? 0;
      const deciding = { addresses: [claim], expiresAtMs, caller };
      await this.settleDelivery(claim.txnId ?? "", "commit", deciding);
    }
    return { ...staged, released: true };
  }

  /**
   * Ack or nack of an explicit delivery: decides its transaction.
   * @throws txn_conflict when it was decided the other way, txn_pending, errors from applying
   */
  async settleDelivery(txnId: string, outcome: Outcome, lease: DecidingLease): Promise<void> {
    const state = await this.#decideForLease(txnId, outcome, lease);
    if (state !== outcome) throw conflict(txnId, state);
  }

  /**
   * Resolves the explicit transaction of an expired lease. An existing outcome is applied.
   * Otherwise all participants are rolled back, and the rollback is durable before any staged
   * change is discarded, or a concurrent commit would lose a part. If the outcome is in doubt,
   * nothing changes. @throws store errors
   */
  async resolveLease(name: string, { staged, lease }: KeyRecord): Promise<void> {
    const { meter, settings, router } = this.#layers;
    const txnId = staged?.txnId ?? "";
    const address = addressOf(name);
    const participants = [localParticipant(settings, address)];
    const fields = { txn_id: txnId, ...address };
    try {
      const rollback = { txnId, state: "rollback", participants, trigger: "cleanup" } as const;
      const { state } = await router.resolveExpiredLease(rollback, lease?.shared === true);
      const resolved = { ...fields, lease_id: lease?.id, state };
      if (state !== "pending") meter.log("info", "txn.lease.resolved", resolved);
    } catch (error) {
      this.#reportInDoubt(error, fields, lease?.shared);
    }
  }

  /**
   * Called before an expired delivery of the transaction is redelivered. An existing outcome is
   * applied now, or a committed message would be delivered again. An undecided transaction stays
   * open, unless it has `sends`: then it is durably rolled back first. Returns the record if the
   * transaction was already decided, and "in doubt" if the message must stay where it is.
   */
  async resolveExpiredDelivery(txnId: string): Promise<DecidedRecord | "in doubt" | undefined> {
    const { log, router } = this.#layers;
    const record = await log.find(txnId);
    if (record === undefined) return undefined;
    if (isDecided(record)) {
      await router.finishHere(record, "cleanup");
      return record;
    }
    if (record.sends !== true) return undefined;
    return router.resolveExpiredDelivery(record).then(
      () => undefined,
      (error: unknown) => this.#reportInDoubt(error, { txn_id: txnId }, record.shared),
    );
  }

  /** True if an implicit lease's transaction has got a record, as far as this process knows. */
  isJoined(txnId: string): boolean {
    return this.#layers.log.isKnown(txnId);
  }

  /** Rolls back a transaction whose deadline has passed, so that it cannot be revived. */
  async expire(txnId: string): Promise<void> {
    const record = await this.#layers.log.find(txnId);
    if (record !== undefined) await this.#layers.router.finish(record, "cleanup");
  }

  /**
   * Called when the key `name` was acquired under `txnId`. If that id belongs to another key's
   * implicit lease, that lease becomes explicit, and its key a participant. Best effort.
   */
  async join({ txnId, shared }: Lease, name: string, caller?: Caller): Promise<void> {
    const { keys, meter, leased } = this.#layers;
    const first = leased.implicitKeyOf(txnId);
    if (first === undefined || first === name) return;
    try {
      // The first lease may have become known only after the acquire was checked.
      if (caller !== undefined) await this.#checkLeaseRights(txnId, caller);
      await keys.transact(first, (record, nowMs) => {
        if (record.lease?.txnId !== txnId || record.lease.explicit) return keep(undefined);
        const lease = { ...record.lease, explicit: true, ...(shared && { shared }) };
        return write({ ...record, lease, updatedAtMs: floorToSecond(nowMs) }, undefined);
      });
      const { lease, staged } = (await keys.read(first)) ?? {};
      if (lease === undefined || staged === undefined) return;
      const { expiresAtMs } = lease;
      const options = { addresses: [addressOf(first)], expiresAtMs, shared: shared === true };
      await this.joining.enlist(lease.txnId, options);
    } catch (error) {
      meter.log("warn", "txn.join.failed", { txn_id: txnId, error: String(error) });
    }
  }

  async #decideForLease(
    txnId: string,
    outcome: Outcome,
    { addresses, expiresAtMs, shared, caller }: DecidingLease,
  ): Promise<Outcome> {
    const { settings, router } = this.#layers;
    const participants = addresses.map((address) => localParticipant(settings, address));
    const request = {
      txnId,
      state: outcome,
      participants,
      expiresAtMs: ceilToSecond(expiresAtMs),
      caller,
    };
    const status = await router.decideForLease({ ...request, trigger: "client" }, shared);
    const state = stateOrThrow(status);
    if (state === "pending") throw pending(txnId);
    return state;
  }

  /** Checks the rights for the keys that are leased under the id. @throws namespace_forbidden */
  async #checkLeaseRights(txnId: string, caller: Caller): Promise<Caller> {
    await this.#deps.loadLeases();
    requireRights(caller, txnId, this.#layers.leased.requiredRights(txnId));
    return caller;
  }

  /** Rethrows an error unless it only leaves the outcome open, as any from another island does. */
  #reportInDoubt(error: unknown, fields: LogFields, isDistributed = false): "in doubt" {
    if (!(error instanceof LockdApiError)) throw error;
    if (!isDistributed && !inDoubtCodes.test(error.code)) throw error;
    // The in-doubt resolver warns of distributed transactions, once for all calls that wait.
    // Waiting for a prepared one is normal, and its waiters ask every second.
    const { hasResolver } = this.distributed.recovery;
    const isQuiet = error.code === "txn_prepared" || (isDistributed && hasResolver);
    const level = isQuiet ? "debug" : "warn";
    this.#layers.meter.log(level, "txn.in_doubt", { ...fields, code: error.code });
    return "in doubt";
  }

  #checkTarget(target: string): void {
    const { backendHash } = this.#layers.settings;
    if (target === "" || target === backendHash) return;
    if (backendHash === "") {
      throw failure("backend_hash_unavailable", "this island does not know its own hash");
    }
    throw failure("txn_backend_mismatch", `this is island ${backendHash}, not ${target}`);
  }
}

function pending(txnId: string): LockdApiError {
  return failure("txn_pending", `transaction ${txnId} is not decided yet`);
}

function addressOf(name: string): ParticipantAddress {
  return { namespace: namespaceOfRecord(name), key: keyOfRecordName(name) };
}

/**
 * A decision also affects the recorded participants, which only the engine knows. An id without
 * any could belong to anybody's transaction, unless the caller declares it local.
 */
function authorizerOf(
  { participants: named = [], decider, txnLocal = decider !== undefined }: api.DecideRequest,
  { caller }: LockdCall = {},
  inCluster?: Authorizer,
): Authorizer | undefined {
  if (caller === undefined) return undefined;
  const otherwise = txnLocal === true ? anyNamespace : allNamespaces;
  return (txn) => {
    inCluster?.(txn);
    const { participants = [] } = txn.stored.record ?? txn.stored.marker ?? {};
    caller.require(decidePermissions([...named, ...participants], otherwise));
  };
}
