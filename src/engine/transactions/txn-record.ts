/**
 * Records of transactions. Plain immutable data.
 *
 * The record is authoritative: once its decision is durable, every participant follows it. When all
 * have applied it, the record is replaced by a marker that remembers the outcome.
 */

import { failure, type LockdApiError } from "../../api/errors.ts";
import { byBytes } from "../../platform/bytes/buffers.ts";
import { floorToSecond } from "../time/seconds.ts";

export type Outcome = "commit" | "rollback";

export type TxnState = "pending" | Outcome;

export interface Participant {
  /** The participant's island; empty while this island does not know its own hash. */
  readonly backendHash: string;
  readonly namespace: string;
  /** A key, `q/<queue>/msg/<id>` or `q/<queue>/state/<id>`. */
  readonly key: string;
  /** True once the decision has been applied to it, or no longer needs to be. */
  readonly applied: boolean;
  /** Set for a message that the transaction enqueued, and for a state that it has changed. */
  readonly staged?: true;
}

/** Names a participant on this island: a key, or the key that stands for a message. */
export type ParticipantAddress = Pick<Participant, "namespace" | "key" | "staged">;

/** All times but those of the decision and the prepare are on whole seconds, as they are stored. */
export interface TxnRecord {
  readonly txnId: string;
  readonly state: TxnState;
  /** Sorted by hash, namespace and key; unique. */
  readonly participants: readonly Participant[];
  /** Pending: when it is rolled back. Decided: when attempts to apply it are abandoned. */
  readonly expiresAtMs: number;
  /** Highest term of any coordinator that wrote it; 0 if none did, as on a single island. */
  readonly tcTerm: number;
  readonly createdAtMs: number;
  readonly updatedAtMs: number;
  /**
   * 0 while pending. Recorded with the decision and never changed, so that a message
   * is due at the same instant whenever, and however often, the decision is applied to it.
   */
  readonly decidedAtMs: number;
  /**
   * True if it has staged messages or a bound delivery: one with `txn_bound`, or any delivery of a
   * distributed transaction. Losing a delivery then rolls the transaction back: the results of
   * processing a message must not appear while the message itself goes to another consumer.
   */
  readonly sends?: true;
  /** True for a distributed transaction, which votes decide. The name is part of the protocol. */
  readonly shared?: true;
  /** The database that decides it; set when it is prepared, and kept with the outcome. */
  readonly decider?: string;
  /** Tells that database from its copies. A prepare of 0.3.0 names none. */
  readonly fingerprint?: string;
  /**
   * Set with `decider`, except by releases up to 0.4.0. Transactions that conflict in the database
   * commit in this order, however late lockd learns of it.
   */
  readonly preparedAtMs?: number;
}

/**
 * A local transaction that only its database can end. Its record is not written again until then,
 * so `updatedAtMs` is the time when it was prepared, and `expiresAtMs` no longer counts.
 */
export interface PreparedRecord extends TxnRecord {
  readonly state: "pending";
  readonly decider: string;
}

export interface DecidedRecord extends TxnRecord {
  readonly state: Outcome;
}

/** What a participant needs to know in order to apply an outcome. */
export type DecidedOutcome = Pick<
  DecidedRecord,
  "txnId" | "state" | "decidedAtMs" | "sends" | "decider" | "preparedAtMs"
>;

/** A decision all participants have applied, remembered for late callers; in whole seconds. */
export interface DecisionMarker {
  readonly txnId: string;
  readonly state: Outcome;
  readonly tcTerm: number;
  readonly createdAtMs: number;
  readonly decidedAtMs: number;
  /** From then on it counts as absent. */
  readonly expiresAtMs: number;
  /** The first `markerParticipantsMax` participants, for `explain`. */
  readonly participants: readonly Participant[];
  readonly shared?: true;
  readonly decider?: string;
}

/** What a store has of one transaction. The marker is read only if there is no record. */
export interface StoredTxn {
  readonly record: TxnRecord | undefined;
  readonly marker: DecisionMarker | undefined;
}

/** The current time and the configured durations. */
export interface DecisionTimes {
  readonly nowMs: number;
  readonly retentionMs: number;
  readonly defaultTtlMs: number;
}

export function conflict(txnId: string, state: string): LockdApiError {
  return failure("txn_conflict", `transaction ${txnId} is already decided: ${state}`);
}

export function isDecided(record: TxnRecord): record is DecidedRecord {
  return record.state !== "pending";
}

