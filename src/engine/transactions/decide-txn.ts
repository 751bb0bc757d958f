/** Computes a transaction's next record from a request and its current record or marker. Pure. */
import { failure, type LockdApiError } from "../../api/errors.ts";
import type { Caller } from "../../api/operations/operation.ts";
import type { View, Write } from "../records/decision.ts";
import {
  type DecisionMarker,
  isDecided,
  mergedParticipants,
  type Outcome,
  type Participant,
  type TxnRecord,
  type TxnView,
} from "./txn-record.ts";

/** Participants of one transaction: its record stays small enough to be written often. */
export const txnParticipantsMax = 1_000;

export interface DecisionRequest {
  readonly txnId: string;
  readonly state: TxnRecord["state"];
  readonly participants?: readonly Participant[];
  /** 0 means not given. */
  readonly expiresAtUnix?: number;
  readonly tcTerm?: number;
  /** Sets `TxnRecord.sends`: the participants are staged messages or bound deliveries. */
  readonly sends?: true;
  /**
   * Recovery's precondition, checked again at the time of the write: the transaction is pending and
   * expired, or it is decided and still has its record.
   */
  readonly only?: "expired" | "decided" | undefined;
  /** Throws unless the caller may decide for the recorded participants; asked at the write. */
  readonly permit?: Permit | undefined;
  /** Who asks, if a certificate does; `txn-rights.ts` says which rights it needs. */
  readonly caller?: Caller | undefined;
  /** What the caller says: whether the transaction may span islands. */
  readonly shared?: boolean | undefined;
  /** What its lease says, which counts only if nothing else is known. */
  readonly presumesShared?: boolean | undefined;
  /** Of a shared transaction: it is not decided here, but follows this. */
  readonly outcome?: KnownOutcome | undefined;
}

/** `isSettled`: the voters' outcome is recorded here, so that the request decides nothing. */
export type Permit = (
  recorded: readonly Participant[],
  isShared: boolean,
  isSettled?: () => boolean,
) => void;

/** The outcome of a shared transaction, and what is written in the plan that records it. */
export type KnownOutcome = (view: View) => {
  readonly state: Outcome;
  readonly writes: readonly Write[];
};

/** The current time and the configured durations. */
export interface DecisionTimes {
  readonly nowUnix: number;
  readonly nowMs: number;
  readonly retentionSeconds: number;
  readonly defaultTtlSeconds: number;
}

type TxnDecision =
  /** The resulting record; `changed` if it has to be written. */
  | { readonly kind: "recorded"; readonly record: TxnRecord; readonly changed: boolean }
  /** Already finished, only its marker remains; apply the decision to `again` once more. */
  | {
      readonly kind: "remembered";
      readonly state: Outcome;
      readonly decidedAtMs: number;
      readonly again: readonly Participant[];
    }
  /** The record that recovery meant to finish no longer exists. */
  | { readonly kind: "gone" }
  | { readonly kind: "refuse"; readonly error: LockdApiError };

export type TxnVerdict = Exclude<TxnDecision, { kind: "refuse" }>;

export function decideTxn(
  { record, marker: known }: TxnView,
  request: DecisionRequest,
  times: DecisionTimes,
): TxnDecision {
  const { txnId, state, only, sends } = request;
  const { nowUnix } = times;
  if (only !== undefined && !isStillDue(record, only, nowUnix)) {
    return record === undefined ? { kind: "gone" } : { kind: "recorded", record, changed: false };
  }
  const marker = known !== undefined && known.expiresAtUnix > nowUnix ? known : undefined;
  if (record === undefined && marker !== undefined) {
    if (state !== "pending") return remembered(marker, request);
    // A rolled-back id cannot start a new transaction while its marker exists: a client unaware of
    // the rollback would commit the remainder of what it takes for one transaction. A committed id
    // may be reused, but not by a message: its producer would take it for part of that commit.
    if (marker.state === "rollback" || sends === true || marker.shared === true) {
      return { kind: "refuse", error: conflict(txnId, marker.state) };
    }
  }
  const base = record ?? freshRecord(txnId, nowUnix);
  const refused = termError(base, request);
  if (refused !== undefined) return { kind: "refuse", error: refused };
  // A stored decision never changes.
  if (isDecided(base) && base.state !== state) {
    if (!hasTerms(base, request)) return { kind: "recorded", record: base, changed: false };
    return { kind: "refuse", error: conflict(txnId, base.state) };
  }
  return recorded(base, record === undefined, request, times);
}

function isStillDue(
  record: TxnRecord | undefined,
  only: "expired" | "decided",
  nowUnix: number,
): boolean {
  if (record === undefined) return false;
  if (only === "decided") return isDecided(record);
  return !isDecided(record) && record.expiresAtUnix <= nowUnix;
}

