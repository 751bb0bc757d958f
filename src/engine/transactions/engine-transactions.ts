/** The transactions of one engine: the public operations, and hooks for leases and queues. */
import { failure, LockdApiError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { type Caller, everywhere, somewhere } from "../../api/operations/operation.ts";
import { toCoordinate, toDecideFor } from "../../api/operations/transactions.ts";
import type * as api from "../../api/transactions.ts";
import { VoteRecords } from "../consensus/vote-records.ts";
import type { EngineParts } from "../engine-parts.ts";
import {
  type KeyRecord,
  keyOfRecordName,
  type Lease,
  namespaceOfRecord,
  recordName,
} from "../keys/key-record.ts";
import type { LeaseClaim } from "../keys/leases/lease-rules.ts";
import type { Meter } from "../ports/metrics.ts";
import type { LogFields } from "../ports/telemetry.ts";
import type { View, Write } from "../records/decision.ts";
import { type ChangeExtras, keep, write } from "../transition.ts";
import { AcrossIslands } from "./across-islands.ts";
import { Applier } from "./applier.ts";
import { checkApply, checkDecide, checkTxnId } from "./checked-txn.ts";
import { Coordinator } from "./coordinator.ts";
import { conflict, endingOf, type Permit } from "./decide-txn.ts";
import { ExpiredMarkers, Finisher } from "./finisher.ts";
import { Joining, type JoiningTerms, type LeasedTxns } from "./joining.ts";
import { toldOutcome } from "./leading.ts";
import { Recovery } from "./recovery.ts";
import { SharedJoins } from "./shared-joins.ts";
import { TxnLog } from "./txn-log.ts";
import { localParticipant, type Place, TxnMeter, type TxnParts, txnSettings } from "./txn-parts.ts";
import { type DecidedRecord, isDecided, type Outcome } from "./txn-record.ts";
import { requireStakes } from "./txn-rights.ts";
import { TxnViews } from "./txn-views.ts";

type DecisionTerms = Omit<JoiningTerms, "sends">;

/** Errors that leave the outcome in doubt: the lease and its staged changes must be kept. */
const openCodes = /^(txn_conflict|txn_not_found|txn_coordinator_unavailable|tc_.*)$/;

function pending(txnId: string): LockdApiError {
  return failure("txn_pending", `transaction ${txnId} is not decided yet`);
}

function placeOf(name: string): Place {
  return { namespace: namespaceOfRecord(name), key: keyOfRecordName(name) };
}

/**
 * A decision reaches the recorded participants too, which only the engine knows. An id without any
 * could be anybody's, unless the caller says that it is a local one.
 */
function permitOf(
  { participants = [], txnLocal }: api.DecideRequest,
  { caller }: LockdCall = {},
  hasOthers = false,
): Permit | undefined {
  if (caller === undefined) return undefined;
  const otherwise = txnLocal === true ? somewhere : everywhere;
  const namesIslands = participants.some(({ backendHash = "" }) => backendHash !== "");
  return (recorded, isShared, isSettled) => {
    // A holder who has decided by a release or an ack may learn what came of it.
    const isQuestion = (): boolean => !namesIslands && isSettled?.() === true;
    if (isShared && hasOthers && !isQuestion()) caller.require(toCoordinate());
    caller.require(toDecideFor([...participants, ...recorded], otherwise));
  };
}

export class EngineTransactions implements api.Transactions {
  readonly recovery: Recovery;
  readonly joining: Joining;
  readonly across: AcrossIslands;
  readonly #parts: TxnParts;
  readonly #applier: Applier;
  readonly #coordinator: Coordinator;
  readonly #finisher: Finisher;
  readonly #views: TxnViews;

  constructor(parts: EngineParts, meter: Meter, leased: LeasedTxns) {
    const { options, shell } = parts;
    this.#parts = {
      ...parts,
      settings: txnSettings(options.transactions),
      log: new TxnLog(options.store, shell),
      meter: new TxnMeter(options, meter),
      leased,
      messages: () => parts.queues().participants,
      votes: new VoteRecords(options.store, shell.records),
      joins: new SharedJoins(() => this.#parts),
      shared: () => this.across.shared,
      island: () => this.across.island,
      chaser: () => this.across.chaser,
    };
    const markers = new ExpiredMarkers(this.#parts);
    this.#applier = new Applier(this.#parts);
    this.#finisher = new Finisher(this.#parts);
    this.#coordinator = new Coordinator(this.#parts, this.#applier, this.#finisher, markers);
    this.joining = new Joining(this.#parts);
    this.recovery = new Recovery(this.#parts, this.#coordinator, this.#finisher, markers);
    this.across = new AcrossIslands(this.#parts, this.#coordinator, this.recovery);
    this.#views = new TxnViews(this.#parts, this.#applier, this.across);
  }

  async decide(request: api.DecideRequest, call?: LockdCall): Promise<api.TxnResult> {
    const permit = permitOf(request, call, this.across.hasOthers);
    const checked = { ...checkDecide(request), permit };
    const { txnId } = checked;
    const { forwarded, clusterId, onBehalfOf } = request;
    if (forwarded !== undefined) {
      const caller = onBehalfOf && call?.caller?.actingFor?.(onBehalfOf);
      return this.across.forwarded({ ...checked, caller }, clusterId);
    }
    if (clusterId !== undefined) this.across.shared.checkCluster(clusterId);
    try {
      const caller = call?.caller && (await this.#admitted(txnId, call.caller));
      return { txnId, state: await this.#coordinator.decide({ ...checked, caller }) };
    } catch (error) {
      // A release or an ack takes fewer rights, and its sender must learn the outcome.
      const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
      const isQuestion = isForbidden && clusterId !== undefined;
      const state = isQuestion ? await toldOutcome(this.#parts, txnId) : undefined;
      if (state === undefined) throw error;
      return { txnId, state };
    }
  }

  /** Checks the rights for the keys that are held under the id. @throws namespace_forbidden */
  async #admitted(txnId: string, caller: Caller): Promise<Caller> {
    await this.#parts.loadLeases();
    requireStakes(caller, txnId, this.#parts.leased.stakes(txnId));
    return caller;
  }

  async apply(
    outcome: "commit" | "rollback",
    request: api.ApplyRequest,
    call?: LockdCall,
  ): Promise<api.TxnResult> {
    const checked = { ...checkApply(outcome, request), permit: permitOf(request, call) };
    const { txnId, participants = [] } = checked;
    const isTold = await this.across.isTold(checked, request.clusterId);
    this.#checkTarget(request.targetBackendHash?.trim() ?? "");
    const options = { localOnly: true };
    if (isTold && participants.length > 0) return this.across.told(checked, call);
    if (participants.length > 0) {
      const caller = call?.caller && (await this.#admitted(txnId, call.caller));
      return { txnId, state: await this.#coordinator.decide({ ...checked, caller }, options) };
    }
    const { log } = this.#parts;
    const known = await log.find(txnId);
    if (known === undefined) return { txnId, state: (await log.remembered(txnId)).state };
    if (!isDecided(known)) throw pending(txnId);
    return { txnId, state: await this.#coordinator.decide(endingOf(known), options) };
  }

  async replay(request: api.TxnIdRequest, call?: LockdCall): Promise<api.TxnResult> {
    const txnId = checkTxnId(request.txnId);
    await this.across.catchUp(txnId, call);
    call?.caller?.require(toDecideFor((await this.#known(txnId)).participants, somewhere));
    return { txnId, state: await this.recovery.replay(txnId) };
  }

  resolve(request: api.ResolveRequest): Promise<api.ResolveResult> {
    return this.across.resolve(request);
  }

  list(request: api.TxnListRequest): Promise<api.TxnListResult> {
    return this.#views.list(request);
  }

  explain(request: api.ExplainRequest, call?: LockdCall): Promise<api.TxnExplanation> {
    return this.#views.explain(request, call);
  }

  /** The record, or the marker of a finished transaction. @throws txn_not_found */
  async #known(txnId: string) {
    const { log } = this.#parts;
    return (await log.find(txnId)) ?? (await log.remembered(txnId));
  }

  /**
   * Decides the transaction of an explicit lease that is being released; applying the decision ends
   * the lease. @throws txn_pending, namespace_forbidden, errors from applying
   */
  release(claim: LeaseClaim, outcome: Outcome, lease: Lease, caller?: Caller): Promise<Outcome> {
    const { expiresAtUnix, shared } = lease;
    const terms = { places: [claim], expiresAtUnix, shared: shared === true, caller };
    return this.#decideWith(claim.txnId ?? "", outcome, terms);
  }

  /**
   * Stages a change that ends its lease, and commits the joint transaction if there is one: in the
   * same plan where that can be done. @throws txn_conflict when it was rolled back meanwhile
   */
  async stageLast<Answer extends { readonly released: boolean }>(
    claim: LeaseClaim,
    stage: (sequel: ChangeExtras["sequel"]) => Promise<Answer>,
    caller: Caller | undefined,
  ): Promise<Answer> {
    const { shell } = this.#parts;
    const name = recordName(claim.namespace, claim.key);
    let isCommitted = false;
    const sequel = (plan: View): readonly Write[] => {
      const lease = plan.look(shell.ref(name))?.lease;
      const [first, ...rest] = (lease && this.#coordinator.committed(plan, lease.txnId)) ?? [];
      if (first === undefined) return [];
      const done = (): void => {
        isCommitted = true;
        first.done?.();
      };
      return [{ ...first, done }, ...rest];
    };
    const staged = await stage(sequel);
    if (staged.released) return staged;
    if (!isCommitted) await this.#commitStaged(claim, caller);
    return { ...staged, released: true };
  }

  async #commitStaged(claim: LeaseClaim, caller: Caller | undefined): Promise<void> {
    const record = await this.#parts.shell.read(recordName(claim.namespace, claim.key));
    const terms = { places: [claim], expiresAtUnix: record?.lease?.expiresAtUnix ?? 0, caller };
    await this.settleDelivery(claim.txnId ?? "", "commit", terms);
  }

  /**
   * Ack or nack of an explicit delivery: decides its transaction.
   * @throws txn_conflict when it was decided the other way, txn_pending, errors from applying
   */
  async settleDelivery(txnId: string, outcome: Outcome, terms: DecisionTerms): Promise<void> {
    const state = await this.#decideWith(txnId, outcome, terms);
    if (state !== outcome) throw conflict(txnId, state);
  }

  async #decideWith(
    txnId: string,
    outcome: Outcome,
    { places, expiresAtUnix, shared: presumesShared, caller }: DecisionTerms,
  ): Promise<Outcome> {
    const participants = places.map((place) => localParticipant(this.#parts, place));
    const request = { txnId, state: outcome, participants, expiresAtUnix, presumesShared, caller };
    const state = await this.#coordinator.decide(request);
    if (state === "pending") throw pending(txnId);
    return state;
  }

  /**
   * Resolves the joint transaction of an expired lease. An existing decision is applied. Otherwise
   * all participants are rolled back, and the rollback is durable before any staged change is
   * discarded, or a concurrent commit would lose a part. If the outcome is in doubt, nothing
   * changes.
   * @throws store errors
   */
  async resolveLease(name: string, undecided: KeyRecord): Promise<void> {
    const { meter } = this.#parts;
    const txnId = undecided.staged?.txnId ?? "";
    const place = placeOf(name);
    const participants = [localParticipant(this.#parts, place)];
    const fields = { txn_id: txnId, ...place };
    try {
      const presumesShared = undecided.lease?.shared === true;
      const rollback = { txnId, state: "rollback", participants, presumesShared } as const;
      const { state } = await this.#coordinator.settle(rollback, { isTolerant: true });
      const resolved = { ...fields, lease_id: undecided.lease?.id, state };
      if (state !== "pending") meter.log("info", "txn.lease.resolved", resolved);
    } catch (error) {
      this.#inDoubt(error, fields, undecided.lease?.shared);
    }
  }

  /** Throws the error unless it only leaves the outcome open; any error of another island does. */
  #inDoubt(error: unknown, fields: LogFields, isShared = false): "in doubt" {
    if (!(error instanceof LockdApiError) || !(isShared || openCodes.test(error.code))) throw error;
    // The chaser reports shared ones, once for all who wait.
    const level = isShared && this.across.chaser !== undefined ? "debug" : "warn";
    this.#parts.meter.log(level, "txn.in_doubt", { ...fields, code: error.code });
    return "in doubt";
  }

  /**
   * Called before an expired delivery of the transaction is redelivered. An existing decision is
   * applied now, or a committed message would be delivered again. An undecided transaction stays
   * open, unless it has `sends`: then it is durably rolled back first. Returns the record if the
   * transaction was already decided, and "in doubt" if the message must stay where it is.
   */
  async finishLapsed(txnId: string): Promise<DecidedRecord | "in doubt" | undefined> {
    const record = await this.#parts.log.find(txnId);
    if (record === undefined) return undefined;
    const { tcTerm } = record;
    const options = { isTolerant: true, localOnly: true };
    if (isDecided(record)) {
      await this.#coordinator.settle(endingOf(record), options);
      return record;
    }
    if (record.sends !== true) return undefined;
    const localOnly = record.shared !== true;
    return this.#coordinator
      .settle({ txnId, tcTerm, state: "rollback" }, { ...options, localOnly })
      .then(
        () => undefined,
        (error: unknown) => this.#inDoubt(error, { txn_id: txnId }, record.shared),
      );
  }

  /** True when an implicit lease's transaction has become a joint one, as far as is known here. */
  isJoined(txnId: string): boolean {
    return this.#parts.log.isKnown(txnId);
  }

  /** Rolls back a transaction whose deadline has passed, so that it cannot be revived. */
  async expire(txnId: string): Promise<void> {
    const record = await this.#parts.log.find(txnId);
    if (record !== undefined) {
      await this.#coordinator.settle(endingOf(record), { isTolerant: true });
    }
  }

  /**
   * Called when `name` was acquired under `txnId`. If that id belongs to another key's implicit
   * lease, that lease becomes a participant too. Best effort.
   */
  async join({ txnId, shared }: Lease, name: string, caller?: Caller): Promise<void> {
    const { shell, meter, leased } = this.#parts;
    const first = leased.mintedFor(txnId);
    if (first === undefined || first === name) return;
    try {
      // The first lease may have become known only after the acquire was checked.
      if (caller !== undefined) await this.#admitted(txnId, caller);
      await shell.transact(first, (record, nowUnix) => {
        if (record.lease?.txnId !== txnId || record.lease.explicit) return keep(undefined);
        const lease = { ...record.lease, explicit: true, ...(shared && { shared }) };
        return write({ ...record, lease, updatedAtUnix: nowUnix }, undefined);
      });
      const { lease, staged } = (await shell.read(first)) ?? {};
      if (lease === undefined || staged === undefined) return;
      const terms = {
        places: [placeOf(first)],
        expiresAtUnix: lease.expiresAtUnix,
        shared: shared === true,
      };
      await this.joining.enlist(lease.txnId, terms);
    } catch (error) {
      meter.log("warn", "txn.join.failed", { txn_id: txnId, error: String(error) });
    }
  }

  async close(): Promise<void> {
    await this.across.stop();
    await this.recovery.stop();
    await this.#finisher.idle();
  }

  #checkTarget(target: string): void {
    const { backendHash } = this.#parts.settings;
    if (target === "" || target === backendHash) return;
    if (backendHash === "") {
      throw failure("backend_hash_unavailable", "this island does not know its own hash");
    }
    throw failure("txn_backend_mismatch", `this is island ${backendHash}, not ${target}`);
  }
}
