import { LockdConfigError } from "../../api/errors.ts";
import type {
  ApplyRequest,
  TxnExplanation,
  TxnParticipantStatus,
  TxnSummary,
} from "../../api/transactions.ts";
import { copyOfTree, withoutNulls } from "../arguments/copies.ts";
import type { Call } from "../calls/call-types.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { unknownIfAborted } from "../calls/outcome.ts";
import { dateOf, withoutEmpty } from "../calls/results.ts";
import { sentMessagesOf } from "../calls/sent-messages.ts";
import { callParameter, type Signatures } from "../calls/signatures.ts";
import { failuresOf, givingBack } from "../retry/recent-failures.ts";
import { decideById } from "./by-id.ts";
import type {
  TxnApi,
  TxnApplied,
  TxnDecision,
  TxnInfo,
  TxnParticipantInfo,
  TxnStory,
} from "./txn-types.ts";

const decisionParameters = [["decision", "object"], callParameter] as const;
const listOptions = { state: "text", inDoubt: "flag", cursor: "text", limit: "number" } as const;
const ofTxn = [["txnId", "text"], callParameter] as const;

export const txnSignatures = {
  prepare: decisionParameters,
  commit: decisionParameters,
  rollback: decisionParameters,
  applyCommit: decisionParameters,
  applyRollback: decisionParameters,
  resolve: decisionParameters,
  replay: ofTxn,
  explain: ofTxn,
  list: [["request?", listOptions], callParameter],
} as const satisfies Signatures<TxnApi>;

/** `client.txn`: the calls on transactions that are known by their ids. */
export function txnCalls(client: ClientBase): TxnApi {
  const transactions = () => client.lockd.transactions;
  const decide = (state: string) => async (decision: TxnDecision, options?: Call) => {
    const request = {
      ...requestOf(decision),
      state,
      txnLocal: decision.txnLocal,
      clusterId: decision.clusterId,
    };
    const call = client.callIn(request.txnId, options);
    const failures = state === "rollback" ? failuresOf(client.lockd) : undefined;
    const result = await givingBack(failures?.preceding(-Infinity), call, (limited) =>
      unknownIfAborted(limited, (noted) => decideById(client.lockd, request, noted)),
    );
    if (result.state !== "pending") {
      // The program knows the outcome, so it need not be told of it again.
      const sent = sentMessagesOf(client.options);
      sent.forget(decision.txnId);
      sent.endHold(decision.txnId);
    }
    const committed = result.state === "commit" && client.shared.sessionsByTxn.get(decision.txnId);
    for (const { lease } of committed || []) lease.warnOfDroppedAttachments();
    return result;
  };
  const apply = (state: "commit" | "rollback") => async (request: TxnApplied, options?: Call) =>
    await transactions().apply(state, requestOf(request), client.transportOptions(options));
  return {
    prepare: decide("pending"),
    commit: decide("commit"),
    rollback: decide("rollback"),
    applyCommit: apply("commit"),
    applyRollback: apply("rollback"),
    replay: async (txnId, options) =>
      await transactions().replay({ txnId: checkedId(txnId) }, client.transportOptions(options)),
    resolve: async ({ txnId, state, force }, options) =>
      await transactions().resolve(
        { txnId: checkedId(txnId), state, force },
        client.transportOptions(options),
      ),
    list: async (request = {}, options) => {
      const { damaged, cursor, ...page } = await transactions().list(
        request,
        client.transportOptions(options),
      );
      return { transactions: page.transactions.map(txnInfo), damaged, ...withoutEmpty({ cursor }) };
    },
    explain: async (txnId, options) =>
      txnStory(
        await transactions().explain({ txnId: checkedId(txnId) }, client.transportOptions(options)),
      ),
  };
}

function checkedId(txnId: string): string {
  if (typeof txnId === "string" && txnId.trim() !== "") return txnId;
  throw new LockdConfigError("missing_txn_id", "a transaction call needs a transaction id");
}

function requestOf({ txnId, expiresAt, ...same }: TxnApplied): ApplyRequest {
  const { tcTerm, targetBackendHash } = same;
  const copies = copyOfTree(same.participants);
  const participants = Array.isArray(copies)
    ? copies.map((participant) => withoutNulls(participant))
    : copies;
  const expiresAtUnix = expiresAt && Math.ceil(expiresAt.getTime() / 1_000);
  return { txnId: checkedId(txnId), participants, expiresAtUnix, tcTerm, targetBackendHash };
}

export function txnInfo(txn: TxnSummary): TxnInfo {
  return {
    txnId: txn.txnId,
    state: txn.state,
    participants: txn.participants.map(txnParticipant),
    createdAt: dateOf(txn.createdAtUnix),
    updatedAt: dateOf(txn.updatedAtUnix),
    expiresAt: dateOf(txn.expiresAtUnix),
    inDoubt: txn.inDoubt,
    shared: txn.shared === true,
    ...withoutEmpty({ decider: txn.decider, fingerprint: txn.fingerprint, waitsFor: txn.waitsFor }),
  };
}

export function txnStory(txn: TxnExplanation): TxnStory {
  return {
    txnId: txn.txnId,
    state: txn.state,
    record: txn.record,
    story: txn.story,
    ...withoutEmpty({ decider: txn.decider, fingerprint: txn.fingerprint, waitsFor: txn.waitsFor }),
    participants: txn.participants.map(({ now, owner, leaseExpiresAtUnix, ...participant }) => ({
      ...txnParticipant(participant),
      now,
      ...withoutEmpty({ owner, leaseExpiresAt: dateOf(leaseExpiresAtUnix) }),
    })),
    ...withoutEmpty({ createdAt: dateOf(txn.createdAtUnix), decidedAt: dateOf(txn.decidedAtUnix) }),
    expiresAt: dateOf(txn.expiresAtUnix),
  };
}

function txnParticipant(participant: TxnParticipantStatus): TxnParticipantInfo {
  const { namespace, key, backendHash, applied } = participant;
  return { namespace, key, applied, ...withoutEmpty({ backendHash }) };
}
