import { LockdApiError, LockdConfigError } from "../../api/errors.ts";
import type { ApplyRequest } from "../../api/transactions.ts";
import type { ClientBase } from "../client-base.ts";
import { given, txnInfo, txnStory } from "../results.ts";
import type { Call } from "../types.ts";
import type { TxnApi, TxnApplied, TxnDecision } from "./txn-types.ts";

/** Transactions by their ids. */
export function txnCalls(client: ClientBase): TxnApi {
  const transactions = () => client.lockd.transactions;
  const decide = (state: string) => async (r: TxnDecision, o?: Call) => {
    const send = (txnLocal: boolean | undefined) =>
      transactions().decide({ ...wireOf(r), state, txnLocal }, client.carrierCall(o));
    try {
      return await send(r.txnLocal);
    } catch (error) {
      // An id without participants takes rights in all namespaces, unless it is called local.
      const isNarrow = error instanceof LockdApiError && error.code === "namespace_forbidden";
      if (!isNarrow || r.txnLocal !== undefined || r.tcTerm !== undefined) throw error;
      if (await hasOtherIslands(client, o)) throw error;
      return await send(true);
    }
  };
  const apply = (state: "commit" | "rollback") => async (r: TxnApplied, o?: Call) =>
    await transactions().apply(state, wireOf(r), client.carrierCall(o));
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

/** A server that does not answer this is older than islands. */
function hasOtherIslands(client: ClientBase, o: Call | undefined): Promise<boolean> {
  return client.lockd.islands.status({}, client.carrierCall(o)).then(
    ({ config }) => (config?.islands.length ?? 0) > 1,
    (error: unknown) => !(error instanceof LockdApiError && error.status === 404),
  );
}

function checkedId(txnId: string): string {
  if (typeof txnId === "string" && txnId.trim() !== "") return txnId;
  throw new LockdConfigError("missing_txn_id", "a transaction call needs a transaction id");
}

function wireOf({ txnId, expiresAt, ...same }: TxnApplied): ApplyRequest {
  const { participants, tcTerm, targetBackendHash } = same;
  const expiresAtUnix = expiresAt && Math.ceil(expiresAt.getTime() / 1_000);
  return { txnId: checkedId(txnId), participants, expiresAtUnix, tcTerm, targetBackendHash };
}