export function isPrepared(record: TxnRecord | undefined): record is PreparedRecord {
  return record?.decider !== undefined && record.state === "pending";
}

export function notLocal(txnId: string): LockdApiError {
  const detail = `transaction ${txnId} is not local, so no database can decide it`;
  return failure("txn_conflict", `${detail}; pass txnLocal: true in each call that joins it`);
}

/** Tells a client that the outcome stands. `statedOutcome` in the client parses this sentence. */
export function notEverywhere(txnId: string, state: Outcome, reason: string): LockdApiError {
  const detail =
    `transaction ${txnId} is ${state === "commit" ? "committed" : "rolled back"}, but not yet ` +
    `everywhere: txn fanout failed: ${reason}`;
  return failure("txn_fanout_failed", detail);
}

export const txnPrefix = "t/";
export const markerPrefix = "td/";

export function txnName(txnId: string): string {
  return `${txnPrefix}${txnId}`;
}

export function markerName(txnId: string): string {
  return `${markerPrefix}${txnId}`;
}

export const messagePart = /^(q\/[^/]+\/)(?:msg|state)(\/[^/]+)$/;

/** True for an ordinary key, false for a message or its state. */
export function isKey({ key }: Pick<Participant, "key">): boolean {
  return !(key.startsWith("q/") && messagePart.test(key));
}

type OwnIsland = Pick<Participant, "backendHash">;

export function localParticipant(own: OwnIsland, address: ParticipantAddress): Participant {
  const { namespace, key, staged } = address;
  const { backendHash } = own;
  return { backendHash, namespace, key, applied: false, ...(staged && { staged }) };
}

/** True for a participant on this island. */
export function isLocal(own: OwnIsland, { backendHash }: Participant): boolean {
  return backendHash === "" || backendHash === own.backendHash;
}

/** True when both name one participant: an empty hash stands for any. */
export function isSameParticipant(one: Participant, other: Participant): boolean {
  return (
    one.key === other.key &&
    one.namespace === other.namespace &&
    (one.backendHash === other.backendHash || one.backendHash === "" || other.backendHash === "")
  );
}

/** Both lists in one: sorted, each participant once, `applied` or `staged` if either is. */
export function mergedParticipants(
  known: readonly Participant[],
  added: readonly Participant[],
): readonly Participant[] {
  const byKey = Map.groupBy(known, ({ key }) => key);
  for (const participant of added) {
    const merged = byKey.getOrInsert(participant.key, []);
    const at = merged.findIndex((other) => isSameParticipant(other, participant));
    const before = merged[at];
    if (before === undefined) merged.push(participant);
    else {
      merged[at] = {
        ...participant,
        ...before,
        backendHash: before.backendHash === "" ? participant.backendHash : before.backendHash,
        applied: before.applied || participant.applied,
      };
    }
  }
  return [...byKey.values()].flat().sort(byOrder);
}

function byOrder(one: Participant, other: Participant): number {
  return (
    byBytes(one.backendHash, other.backendHash) ||
    byBytes(one.namespace, other.namespace) ||
    byBytes(one.key, other.key)
  );
}

/** Participants that a marker lists. */
const markerParticipantsMax = 64;

type MarkerTimes = Pick<DecisionTimes, "nowMs" | "retentionMs">;

/** The marker of a decision that all participants have applied. */
export function markerOf(record: DecidedRecord, times: MarkerTimes): DecisionMarker {
  const participants = record.participants.map((one) => ({ ...one, applied: true }));
  return toMarker({ ...record, participants }, times);
}

/** The marker of an abandoned decision: unreached participants come first and stay unapplied. */
export function abandonedMarkerOf(record: DecidedRecord, times: MarkerTimes): DecisionMarker {
  const missing = record.participants.filter(({ applied }) => !applied);
  const reached = record.participants.filter(({ applied }) => applied);
  return toMarker({ ...record, participants: [...missing, ...reached] }, times);
}

function toMarker(record: DecidedRecord, times: MarkerTimes): DecisionMarker {
  const { txnId, state, tcTerm, createdAtMs, decidedAtMs, participants } = record;
  return {
    txnId,
    state,
    tcTerm,
    createdAtMs,
    decidedAtMs: floorToSecond(decidedAtMs),
    expiresAtMs: Math.max(record.expiresAtMs, floorToSecond(times.nowMs) + times.retentionMs),
    participants: participants.slice(0, markerParticipantsMax),
    ...(record.shared === true ? { shared: true } : {}),
    ...(record.decider && { decider: record.decider }),
  };
}
