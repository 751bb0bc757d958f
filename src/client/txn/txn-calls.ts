import { LockdConfigError } from "../../api/errors.ts";
import type { ApplyRequest } from "../../api/transactions.ts";
import { copyOfTree } from "../arguments/copies.ts";
import { transportOptions } from "../calls/call-options.ts";
import type { Call } from "../calls/call-types.ts";
import type { ClientBase } from "../client-base.ts";
import { txnInfo, txnStory, withoutEmpty } from "../results.ts";
import { decideById } from "./by-id.ts";
import type { TcApi, TxnApi, TxnApplied, TxnDecision } from "./txn-types.ts";

/** `client.txn`: the calls on transactions that are known by their ids. */
export function txnCalls(client: ClientBase): TxnApi {
  const transactions = () => client.lockd.transactions;
  const decide = (state: string) => async (r: TxnDecision, o?: Call) => {
    const request = { ...requestOf(r), state, txnLocal: r.txnLocal, clusterId: r.clusterId };
    return await decideById(client.lockd, request, transportOptions(client, o));
  };
  const apply = (state: "commit" | "rollback") => async (r: TxnApplied, o?: Call) =>
    await transactions().apply(state, requestOf(r), transportOptions(client, o));
  return {
    prepare: decide("pending"),
    commit: decide("commit"),
    rollback: decide("rollback"),
    applyCommit: apply("commit"),
    applyRollback: apply("rollback"),
    replay: async (txnId, o) =>
      await transactions().replay({ txnId: checkedId(txnId) }, transportOptions(client, o)),
    resolve: async ({ txnId, state, force }, o) =>
      await transactions().resolve(
        { txnId: checkedId(txnId), state, force },
        transportOptions(client, o),
      ),
    list: async (r = {}, o) => {
      const { damaged, cursor, ...page } = await transactions().list(
        r,
        transportOptions(client, o),
      );
      return { transactions: page.transactions.map(txnInfo), damaged, ...withoutEmpty({ cursor }) };
    },
    explain: async (txnId, o) =>
      txnStory(
        await transactions().explain({ txnId: checkedId(txnId) }, transportOptions(client, o)),
      ),
  };
}

function checkedId(txnId: string): string {
  if (typeof txnId === "string" && txnId.trim() !== "") return txnId;
  throw new LockdConfigError("missing_txn_id", "a transaction call needs a transaction id");
}

function requestOf({ txnId, expiresAt, ...same }: TxnApplied): ApplyRequest {
  const { tcTerm, targetBackendHash } = same;
  const participants = copyOfTree(same.participants);
  const expiresAtUnix = expiresAt && Math.ceil(expiresAt.getTime() / 1_000);
  return { txnId: checkedId(txnId), participants, expiresAtUnix, tcTerm, targetBackendHash };
}

/** `client.tc`: the calls on the cluster of islands. */
export function tcCalls(client: ClientBase): TcApi {
  const { lockd } = client;
  const call = (o: Call | undefined) => transportOptions(client, o);
  return {
    islands: async (o) => await lockd.islands.status({}, call(o)),
    vote: async (r, o) => await lockd.islands.nameVoters(r, call(o)),
    leader: async (o) => await lockd.cluster.leader({}, call(o)),
    leaseAcquire: async (r, o) => await lockd.cluster.acquireLead(r, call(o)),
    leaseRenew: async (r, o) => await lockd.cluster.renewLead(r, call(o)),
    leaseRelease: async (r, o) => await lockd.cluster.releaseLead(r, call(o)),
    clusterAnnounce: async (r, o) => await lockd.cluster.announce(r, call(o)),
    clusterLeave: async (o) => await lockd.cluster.leave({}, call(o)),
    clusterList: async (o) => await lockd.cluster.members({}, call(o)),
    rmRegister: async (r, o) => await lockd.cluster.register(r, call(o)),
    rmUnregister: async (r, o) => await lockd.cluster.unregister(r, call(o)),
    rmList: async (o) => await lockd.cluster.registry({}, call(o)),
  };
}