/** Answers from the marker of a finished transaction. */
function remembered(marker: DecisionMarker, request: DecisionRequest): TxnDecision {
  const { state, decidedAtUnix } = marker;
  const refused = termError(marker, request);
  if (refused !== undefined) return { kind: "refuse", error: refused };
  const isSame = state === request.state;
  if (!isSame && hasTerms(marker, request)) {
    return { kind: "refuse", error: conflict(request.txnId, state) };
  }
  const again = isSame ? (request.participants ?? []) : [];
  return { kind: "remembered", state, decidedAtMs: decidedAtUnix * 1000, again };
}

function freshRecord(txnId: string, nowUnix: number): TxnRecord {
  return {
    txnId,
    state: "pending",
    participants: [],
    expiresAtUnix: 0,
    tcTerm: 0,
    createdAtUnix: nowUnix,
    updatedAtUnix: nowUnix,
    decidedAtMs: 0,
  };
}

type KnownTerm = Pick<TxnRecord, "tcTerm" | "shared">;

/** True if a coordinator is involved; only then is a differing outcome a conflict. */
export function hasTerms(known: KnownTerm, { tcTerm = 0 }: DecisionRequest): boolean {
  return known.tcTerm !== 0 || tcTerm !== 0 || known.shared === true;
}

/** A term must never decrease. The outcome of a shared transaction is true in any term. */
function termError(known: KnownTerm, request: DecisionRequest): LockdApiError | undefined {
  const { txnId, tcTerm = 0 } = request;
  if (known.tcTerm === 0 || known.shared === true) return undefined;
  if (tcTerm === 0) {
    return failure("tc_term_required", `transaction ${txnId} is of term ${known.tcTerm}`);
  }
  if (tcTerm >= known.tcTerm) return undefined;
  return failure(
    "tc_term_stale",
    `transaction ${txnId} is of term ${known.tcTerm}, the request of term ${tcTerm}`,
  );
}

/** The request with which recovery finishes a recorded transaction, if it is still due. */
export function endingOf({ txnId, tcTerm, state }: TxnRecord): DecisionRequest {
  const isPending = state === "pending";
  const only = isPending ? "expired" : "decided";
  return { txnId, tcTerm, state: isPending ? "rollback" : state, only };
}

export function conflict(txnId: string, state: string): LockdApiError {
  return failure("txn_conflict", `transaction ${txnId} is already decided: ${state}`);
}

export function tooManyParticipants(txnId: string): LockdApiError {
  const detail = `transaction ${txnId} may have ${txnParticipantsMax} participants at most`;
  return failure("invalid_body", detail);
}

/** Merges the request into the record. */
function recorded(
  base: TxnRecord,
  isNew: boolean,
  request: DecisionRequest,
  times: DecisionTimes,
): TxnDecision {
  const { nowUnix, retentionSeconds, defaultTtlSeconds } = times;
  const participants = mergedParticipants(base.participants, request.participants ?? []);
  // What the voters have decided must be recorded, even if the parts of all islands are too many.
  const isVoted = request.outcome !== undefined && !isDecided(base);
  if (!isVoted && participants.length > Math.max(txnParticipantsMax, base.participants.length)) {
    return { kind: "refuse", error: tooManyParticipants(base.txnId) };
  }
  const given = Math.max(base.expiresAtUnix, request.expiresAtUnix ?? 0);
  const deadline = given === 0 ? nowUnix + defaultTtlSeconds : given;
  const isShared = request.shared === true;
  const isLate = !isShared && !isDecided(base) && request.state === "commit" && deadline <= nowUnix;
  const state = isLate ? "rollback" : request.state;
  const record: TxnRecord = {
    ...base,
    state,
    participants,
    expiresAtUnix: state === "pending" ? deadline : Math.max(deadline, nowUnix + retentionSeconds),
    tcTerm: Math.max(base.tcTerm, request.tcTerm ?? 0),
    updatedAtUnix: nowUnix,
    ...(request.sends === true ? { sends: true as const } : {}),
    ...(isShared ? { shared: true as const } : {}),
    decidedAtMs: state === "pending" || isDecided(base) ? base.decidedAtMs : times.nowMs,
  };
  // A late commit is stored as a rollback; with terms, the coordinator then reports a conflict.
  return { kind: "recorded", record, changed: isNew || differs(base, record) };
}

function differs(before: TxnRecord, after: TxnRecord): boolean {
  if (before.state !== after.state || before.tcTerm !== after.tcTerm) return true;
  if (before.participants.length !== after.participants.length) return true;
  // A stored decision is not rewritten just to extend its retention.
  if (after.state !== "pending") return false;
  if (before.participants.some(({ staged }, at) => staged !== after.participants[at]?.staged)) {
    return true;
  }
  return before.expiresAtUnix !== after.expiresAtUnix || before.sends !== after.sends;
}
