/** Validates transaction requests. The order of the checks decides which error a caller sees. */
import { deciderLengthMax, isDecider } from "../../api/deciders.ts";
import { failure, type LockdApiError } from "../../api/errors.ts";
import { acquiredKeyText, normalizeKey, normalizeNamespace } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { tooManyParticipants, txnParticipantsMax } from "../../api/participant-limit.ts";
import type {
  ApplyRequest,
  DecideRequest,
  TxnListRequest,
  TxnParticipant,
} from "../../api/transactions.ts";
import { batchStepsMax } from "../../ports/store.ts";
import { declaresDistributed, keyOf } from "../keys/checked-requests.ts";
import { exists, type KeyRecord } from "../keys/key-record.ts";
import { checkTxnId } from "../txn-ids.ts";
import type { TxnServices } from "./dependencies.ts";
import type { ApiRequest } from "./route/router.ts";
import { isLocal, type Outcome, type Participant, type TxnState } from "./txn-record.ts";

/** Transactions per page of a listing: default and maximum. */
const txnListDefault = 100;
const txnListMax = 1_000;

/** Characters of a participant's backend hash; ours have 64. */
export const backendHashLengthMax = 256;

const backendHashPattern = new RegExp(`^[!-~]{1,${backendHashLengthMax}}$`);

const stateOfWord = new Map<string, TxnState>([
  ["pending", "pending"],
  ["prepare", "pending"],
  ["commit", "commit"],
  ["rollback", "rollback"],
]);

/** A client's request, in the form that the router takes. */
interface CheckedRequest<State extends TxnState> extends Omit<ApiRequest, "authorize"> {
  readonly state: State;
  readonly participants: readonly Participant[];
}

/** @throws invalid_state, invalid_namespace, invalid_key, invalid_backend_hash, invalid_body */
export function checkDecide(request: DecideRequest, ownHash = ""): CheckedRequest<TxnState> {
  const txnId = checkTxnId(request.txnId);
  const state = stateOfWord.get(request.state?.trim().toLowerCase() ?? "");
  if (state === undefined) {
    const shown = request.state?.slice(0, 40) ?? "";
    throw failure(
      "invalid_state",
      `"${shown}" is not a transaction state; use pending, commit or rollback`,
    );
  }
  const checked = { txnId, state, expected: request.expected, ...checkCommonFields(request) };
  const decider = checkDecider(request.decider);
  if (decider === undefined) return checked;
  // Only a local transaction has a decider. The trigger "cleanup" suppresses the error about a lost
  // delivery, because the database's outcome stands in any case.
  return {
    ...checked,
    participants: checked.participants.map((one) => ({
      ...one,
      backendHash: one.backendHash || ownHash,
    })),
    decider,
    fingerprint: checkDecider(request.fingerprint, "fingerprint"),
    declaresDistributed: request.txnLocal === false,
    trigger: "cleanup",
  };
}

/** A prepare writes each unchanged key in one batch with the record, which takes two steps. */
export function tooManyKeys(txnId: string): LockdApiError {
  const limit = `${batchStepsMax - 2} of them, or fewer if their states are large`;
  const detail = `transaction ${txnId} holds too many unchanged keys; a prepare takes ${limit}`;
  return failure("invalid_body", detail);
}

function checkDecider(decider: string | undefined, noun = "decider"): string | undefined {
  if (decider === undefined || isDecider(decider)) return decider;
  const detail = `a ${noun} must be 1 to ${deciderLengthMax} visible ASCII characters`;
  throw failure("invalid_body", detail);
}

export function checkApply(state: Outcome, request: ApplyRequest): CheckedRequest<Outcome> {
  return { txnId: checkTxnId(request.txnId), state, ...checkCommonFields(request) };
}

function checkCommonFields(request: DecideRequest) {
  const tcTerm = checkWholeNumber(request.tcTerm, "the term");
  const expiresAtMs = checkWholeNumber(request.expiresAtUnix, "the expiry") * 1000;
  const { participants: named = [] } = request;
  if (named.length > txnParticipantsMax) throw tooManyParticipants(checkTxnId(request.txnId));
  const participants = named.map(checkParticipant);
  const declared = declaresDistributed(request);
  return {
    participants,
    expiresAtMs,
    tcTerm,
    declaresDistributed: declared,
    trigger: "client",
  } as const;
}

/** A non-negative whole number; 0 when absent. */
function checkWholeNumber(raw: number | string | undefined, what: string): number {
  if (raw === undefined || raw === "") return 0;
  const value = typeof raw === "number" ? raw : /^\d+$/.test(raw.trim()) ? Number(raw) : Number.NaN;
  if (!Number.isSafeInteger(value) || value < 0) {
    throw failure("invalid_body", `${what} must be a whole number from 0 to 2^53-1`);
  }
  return value;
}

/** A key keeps its case and its namespace prefix, which only its own island can judge. */
function checkParticipant(raw: TxnParticipant): Participant {
  const trimmed = raw.namespace?.trim() ?? "";
  if (trimmed === "") throw failure("invalid_namespace", "a participant without a namespace");
  const namespace = normalizeNamespace(trimmed, trimmed);
  const text = raw.key?.trim() ?? "";
  if (text === "") throw failure("invalid_key", "a participant without a key");
  const key =
    orUndefined(() => normalizeKey(text, true)) ??
    normalizeKey(acquiredKeyText(text, namespace), true);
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

/**
 * The request with the participants of this island under the keys that the store has them by.
 * @throws store errors
 */
export async function withStoredKeys<State extends TxnState>(
  { keys: { lookup }, settings }: Pick<TxnServices, "keys" | "settings">,
  request: CheckedRequest<State>,
): Promise<CheckedRequest<State>> {
  // A prepare must fail for a key that was lost, and not pass for another that is still held.
  const isMeant = (record: KeyRecord): boolean =>
    request.decider === undefined ? record.lease?.txnId === request.txnId : exists(record);
  const participants: Participant[] = [];
  for (const one of request.participants) {
    if (!isLocal(settings, one) || lookup.plain(one) !== undefined) participants.push(one);
    else participants.push({ ...one, key: keyOf(one.key, await lookup.read(one, isMeant)) });
  }
  return { ...request, participants };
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
  const decider = checkDecider(request.decider);
  return { state, inDoubt: request.inDoubt ?? false, after: request.cursor, limit, decider };
}
