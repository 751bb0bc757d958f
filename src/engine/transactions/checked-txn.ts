/** Validates transaction requests. The order of the checks decides which error a caller sees. */
import { failure } from "../../api/errors.ts";
import { isXidText, normalizeKey, normalizeNamespace, shown } from "../../api/names.ts";
import type {
  ApplyRequest,
  DecideRequest,
  TxnListRequest,
  TxnParticipant,
} from "../../api/transactions.ts";
import { saysShared } from "../keys/checked-requests.ts";
import { type DecisionRequest, tooManyParticipants, txnParticipantsMax } from "./decide-txn.ts";
import { messagePart, type Participant, type TxnRecord } from "./txn-record.ts";

/** Transactions per page of a listing: default and maximum. */
const txnListDefault = 100;
const txnListMax = 1_000;

/** Characters of a participant's backend hash; ours have 64. */
export const backendHashLengthMax = 256;

const backendHashPattern = new RegExp(`^[!-~]{1,${backendHashLengthMax}}$`);

const stateOfWord = new Map<string, TxnRecord["state"]>([
  ["pending", "pending"],
  ["prepare", "pending"],
  ["commit", "commit"],
  ["rollback", "rollback"],
]);

/** @throws missing_txn_id, invalid_txn_id */
export function checkTxnId(raw: string | undefined): string {
  const txnId = raw?.trim() ?? "";
  if (txnId === "") throw failure("missing_txn_id", "no transaction id given");
  if (!isXidText(txnId)) {
    throw failure("invalid_txn_id", `"${txnId.slice(0, 40)}" is not an xid`);
  }
  return txnId;
}

/** @throws invalid_state, invalid_namespace, invalid_key, invalid_backend_hash, invalid_body */
export function checkDecide(request: DecideRequest): DecisionRequest {
  const txnId = checkTxnId(request.txnId);
  const state = stateOfWord.get(request.state?.trim().toLowerCase() ?? "");
  if (state === undefined) {
    const shown = request.state?.slice(0, 40) ?? "";
    throw failure(
      "invalid_state",
      `"${shown}" is not a transaction state; use pending, commit or rollback`,
    );
  }
  return { txnId, state, ...checkedRest(request) };
}

export function checkApply(
  state: "commit" | "rollback",
  request: ApplyRequest,
): DecisionRequest & { readonly state: "commit" | "rollback" } {
  return { txnId: checkTxnId(request.txnId), state, ...checkedRest(request) };
}

function checkedRest(request: DecideRequest) {
  const tcTerm = positive(request.tcTerm, "the term");
  const expiresAtUnix = positive(request.expiresAtUnix, "the expiry");
  const { participants: named = [] } = request;
  if (named.length > txnParticipantsMax) throw tooManyParticipants(checkTxnId(request.txnId));
  const participants = named.map(checkParticipant);
  return { participants, expiresAtUnix, tcTerm, shared: saysShared(request) };
}

/** A non-negative whole number; 0 when absent. */
function positive(raw: number | string | undefined, what: string): number {
  if (raw === undefined || raw === "") return 0;
  const value = typeof raw === "number" ? raw : /^\d+$/.test(raw.trim()) ? Number(raw) : Number.NaN;
  if (!Number.isSafeInteger(value) || value < 0) {
    throw failure("invalid_body", `${what} must be a whole number from 0 to 2^53-1`);
  }
  return value;
}

/** A key must be a valid one, but is kept verbatim: it is a name that was normalised before. */
function checkParticipant(raw: TxnParticipant): Participant {
  const given = raw.namespace?.trim() ?? "";
  if (given === "") throw failure("invalid_namespace", "a participant without a namespace");
  const namespace = normalizeNamespace(given, given);
  const key = raw.key?.trim() ?? "";
  if (key === "") throw failure("invalid_key", "a participant without a key");
  if (/\s/.test(key)) throw failure("invalid_key", `key "${shown(key)}" contains white space`);
  // A message's key contains a queue name and an id, so it may be as long as that of its state.
  normalizeKey(key.replace(messagePart, "$1state$2"));
  const backendHash = raw.backendHash?.trim() ?? "";
  if ((raw.backendHash ?? "") !== "" && !backendHashPattern.test(backendHash)) {
    const form = `1 to ${backendHashLengthMax} visible ASCII characters`;
    throw failure(
      "invalid_backend_hash",
      `the backend hash of ${namespace}/${key} must be ${form}`,
    );
  }
  const staged = raw.staged === true ? { staged: true as const } : {};
  return { backendHash, namespace, key, applied: false, ...staged };
}

/** @throws invalid_state, invalid_body */
export function checkList(request: TxnListRequest) {
  const word = request.state?.trim().toLowerCase() ?? "";
  const state = stateOfWord.get(word);
  if (word !== "" && state === undefined) {
    throw failure("invalid_state", `"${word.slice(0, 40)}" is not a transaction state`);
  }
  const limit = request.limit ?? txnListDefault;
  if (!Number.isInteger(limit) || limit < 1 || limit > txnListMax) {
    throw failure("invalid_body", `the limit must be 1 to ${txnListMax}`);
  }
  return { state, inDoubt: request.inDoubt ?? false, after: request.cursor, limit };
}
