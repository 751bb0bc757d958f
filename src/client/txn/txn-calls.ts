import { LockdConfigError } from "../../api/errors.ts";
import type { ApplyRequest } from "../../api/transactions.ts";
import type { ClientBase } from "../client-base.ts";
import { given, txnInfo, txnStory } from "../results.ts";
import type { Call } from "../types.ts";
import { decideById } from "./by-id.ts";
import type { TxnApi, TxnApplied, TxnDecision } from "./txn-types.ts";

/** `client.txn`: the calls on transactions that are known by their ids. */
export function txnCalls(client: ClientBase): TxnApi {
  const transactions = () => client.lockd.transactions;
  const decide = (state: string) => async (r: TxnDecision, o?: Call) => {
    const request = { ...requestOf(r), state, txnLocal: r.txnLocal };
    return await decideById(client.lockd, request, client.carrierCall(o));
  };
  const apply = (state: "commit" | "rollback") => async (r: TxnApplied, o?: Call) =>
    await transactions().apply(state, requestOf(r), client.carrierCall(o));
  return {
    prepare: decide("pending"),
    commit: decide("commit"),
    rollback: decide("rollback"),
    applyCommit: apply("commit"),
    applyRollback: apply("rollback"),
    replay: async (txnId, o) =>
      await transactions().replay({ txnId: checkedId(txnId) }, client.carrierCall(o)),
    resolve: async ({ txnId, state, force }, o) =>
      await transactions().resolve(
        { txnId: checkedId(txnId), state, force },
        client.carrierCall(o),
      ),
    list: async (r = {}, o) => {
      const { damaged, cursor, ...page } = await transactions().list(r, client.carrierCall(o));
      return { transactions: page.transactions.map(txnInfo), damaged, ...given({ cursor }) };
    },
    explain: async (txnId, o) =>
      txnStory(await transactions().explain({ txnId: checkedId(txnId) }, client.carrierCall(o))),
  };
}

function checkedId(txnId: string): string {
  if (typeof txnId === "string" && txnId.trim() !== "") return txnId;
  throw new LockdConfigError("missing_txn_id", "a transaction call needs a transaction id");
}

function requestOf({ txnId, expiresAt, ...same }: TxnApplied): ApplyRequest {
  const { participants, tcTerm, targetBackendHash } = same;
  const expiresAtUnix = expiresAt && Math.ceil(expiresAt.getTime() / 1_000);
  return { txnId: checkedId(txnId), participants, expiresAtUnix, tcTerm, targetBackendHash };
}
