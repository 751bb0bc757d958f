/** Lists and explains transactions. Changes nothing. */

import { anyNamespace, type Caller, isAllowed } from "../../../api/access.ts";
import { awaitedDecider } from "../../../api/deciders.ts";
import { failure } from "../../../api/errors.ts";
import type { Islands } from "../../../api/islands.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { coordinatorPermissions, decidePermissions } from "../../../api/operations/transactions.ts";
import type * as api from "../../../api/transactions.ts";
import { islandProblems, voterIn } from "../../../features/islands/api/island-health.ts";
import type { DistributedRouter } from "../../../features/islands/engine/commit/distributed-router.ts";
import {
  explainDistributed,
  waitReasonOf,
} from "../../../features/islands/engine/commit/explain-distributed.ts";
import type { ServedIsland } from "../../../features/islands/engine/commit/island-code.ts";
import { isAlone } from "../../../features/islands/engine/consensus/voters.ts";
import { recordName } from "../../keys/key-record.ts";
import { txnReplayRecordsMax } from "../../limits.ts";
import { readRestoreMark } from "../../records/store-mark.ts";
import { scanPages, unlessDamaged } from "../../store-failure.ts";
import { toSeconds } from "../../time/seconds.ts";
import { birthOf, checkTxnId } from "../../txn-ids.ts";
import type { ParticipantApplier } from "../apply/participant-applier.ts";
import { checkList } from "../checked-txn.ts";
import type { TxnServices } from "../dependencies.ts";
import { decodeTxn } from "../txn-codec.ts";
import {
  isDecided,
  isLocal,
  type Participant,
  type TxnRecord,
  txnName,
  txnPrefix,
} from "../txn-record.ts";
import type { LeasedTxns } from "../txn-scope.ts";
import {
  afterRestore,
  describeParticipant,
  explainMarker,
  explainRecord,
  keyStatusIn,
  summaryOf,
} from "./explain-txn.ts";

interface Dependencies extends Pick<TxnServices, "store" | "settings" | "keys" | "log"> {
  readonly participants: Pick<ParticipantApplier, "messageStatus">;
  readonly distributed: Pick<DistributedRouter, "checkCluster">;
  readonly leased: LeasedTxns;
  readonly islands: () => Pick<Islands, "status">;
  readonly served: () => ServedIsland | undefined;
}

export class TxnViews {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  async list(request: api.TxnListRequest, caller?: Caller): Promise<api.TxnListResult> {
    const { state, inDoubt, after, limit, decider } = checkList(request);
    // A listing by decider takes no right to read, so it shows only what its caller may decide.
    const isForDecider = (txn: api.TxnSummary | api.DamagedTxn): boolean =>
      "state" in txn &&
      awaitedDecider(txn) === decider &&
      isAllowed(caller, decidePermissions(txn.participants, anyNamespace));
    const found: api.TxnSummary[] = [];
    const damaged: api.DamagedTxn[] = [];
    let cursor: string | undefined;
    for await (const txn of this.#all(after)) {
      if (decider !== undefined && !isForDecider(txn)) continue;
      if ("detail" in txn) damaged.push(txn);
      else if ((state ?? txn.state) === txn.state && (!inDoubt || txn.inDoubt)) found.push(txn);
      if (found.length + damaged.length < limit) continue;
      cursor = txn.txnId;
      break;
    }
    return { transactions: await this.#withReasons(found), damaged, cursor };
  }

  /** In the order of their ids: the records, and what this island has only voted on. */
  async *#all(after: string | undefined): AsyncGenerator<api.TxnSummary | api.DamagedTxn> {
    const { store, served } = this.#deps;
    const unlearned = served()?.island.unlearned.overdue();
    const ids = [...(unlearned?.keys() ?? [])].filter((txnId) => txnId > (after ?? ""));
    ids.sort().reverse();
    const voted = (txnId = ""): api.TxnSummary =>
      voteOnlySummary(txnId, unlearned?.get(txnId)?.votedAtMs ?? 0);
    const from = { limit: txnReplayRecordsMax, after: after && txnName(after) };
    for await (const page of scanPages(store, txnPrefix, from)) {
      for (const { name, bytes } of page) {
        const txnId = name.slice(txnPrefix.length);
        while ((ids.at(-1) ?? txnId) < txnId) yield voted(ids.pop());
        if (ids.at(-1) === txnId) ids.pop();
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        if ("damage" in read) yield { txnId, detail: read.damage };
        else yield this.#summary(read.value, unlearned?.get(txnId)?.votedAtMs);
      }
    }
    while (ids.length > 0) yield voted(ids.pop());
  }

