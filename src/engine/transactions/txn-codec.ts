/** Encoding of transaction records and decision markers: compact JSON in the common envelope. */
import { openedJson, sealedJson } from "../records/frame.ts";
import type { Codec } from "../records/record-kind.ts";
import { keptUnix } from "../time/kept-time.ts";
import type { DecisionMarker, Participant, TxnRecord } from "./txn-record.ts";

const txnFrame = { letter: "T", noun: "transaction" };
/**
 * Distributed transactions have their own envelope letter, so that a version of lockd without votes
 * never decides one.
 */
const sharedFrame = { letter: "S", noun: "transaction" };
const markerFrame = { letter: "D", noun: "transaction" };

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
}

/** expires, term, created, updated; decided at (ms) once it is */
type TxnNumbers = [number, number, number, number, number?];

/** expires, term, created, decided */
type MarkerNumbers = [number, number, number, number];

export const txnCodec: Codec<TxnRecord> = {
  encode({ txnId, state, participants, decidedAtMs, sends, ...record }, writeId) {
    const { expiresAtUnix, tcTerm, createdAtUnix, updatedAtUnix } = record;
    const numbers: TxnNumbers = [expiresAtUnix, tcTerm, createdAtUnix, updatedAtUnix];
    if (decidedAtMs !== 0) numbers.push(decidedAtMs);
    const fields: Fields<TxnRecord["state"], TxnNumbers> = {
      w: writeId,
      i: txnId,
      s: state,
      p: participants.map(fieldsOf),
      n: numbers,
      ...(sends === true ? { q: 1 } : {}),
    };
    return sealedJson(record.shared === true ? sharedFrame : txnFrame, fields);
  },

  decode(name, stored) {
    const isShared = stored[1] === sharedFrame.letter.charCodeAt(0);
    const frame = isShared ? sharedFrame : txnFrame;
    const fields = openedJson(name, frame, stored) as Fields<TxnRecord["state"], TxnNumbers>;
    const { i: txnId, s: state, p, n, q } = fields;
    const [expiresAtUnix, tcTerm, createdAtUnix, updatedAtUnix, decidedAtMs = 0] = n;
    const value: TxnRecord = {
      txnId,
      state,
      participants: p.map(participantOf),
      expiresAtUnix,
      tcTerm,
      createdAtUnix,
      updatedAtUnix,
      // Older records have no decision time: use the last update, which has whole seconds.
      decidedAtMs: state === "pending" || decidedAtMs > 0 ? decidedAtMs : updatedAtUnix * 1000,
      ...(q === 1 ? { sends: true } : {}),
      ...(isShared ? { shared: true } : {}),
    };
    return { value, writeId: fields.w };
  },

  keepTime(record, kept) {
    const { writtenUnix, endsUnix } = keptUnix(record.updatedAtUnix, record.expiresAtUnix, kept);
    return { ...record, updatedAtUnix: writtenUnix, expiresAtUnix: endsUnix };
  },
};

export const markerCodec: Codec<DecisionMarker> = {
  encode({ txnId, state, participants, ...marker }, writeId) {
    const { expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix } = marker;
    const fields: Fields<DecisionMarker["state"], MarkerNumbers> = {
      w: writeId,
      i: txnId,
      s: state,
      p: participants.map(fieldsOf),
      n: [expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix],
      ...(marker.shared === true ? { x: 1 } : {}),
    };
    return sealedJson(markerFrame, fields);
  },

  decode(name, stored) {
    const { w, i, s, p, n, x } = openedJson(name, markerFrame, stored) as Fields<
      DecisionMarker["state"],
      MarkerNumbers
    >;
    const [expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix] = n;
    const numbers = { expiresAtUnix, tcTerm, createdAtUnix, decidedAtUnix };
    const shared = x === 1 ? { shared: true as const } : {};
    return {
      value: { txnId: i, state: s, participants: p.map(participantOf), ...numbers, ...shared },
      writeId: w,
    };
  },

  keepTime: (marker, kept) => ({
    ...marker,
    expiresAtUnix: keptUnix(marker.decidedAtUnix, marker.expiresAtUnix, kept).endsUnix,
  }),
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
