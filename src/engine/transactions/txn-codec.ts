/** Encoding of transaction records and decision markers: compact JSON in the common envelope. */

import { decodeJsonRecord, encodeJsonRecord } from "../records/envelope.ts";
import type { Codec } from "../records/record-kind.ts";
import { shiftInSeconds } from "../time/clock-steps.ts";
import { toSeconds } from "../time/seconds.ts";
import { type DecisionMarker, isPrepared, type Participant, type TxnRecord } from "./txn-record.ts";

const txnEnvelope = { letter: "T", noun: "transaction" };
/** Distributed and prepared transactions have envelope letters of their own. */
const distributedEnvelope = { letter: "S", noun: "transaction" };
const preparedEnvelope = { letter: "P", noun: "transaction" };
const markerEnvelope = { letter: "D", noun: "transaction" };

/** [hash, namespace, key, applied, staged] */
type ParticipantFields = [string, string, string, 0 | 1, 1?];

interface Fields<State, Numbers> {
  /** write id */
  w: string;
  /** transaction id */
  i: string;
  s: State;
  p: ParticipantFields[];
  n: Numbers;
  /** sends */
  q?: 1;
  /** in a marker: shared */
  x?: 1;
  /** decider */
  d?: string | undefined;
  /** in a record: fingerprint */
  f?: string | undefined;
  /** in a record: prepared at (ms) */
  r?: number | undefined;
}

/** expires, term, created, updated (Unix seconds); decided at (ms) once it is */
type TxnNumbers = [number, number, number, number, number?];

/** expires, term, created, decided (Unix seconds) */
type MarkerNumbers = [number, number, number, number];

export const txnCodec: Codec<TxnRecord> = {
  encode(record, writeId) {
    const { txnId, state, participants, decidedAtMs, sends } = record;
    const numbers: TxnNumbers = [
      toSeconds(record.expiresAtMs),
      record.tcTerm,
      toSeconds(record.createdAtMs),
      toSeconds(record.updatedAtMs),
    ];
    if (decidedAtMs !== 0) numbers.push(decidedAtMs);
    const fields: Fields<TxnRecord["state"], TxnNumbers> = {
      w: writeId,
      i: txnId,
      s: state,
      p: participants.map(fieldsOf),
      n: numbers,
      ...(sends === true ? { q: 1 } : {}),
      d: record.decider,
      f: record.fingerprint,
      r: record.preparedAtMs,
    };
    if (isPrepared(record)) return encodeJsonRecord(preparedEnvelope, fields);
    return encodeJsonRecord(record.shared === true ? distributedEnvelope : txnEnvelope, fields);
  },

  decode(name, stored) {
    const isDistributed = stored[1] === distributedEnvelope.letter.charCodeAt(0);
    const local =
      stored[1] === preparedEnvelope.letter.charCodeAt(0) ? preparedEnvelope : txnEnvelope;
    const envelope = isDistributed ? distributedEnvelope : local;
    const fields = decodeJsonRecord(name, envelope, stored) as Fields<
      TxnRecord["state"],
      TxnNumbers
    >;
    const { i: txnId, s: state, p, n, q, d, f, r } = fields;
    const [expiresAtUnix, tcTerm, createdAtUnix, updatedAtUnix, decidedAtMs = 0] = n;
    const value: TxnRecord = {
      txnId,
      state,
      participants: p.map(participantOf),
      expiresAtMs: expiresAtUnix * 1000,
      tcTerm,
      createdAtMs: createdAtUnix * 1000,
      updatedAtMs: updatedAtUnix * 1000,
      // A record may lack the decision time: use the last update, which has whole seconds.
      decidedAtMs: state === "pending" || decidedAtMs > 0 ? decidedAtMs : updatedAtUnix * 1000,
      ...(q === 1 ? { sends: true } : {}),
      ...(isDistributed ? { shared: true } : {}),
      ...(d && { decider: d }),
      ...(f && { fingerprint: f }),
      ...(r && { preparedAtMs: r }),
    };
    return { value, writeId: fields.w };
  },

  shiftTimes(record, shift) {
    const period = { writtenMs: record.updatedAtMs, endsMs: record.expiresAtMs };
    const { writtenMs, endsMs } = shiftInSeconds(period, shift);
    return { ...record, updatedAtMs: writtenMs, expiresAtMs: endsMs };
  },
};

export const markerCodec: Codec<DecisionMarker> = {
  encode({ txnId, state, participants, ...marker }, writeId) {
    const { expiresAtMs, tcTerm, createdAtMs, decidedAtMs } = marker;
    const fields: Fields<DecisionMarker["state"], MarkerNumbers> = {
      w: writeId,
      i: txnId,
      s: state,
      p: participants.map(fieldsOf),
      n: [toSeconds(expiresAtMs), tcTerm, toSeconds(createdAtMs), toSeconds(decidedAtMs)],
      ...(marker.shared === true ? { x: 1 } : {}),
      d: marker.decider,
    };
    return encodeJsonRecord(markerEnvelope, fields);
  },

  decode(name, stored) {
    const { w, i, s, p, n, x, d } = decodeJsonRecord(name, markerEnvelope, stored) as Fields<
      DecisionMarker["state"],
      MarkerNumbers
    >;
    const [expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix] = n;
    const numbers = {
      expiresAtMs: expiresAtUnix * 1000,
      tcTerm,
      createdAtMs: createdAtUnix * 1000,
      decidedAtMs: decidedAtUnix * 1000,
    };
    const kind = { ...(x === 1 && { shared: true as const }), ...(d && { decider: d }) };
    return {
      value: { txnId: i, state: s, participants: p.map(participantOf), ...numbers, ...kind },
      writeId: w,
    };
  },

  shiftTimes(marker, shift) {
    const period = { writtenMs: marker.decidedAtMs, endsMs: marker.expiresAtMs };
    return { ...marker, expiresAtMs: shiftInSeconds(period, shift).endsMs };
  },
};

export const encodeTxn = txnCodec.encode;
export const encodeMarker = markerCodec.encode;

/** @throws StoreFailure "corrupt" */
export function decodeTxn(name: string, stored: Uint8Array): TxnRecord {
  return txnCodec.decode(name, stored).value;
}

/** @throws StoreFailure "corrupt" */
export function decodeMarker(name: string, stored: Uint8Array): DecisionMarker {
  return markerCodec.decode(name, stored).value;
}

function fieldsOf(participant: Participant): ParticipantFields {
  const { backendHash, namespace, key, applied, staged } = participant;
  const fields: ParticipantFields = [backendHash, namespace, key, applied ? 1 : 0];
  if (staged === true) fields.push(1);
  return fields;
}

function participantOf(fields: ParticipantFields): Participant {
  const [backendHash, namespace, key, applied, staged] = fields;
  const participant = { backendHash, namespace, key, applied: applied === 1 };
  return staged === 1 ? { ...participant, staged: true } : participant;
}