  #summary(record: TxnRecord, votedAtMs: number | undefined): api.TxnSummary {
    const participants = record.participants.map(withoutStaged);
    const summary = summaryOf({ ...record, participants }, this.#deps.keys.nowMs());
    if (record.shared !== true || !(summary.inDoubt || votedAtMs !== undefined)) return summary;
    const sinceMs = isDecided(record)
      ? record.decidedAtMs
      : Math.min(record.expiresAtMs, votedAtMs ?? record.expiresAtMs);
    const inDoubtSinceUnix = toSeconds(sinceMs);
    return { ...summary, inDoubt: summary.inDoubt || !isDecided(record), inDoubtSinceUnix };
  }

  async #withReasons(all: readonly api.TxnSummary[]): Promise<readonly api.TxnSummary[]> {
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

  async explain(request: api.ExplainRequest, call?: LockdCall): Promise<api.TxnExplanation> {
    const txnId = checkTxnId(request.txnId);
    const { log, keys, distributed, settings, leased } = this.#deps;
    const own = await this.#explainOwn(txnId);
    if (request.clusterId !== undefined) {
      distributed.checkCluster(request.clusterId);
      // A local transaction that happens to have the same id is a different transaction.
      if (own?.shared === true) return own;
      throw failure("txn_not_found", `this island holds nothing of transaction ${txnId}`);
    }
    if (own !== undefined && own.shared !== true) return own;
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
    if (isAllowed(call?.caller, coordinatorPermissions())) return explanation;
    // The details from other islands were fetched with the server's rights, which the caller lacks.
    const participants = explanation.participants.map((one) =>
      isLocal(this.#deps.settings, one)
        ? one
        : { ...one, owner: undefined, fencingToken: undefined },
    );
    return { ...explanation, participants };
  }

  /** Explains this island's record or marker. */
  async #explainOwn(txnId: string): Promise<api.TxnExplanation | undefined> {
    const { log, keys } = this.#deps;
    const known = (await log.find(txnId)) ?? (await log.findMarker(txnId));
    if (known === undefined) return undefined;
    const participants = await Promise.all(
      known.participants.map((one) => this.#describeParticipant(txnId, withoutStaged(one))),
    );
    const txn =
      "updatedAtMs" in known
        ? explainRecord(known, participants, keys.nowMs())
        : explainMarker(known, participants);
    if (known.shared !== true) return txn;
    return afterRestore(txn, await readRestoreMark(this.#deps.store));
  }

  async #describeParticipant(
    txnId: string,
    participant: Participant,
  ): Promise<api.TxnParticipantStory> {
    // This island has no records of participants on other islands.
    if (!isLocal(this.#deps.settings, participant)) {
      return describeParticipant(participant, { now: "elsewhere" });
    }
    const { keys } = this.#deps;
    const status = await keys.records.change((view) => ({
      kind: "keep",
      result: this.#deps.participants.messageStatus(view, participant, txnId),
    }));
    if (status !== undefined) return describeParticipant(participant, status);
    const record = await keys.read(recordName(participant.namespace, participant.key));
    return describeParticipant(participant, keyStatusIn(txnId, record));
  }
}

/** A transaction of which this island holds nothing but its vote. */
function voteOnlySummary(txnId: string, votedAtMs: number): api.TxnSummary {
  const votedAtUnix = toSeconds(votedAtMs);
  return {
    ...{ txnId, state: "pending", participants: [], tcTerm: 0, inDoubt: true, shared: true },
    createdAtUnix: birthOf(txnId),
    ...{ updatedAtUnix: votedAtUnix, expiresAtUnix: votedAtUnix, inDoubtSinceUnix: votedAtUnix },
  };
}

/** `staged` serves the check of rights, and is not part of a response. */
function withoutStaged({ staged: _staged, ...participant }: Participant): Participant {
  return participant;
}
