/**
 * Makes a decision durable in this store. Nothing is applied earlier: the outcome is either written
 * before its effects, or, for most transactions, in one write batch with them.
 */

import type { Caller } from "../../../api/access.ts";
import type { ExpectedParticipant } from "../../../api/transactions.ts";
import { BatchTooLarge, type Decision, type View } from "../../records/decision.ts";
import { toSeconds } from "../../time/seconds.ts";
import type { DurableDecision, OutcomeApplier } from "../apply/outcome-applier.ts";
import { type TxnServices, timesOf } from "../dependencies.ts";
import { participantsText, type Trigger } from "../txn-meter.ts";
import {
  isDecided,
  mergedParticipants,
  type Outcome,
  type StoredTxn,
  type TxnRecord,
} from "../txn-record.ts";
import { decideTxn, type RecordUpdate } from "./decide-txn.ts";

/** A request to commit, roll back or join a transaction. */
export interface DecisionRequest extends Omit<RecordUpdate, "sends" | "shared" | "renewal"> {
  readonly trigger: Trigger;
  readonly expected?: readonly ExpectedParticipant[] | undefined;
  /** The client's certificate, if there is one; `txn-rights.ts` says which rights it needs. */
  readonly caller?: Caller | undefined;
  /** The request fails if the leader does, as is documented for calls that name no cluster. */
  readonly needsLeader?: boolean | undefined;
}

export interface OutcomeRequest extends DecisionRequest {
  readonly state: Outcome;
}

/** One try at the write batch that records a decision. */
export interface BatchAttempt {
  readonly view: View;
  /** When the first try began, on the monotonic clock. */
  readonly startedAtMs: number;
  /** False once a batch that also applies the outcome has proved too large. */
  readonly hasRoomToApply: boolean;
}

interface Dependencies extends Pick<TxnServices, "clock" | "settings" | "keys" | "log" | "meter"> {
  readonly applier: OutcomeApplier;
  /** Called when an outcome has been written into a record or marker. */
  readonly onDecided: (txnId: string, outcome: Outcome) => void;
}

export class DecisionRecorder {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** As `Records.change`, for a function that calls `record`. */
  async change<Result>(decide: (attempt: BatchAttempt) => Decision<Result>): Promise<Result> {
    const { records } = this.#deps.keys;
    const startedAtMs = this.#deps.clock.monotonicMs();
    try {
      return await records.change((view) => decide({ view, startedAtMs, hasRoomToApply: true }));
    } catch (error) {
      if (!(error instanceof BatchTooLarge)) throw error;
      return records.change((view) => decide({ view, startedAtMs, hasRoomToApply: false }));
    }
  }

  /**
   * The writes that merge the request into the transaction's record. If the outcome can be applied
   * in the same batch, they do that too. `onDurable` is called after the write.
   */
  record(
    { view, startedAtMs, hasRoomToApply }: BatchAttempt,
    stored: StoredTxn,
    request: DecisionRequest & RecordUpdate,
    onDurable?: () => void,
  ): Decision<DurableDecision> {
    const { log, applier } = this.#deps;
    const { txnId, trigger, tcTerm = 0, shared } = request;
    const next = decideTxn(stored, request, timesOf(this.#deps));
    if (next.kind === "refuse") return next;
    if (next.kind === "remembered") {
      const { state, decidedAtMs } = next;
      const outcome = { txnId, state, decidedAtMs, tcTerm, expiresAtMs: 0 };
      const unapplied = {
        kind: "marker",
        outcome: shared === true ? { ...outcome, shared } : outcome,
        participants: mergedParticipants([], next.again),
        trigger,
      } as const;
      return { kind: "keep", result: { state, unapplied } };
    }
    const { record, changed } = next;
    const { state } = record;
    const done = (): void => {
      onDurable?.();
      if (changed) this.#report(record, startedAtMs);
    };
    const recordOnly = () => (changed ? log.recordWrites(view, record, done) : []);
    // A "pending" request only joins; it never applies an outcome, even an existing one.
    // The exception is a prepare that comes too late, and has itself rolled the transaction back.
    if ((request.state === "pending" && !changed) || !isDecided(record)) {
      return { kind: "write", writes: recordOnly(), result: { state } };
    }
    const batch = hasRoomToApply ? applier.batch(view, record, trigger, done) : undefined;
    const { writes, record: remaining } = batch ?? { writes: recordOnly(), record };
    if (remaining === undefined) return { kind: "write", writes, result: { state } };
    const unapplied = { kind: "record", record: remaining, trigger } as const;
    return { kind: "write", writes, result: { state, unapplied } };
  }

  /** Counts a written record; an outcome is also logged and published. */
  #report(record: TxnRecord, startedAtMs: number): void {
    const { meter, clock, onDecided } = this.#deps;
    const { txnId, state, participants, expiresAtMs, tcTerm } = record;
    meter.count("txn.decisions.recorded", [state]);
    if (!isDecided(record)) return;
    const ms = clock.monotonicMs() - startedAtMs;
    meter.observe("txn.decide.duration_ms", [state], ms);
    meter.log("info", "txn.tc.decide.recorded", {
      txn_id: txnId,
      state,
      participants: participantsText(participants),
      participant_count: participants.length,
      expires_at: toSeconds(expiresAtMs),
      tc_term: tcTerm,
      duration_ms: ms,
    });
    onDecided(txnId, record.state);
  }
}
