/**
 * Decides local transactions. The transaction's record in this store is the only authority: the
 * first outcome that is written there by compare-and-swap is final.
 */

import type { ExpectedParticipant } from "../../../api/transactions.ts";
import { also, type Decision, type View, type Write } from "../../records/decision.ts";
import { unlessDamaged } from "../../store-failure.ts";
import type { DurableDecision } from "../apply/outcome-applier.ts";
import type { ParticipantApplier } from "../apply/participant-applier.ts";
import type { TxnServices } from "../dependencies.ts";
import {
  conflict,
  isDecided,
  isPrepared,
  mergedParticipants,
  type Participant,
  type StoredTxn,
  type TxnState,
} from "../txn-record.ts";
import { hasTerms } from "./decide-txn.ts";
import type { BatchAttempt, DecisionRecorder, DecisionRequest } from "./decision-recorder.ts";

interface Dependencies extends Pick<TxnServices, "clock" | "log" | "messages" | "meter"> {
  readonly recorder: DecisionRecorder;
  readonly participants: ParticipantApplier;
}

export class LocalDecider {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** A commit becomes a rollback if it comes after the deadline, or if a part of it is lost. */
  decide(
    attempt: BatchAttempt,
    stored: StoredTxn,
    request: DecisionRequest,
  ): Decision<DurableDecision> {
    const { recorder, meter } = this.#deps;
    const { txnId } = request;
    const missing = this.#lostByStore(attempt.view, stored, request);
    const lost = missing ?? this.lostDelivery(attempt.view, stored, request.state);
    if (lost !== undefined) {
      const fields = { txn_id: txnId, namespace: lost.namespace, key: lost.key };
      const rollback = {
        ...request,
        state: "rollback",
        trigger: "cleanup",
        decider: undefined,
      } as const;
      const event = missing === undefined ? "txn.delivery.lost" : "txn.participant.lost";
      const report = (): void => meter.log("warn", event, fields);
      return recorder.record(attempt, stored, rollback, report);
    }
    const decision = recorder.record(attempt, stored, request);
    const isPrepare = request.decider !== undefined && !isPrepared(stored.record);
    if (isPrepare && decision.kind === "write" && decision.result.state === "pending") {
      return also(decision, this.#holdWrites(attempt, stored, request));
    }
    if (decision.kind === "refuse" || request.state !== "commit") return decision;
    const { state, unapplied } = decision.result;
    if (state !== "rollback" || unapplied?.kind !== "record") return decision;
    // The client's error must be about the rollback, and not about a participant that is gone by
    // now.
    const error = hasTerms(unapplied.record, request) ? conflict(txnId, state) : undefined;
    const cleanup = { ...unapplied, trigger: "cleanup" } as const;
    return { ...decision, result: { state, error, unapplied: cleanup } };
  }

  /** The writes that commit, apply and finish the transaction, if one batch can do all that. */
  commitWrites(view: View, txnId: string, stored: StoredTxn): readonly Write[] | undefined {
    const attempt = { view, startedAtMs: this.#deps.clock.monotonicMs(), hasRoomToApply: true };
    const decision = this.decide(attempt, stored, { txnId, state: "commit", trigger: "client" });
    if (decision.kind !== "write") return undefined;
    const { state, unapplied } = decision.result;
    return state === "commit" && unapplied === undefined ? decision.writes : undefined;
  }

  /**
   * The message whose loss forbids a commit (see `TxnRecord.sends`): the results of processing a
   * message must not appear beside those of its next consumer.
   */
  lostDelivery(view: View, { record }: StoredTxn, wanted: TxnState): Participant | undefined {
    if (wanted !== "commit" || record?.sends !== true || isDecided(record)) return undefined;
    // The prepare has checked the deliveries, and the database has committed since.
    return isPrepared(record) ? undefined : this.#deps.participants.firstLost(view, record);
  }

  /** What a commit or prepare expects in vain, because the store has lost confirmed writes. */
  #lostByStore(
    view: View,
    { record, marker }: StoredTxn,
    request: DecisionRequest,
  ): ExpectedParticipant | undefined {
    const { log, participants } = this.#deps;
    const { txnId, state, decider, expected } = request;
    const isBinding = state === "commit" || (state === "pending" && decider !== undefined);
    const isOpen = record ? !isDecided(record) && !isPrepared(record) : marker === undefined;
    if (expected === undefined || !isBinding || !isOpen) return undefined;
    // A damaged key is reported when the outcome is applied.
    const missing = unlessDamaged(() => participants.firstMissing(view, record, request));
    if ("damage" in missing || missing.value === undefined) return undefined;
    // An id can be used again after a commit, which has taken its participants along.
    return view.read(log.markerRef(txnId))?.state === "commit" ? undefined : missing.value;
  }

  /** The writes to keys and messages that go into one batch with a prepared record. */
  #holdWrites(
    { view, hasRoomToApply }: BatchAttempt,
    { record }: StoredTxn,
    { txnId, participants: named = [] }: DecisionRequest,
  ): readonly Write[] {
    const participants = mergedParticipants(record?.participants ?? [], named);
    const writes = this.#deps.participants.holdWrites(view, txnId, participants);
    // `sends` holds the deliveries anyway, so pinning them must not make a prepare too large.
    if (!hasRoomToApply) return writes;
    return [
      ...writes,
      ...participants.flatMap((one) => this.#deps.messages().pinWrites(view, one)),
    ];
  }
}
