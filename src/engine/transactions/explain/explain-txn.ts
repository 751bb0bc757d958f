/** Human-readable explanations of a transaction. Pure. */

import { deciderName, preparedMsMax, settleAdvice } from "../../../api/deciders.ts";
import type { TxnExplanation, TxnParticipantStory, TxnSummary } from "../../../api/transactions.ts";
import type { KeyRecord } from "../../keys/key-record.ts";
import type { ParticipantStatus } from "../../queues/message-transactions.ts";
import { toSeconds } from "../../time/seconds.ts";
import {
  type DecisionMarker,
  isDecided,
  isPrepared,
  type Participant,
  type TxnRecord,
} from "../txn-record.ts";

/**
 * True if it needs attention: prepared for too long, pending past its deadline, or decided but not
 * fully applied.
 */
export function isInDoubt(record: TxnRecord, nowMs: number): boolean {
  if (isPrepared(record)) return nowMs - record.updatedAtMs > preparedMsMax;
  if (!isDecided(record)) return record.expiresAtMs <= nowMs;
  return record.participants.some(({ applied }) => !applied);
}

export function summaryOf(record: TxnRecord, nowMs: number): TxnSummary {
  const { txnId, state, participants, tcTerm, shared, decider, fingerprint } = record;
  const inDoubt = isInDoubt(record, nowMs);
  return {
    txnId,
    state,
    participants,
    expiresAtUnix: toSeconds(record.expiresAtMs),
    tcTerm,
    createdAtUnix: toSeconds(record.createdAtMs),
    updatedAtUnix: toSeconds(record.updatedAtMs),
    ...(shared && { shared }),
    inDoubt,
    ...(decider && { decider }),
    ...(fingerprint && { fingerprint }),
    ...(isPrepared(record) && {
      waitsFor: deciderName(record.decider),
      ...(inDoubt && { inDoubtSinceUnix: toSeconds(record.updatedAtMs + preparedMsMax) }),
    }),
  };
}

export function keyStatusIn(txnId: string, record: KeyRecord | undefined): ParticipantStatus {
  if (record === undefined) return { now: "gone" };
  const { lease, staged, fencingToken } = record;
  const owner = staged?.txnId ?? lease?.txnId ?? txnId;
  const own = staged !== undefined ? "staged" : lease !== undefined ? "leased" : "clean";
  return {
    now: owner === txnId ? own : "other transaction",
    owner: lease?.owner,
    leaseExpiresAtUnix: lease && toSeconds(lease.expiresAtMs),
    fencingToken: own === "clean" ? undefined : fencingToken,
  };
}

export function describeParticipant(
  participant: Participant,
  { now, owner, leaseExpiresAtUnix, fencingToken }: ParticipantStatus,
): TxnParticipantStory {
  return { ...participant, now, owner, leaseExpiresAtUnix, fencingToken };
}

export function explainRecord(
  record: TxnRecord,
  participants: readonly TxnParticipantStory[],
  nowMs: number,
): TxnExplanation {
  const summary = summaryOf(record, nowMs);
  const { txnId, state, createdAtUnix, expiresAtUnix, tcTerm, shared, decider, waitsFor } = summary;
  const decidedAtUnix = isDecided(record) ? toSeconds(record.decidedAtMs) : undefined;
  const story = [
    `began at ${time(createdAtUnix)} and has ${counted(participants.length, "participant")}`,
  ];
  if (decidedAtUnix !== undefined) {
    story.push(`was decided at ${time(decidedAtUnix)}: ${state}`, ...missingText(participants));
  } else if (decider !== undefined) {
    story.push(
      `was prepared at ${time(summary.updatedAtUnix)}, and waits for ${waitsFor}`,
      `keeps its keys and messages until then; if its program has ended, ${settleAdvice(decider)}`,
      "if that database is gone for good, `lockd txn resolve --force` applies your own outcome",
    );
  } else if (record.expiresAtMs <= nowMs) {
    story.push(`is not decided; its time ran out at ${time(expiresAtUnix)}`);
    story.push(
      `will be rolled back by the next recovery pass: \`lockd txn replay ${txnId}\` does it now`,
    );
  } else {
    story.push(
      `is not decided; it is rolled back at ${time(expiresAtUnix)} unless it is decided first`,
    );
  }
  const known = { txnId, state, participants, createdAtUnix, decidedAtUnix, expiresAtUnix, tcTerm };
  const kind = { ...(shared && { shared }), ...(decider && { decider, waitsFor }) };
  const { fingerprint } = record;
  return { ...known, ...kind, ...(fingerprint && { fingerprint }), record: "recorded", story };
}

export function explainMarker(
  marker: DecisionMarker,
  participants: readonly TxnParticipantStory[],
): TxnExplanation {
  const { txnId, state, tcTerm, shared, decider } = marker;
  const createdAtUnix = toSeconds(marker.createdAtMs);
  const decidedAtUnix = toSeconds(marker.decidedAtMs);
  const expiresAtUnix = toSeconds(marker.expiresAtMs);
  const missing = participants.filter(({ applied }) => !applied);
  const story = [
    `began at ${time(createdAtUnix)}`,
    `was decided at ${time(decidedAtUnix)}: ${state}`,
    ...(missing.length === 0 ? ["every participant has applied it"] : []),
    // The marker of an abandoned outcome names the participants that it never reached.
    ...missing.map(
      ({ namespace, key }) =>
        `${namespace}/${key} never confirmed it before retries ended; check it by hand`,
    ),
    `is remembered until ${time(expiresAtUnix)}`,
  ];
  const known = { txnId, state, participants, expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix };
  const kind = { ...(shared && { shared }), ...(decider && { decider }) };
  return { ...known, ...kind, record: "finished", story };
}

/** Lists the participants that have not applied the decision, and how that will be retried. */
function missingText(participants: readonly TxnParticipantStory[]): readonly string[] {
  const missing = participants.filter(({ applied }) => !applied);
  if (missing.length === 0) return ["every participant has applied it; it is finished soon"];
  const reached = participants.length - missing.length;
  return [
    `${reached} of ${counted(participants.length, "participant")} confirmed it`,
    ...missing.map(({ namespace, key, now }) =>
      now === "staged"
        ? `${namespace}/${key} has not applied it yet: its changes are still staged`
        : `${namespace}/${key} has not confirmed it yet (${now})`,
    ),
    "it is retried in the background: `lockd txn replay ID` does it now",
  ];
}

/** A client may set a deadline beyond the range of `Date`; that one is printed as a number. */
export function time(unixSeconds: number): string {
  return new Date(unixSeconds * 1000).toJSON() ?? `Unix time ${unixSeconds}`;
}

export function counted(count: number, noun: string): string {
  return count === 1 ? `1 ${noun}` : `${count} ${noun}s`;
}
