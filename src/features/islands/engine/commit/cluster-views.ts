/** Adds what the votes and the other islands say to the views of transactions. */
import { type Caller, isAllowed } from "../../../../api/access.ts";
import { failure } from "../../../../api/errors.ts";
import type { Islands } from "../../../../api/islands.ts";
import { coordinatorPermissions } from "../../../../api/operations/transactions.ts";
import type * as api from "../../../../api/transactions.ts";
import { type RestoreMark, readRestoreMark } from "../../../../engine/records/store-mark.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import type { LocalLayers } from "../../../../engine/transactions/distributed-commit.ts";
import { explainMarker, summaryOf } from "../../../../engine/transactions/explain/explain-txn.ts";
import { isDecided, isLocal, type TxnRecord } from "../../../../engine/transactions/txn-record.ts";
import { birthOf } from "../../../../engine/txn-ids.ts";
import { islandProblems, voterIn } from "../../api/island-health.ts";
import { isAlone } from "../consensus/voters.ts";
import type { DistributedRouter } from "./distributed-router.ts";
import { explainDistributed, restoredText, waitReasonOf } from "./explain-distributed.ts";
import type { ServedIsland } from "./island-code.ts";

interface Dependencies extends Pick<LocalLayers, "store" | "settings" | "keys" | "log" | "leased"> {
  readonly distributed: Pick<DistributedRouter, "checkCluster">;
  readonly islands: () => Pick<Islands, "status">;
  readonly served: () => ServedIsland | undefined;
}

export class ClusterViews {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Adds the transactions on which this island has only voted. */
  async *summaries(
    records: AsyncIterable<TxnRecord | api.DamagedTxn>,
    after: string | undefined,
  ): AsyncGenerator<api.TxnSummary | api.DamagedTxn> {
    const unlearned = this.#deps.served()?.island.unlearned.overdue();
    const ids = [...(unlearned?.keys() ?? [])].filter((txnId) => txnId > (after ?? ""));
    ids.sort().reverse();
    const voted = (txnId = ""): api.TxnSummary =>
      voteOnlySummary(txnId, unlearned?.get(txnId)?.votedAtMs ?? 0);
    for await (const record of records) {
      const { txnId } = record;
      while ((ids.at(-1) ?? txnId) < txnId) yield voted(ids.pop());
      if (ids.at(-1) === txnId) ids.pop();
      yield "detail" in record ? record : this.#summary(record, unlearned?.get(txnId)?.votedAtMs);
    }
    while (ids.length > 0) yield voted(ids.pop());
  }

  /** Adds what each distributed transaction in doubt is waiting for. */
  async withReasons(all: readonly api.TxnSummary[]): Promise<readonly api.TxnSummary[]> {
    const waits = ({ shared, inDoubt }: api.TxnSummary): boolean => shared === true && inDoubt;
    if (!all.some(waits)) return all;
    const status = await this.#deps.islands().status({});
    const problems = islandProblems(status);
    const awaited = waitReasonOf(problems.find(({ blocks }) => blocks));
    return all.map((txn) => {
      if (!waits(txn)) return txn;
      if (txn.state === "pending") return { ...txn, waitsFor: awaited };
      const behind = txn.participants
        .filter(({ applied }) => !applied)
        .map((one) => (isLocal(this.#deps.settings, one) ? "this island" : voterIn(status, one)));
      return { ...txn, waitsFor: [...new Set(behind)].join(", ") };
    });
  }

  /** Completes what this store's record or marker says. @throws txn_not_found */
  async explain(
    request: api.ExplainRequest & { readonly txnId: string },
    stored: api.TxnExplanation | undefined,
    caller: Caller | undefined,
  ): Promise<api.TxnExplanation> {
    const { store, log, keys, distributed, settings, leased } = this.#deps;
    const { txnId } = request;
    const own =
      stored?.shared === true ? afterRestore(stored, await readRestoreMark(store)) : stored;
    if (request.clusterId !== undefined) {
      distributed.checkCluster(request.clusterId);
      // A local transaction that happens to have the same id is a different transaction.
      if (own?.shared === true) return own;
      throw failure("txn_not_found", `this island holds nothing of transaction ${txnId}`);
    }
    const status = await this.#deps.islands().status({});
    const { config } = status;
    const served = this.#deps.served();
    // Every release asks about its lease's id, and local work must not wait for other islands.
    const isLeasedHere = leased.expiresAtMs(txnId) > 0 && leased.isDistributed(txnId) !== true;
    const isLocalOne = own === undefined && (request.txnLocal === true || isLeasedHere);
    const pollsCluster = served && config && !isLocalOne;
    if ((config !== undefined && isAlone(config)) || (own === undefined && !pollsCluster)) {
      return own ?? explainMarker(await log.requireMarker(txnId), []);
    }
    const { islands, voters } = pollsCluster
      ? await served.pollCluster(config, txnId, own)
      : { islands: [{ backendHash: settings.backendHash, found: own }], voters: [] };
    const explanation = explainDistributed({
      txnId,
      status,
      islands,
      voters,
      nowMs: keys.nowMs(),
    });
    if (isAllowed(caller, coordinatorPermissions())) return explanation;
    // The details from other islands were fetched with the server's rights, which the caller lacks.
    const participants = explanation.participants.map((one) =>
      isLocal(this.#deps.settings, one)
        ? one
        : { ...one, owner: undefined, fencingToken: undefined },
    );
    return { ...explanation, participants };
  }

  #summary(record: TxnRecord, votedAtMs: number | undefined): api.TxnSummary {
    const summary = summaryOf(record, this.#deps.keys.nowMs());
    if (record.shared !== true || !(summary.inDoubt || votedAtMs !== undefined)) return summary;
    const sinceMs = isDecided(record)
      ? record.decidedAtMs
      : Math.min(record.expiresAtMs, votedAtMs ?? record.expiresAtMs);
    const inDoubtSinceUnix = toSeconds(sinceMs);
    return { ...summary, inDoubt: summary.inDoubt || !isDecided(record), inDoubtSinceUnix };
  }
}

/** A transaction of which this island holds nothing but its vote. */
function voteOnlySummary(txnId: string, votedAtMs: number): api.TxnSummary {
  const votedAtUnix = toSeconds(votedAtMs);
  return {
    txnId,
    state: "pending",
    participants: [],
    tcTerm: 0,
    inDoubt: true,
    shared: true,
    createdAtUnix: birthOf(txnId),
    updatedAtUnix: votedAtUnix,
    expiresAtUnix: votedAtUnix,
    inDoubtSinceUnix: votedAtUnix,
  };
}

/**
 * Notes that the store was restored while a distributed transaction was under way. What the store
 * recorded from then on says nothing about the changes that the backup or the restore left out.
 */
function afterRestore(txn: api.TxnExplanation, mark: RestoreMark | undefined): api.TxnExplanation {
  if (mark === undefined) return txn;
  const restoredAtUnix = toSeconds(mark.restoredAtMs);
  const { txnId, decidedAtUnix = restoredAtUnix } = txn;
  if (birthOf(txnId) > restoredAtUnix || decidedAtUnix < restoredAtUnix) return txn;
  const restoredFromUnix = toSeconds(mark.createdAtMs);
  const story = [...txn.story, `this store ${restoredText(restoredFromUnix)}`];
  return { ...txn, restoredFromUnix, story };
}
