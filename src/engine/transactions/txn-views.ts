/** Lists and explains transactions. Changes nothing. */
import { failure } from "../../api/errors.ts";
import { islandProblems, voterName } from "../../api/island-health.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { isAllowed } from "../../api/operations/operation.ts";
import { toCoordinate } from "../../api/operations/transactions.ts";
import type * as api from "../../api/transactions.ts";
import { readRestoreMark } from "../backup/restore-mark.ts";
import { birthOf } from "../consensus/acceptor-state.ts";
import { isAlone } from "../consensus/voters.ts";
import { recordName } from "../keys/key-record.ts";
import { txnReplayRecordsMax } from "../limits.ts";
import { scanPages, unlessDamaged } from "../store-failure.ts";
import type { AcrossIslands } from "./across-islands.ts";
import type { Applier } from "./applier.ts";
import { checkList, checkTxnId } from "./checked-txn.ts";
import { awaitedOf, explainShared } from "./explain-shared.ts";
import {
  afterRestore,
  explainMarker,
  explainRecord,
  keyStanding,
  participantStory,
  summaryOf,
} from "./explain-txn.ts";
import { decodeTxn } from "./txn-codec.ts";
import { isLocal, type TxnParts } from "./txn-parts.ts";
import { isDecided, type Participant, type TxnRecord, txnName, txnPrefix } from "./txn-record.ts";

export class TxnViews {
  readonly #parts: TxnParts;
  readonly #applier: Applier;
  readonly #across: AcrossIslands;

  constructor(parts: TxnParts, applier: Applier, across: AcrossIslands) {
    this.#parts = parts;
    this.#applier = applier;
    this.#across = across;
  }

  async list(request: api.TxnListRequest): Promise<api.TxnListResult> {
    const { state, inDoubt, after, limit } = checkList(request);
    const found: api.TxnSummary[] = [];
    const damaged: api.DamagedTxn[] = [];
    let cursor: string | undefined;
    for await (const txn of this.#all(after)) {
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
    const { options, chaser } = this.#parts;
    const unheard = chaser()?.overdue() ?? new Map<string, number>();
    const ids = [...unheard.keys()].filter((txnId) => txnId > (after ?? ""));
    ids.sort().reverse();
    const voted = (txnId = ""): api.TxnSummary => onlyVoted(txnId, unheard.get(txnId) ?? 0);
    const from = { limit: txnReplayRecordsMax, after: after && txnName(after) };
    for await (const page of scanPages(options.store, txnPrefix, from)) {
      for (const { name, bytes } of page) {
        const txnId = name.slice(txnPrefix.length);
        while ((ids.at(-1) ?? txnId) < txnId) yield voted(ids.pop());
        if (ids.at(-1) === txnId) ids.pop();
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        if ("damage" in read) yield { txnId, detail: read.damage };
        else yield this.#summary(read.value, unheard.get(txnId));
      }
    }
    while (ids.length > 0) yield voted(ids.pop());
  }

  #summary(record: TxnRecord, votedAtUnix: number | undefined): api.TxnSummary {
    const participants = record.participants.map(shown);
    const summary = summaryOf({ ...record, participants }, this.#parts.shell.nowUnix());
    if (record.shared !== true || !(summary.inDoubt || votedAtUnix !== undefined)) return summary;
    const inDoubtSinceUnix = isDecided(record)
      ? Math.floor(record.decidedAtMs / 1000)
      : Math.min(record.expiresAtUnix, votedAtUnix ?? record.expiresAtUnix);
    return { ...summary, inDoubt: summary.inDoubt || !isDecided(record), inDoubtSinceUnix };
  }

  async #withReasons(all: readonly api.TxnSummary[]): Promise<readonly api.TxnSummary[]> {
    const waits = ({ shared, inDoubt }: api.TxnSummary): boolean => shared === true && inDoubt;
    if (!all.some(waits)) return all;
    const troubles = islandProblems(await this.#across.islands.status({}));
    const awaited = awaitedOf(troubles.find(({ blocks }) => blocks));
    return all.map((txn) => {
      if (!waits(txn)) return txn;
      if (txn.state === "pending") return { ...txn, waitsFor: awaited };
      const behind = txn.participants
        .filter(({ applied }) => !applied)
        .map((one) => (isLocal(this.#parts, one) ? "this island" : voterName(one)));
      return { ...txn, waitsFor: [...new Set(behind)].join(", ") };
    });
  }

  async explain(request: api.ExplainRequest, call?: LockdCall): Promise<api.TxnExplanation> {
    const txnId = checkTxnId(request.txnId);
    const { log, shell, shared, settings, leased } = this.#parts;
    const own = await this.#own(txnId);
    if (request.clusterId !== undefined) {
      shared().checkCluster(request.clusterId);
      // A local transaction of the same id is another one.
      if (own?.shared === true) return own;
      throw failure("txn_not_found", `this island holds nothing of transaction ${txnId}`);
    }
    if (own !== undefined && own.shared !== true) return own;
    const status = await this.#across.islands.status({});
    const { config } = status;
    const { island, code } = this.#across;
    // Every release asks this of its lease's id, and local work must not wait for other islands.
    const isLeasedHere = leased.expiresAtUnix(txnId) > 0 && leased.isShared(txnId) !== true;
    const isLocalOne = own === undefined && (request.txnLocal === true || isLeasedHere);
    const reaches = island && code && config && !isLocalOne;
    if ((config !== undefined && isAlone(config)) || (own === undefined && !reaches)) {
      return own ?? explainMarker(await log.remembered(txnId), []);
    }
    const { islands, voters } = reaches
      ? await code.askAround(island, config, txnId, own)
      : { islands: [{ backendHash: settings.backendHash, found: own }], voters: [] };
    const story = explainShared({ txnId, status, islands, voters, nowUnix: shell.nowUnix() });
    if (isAllowed(call?.caller, toCoordinate())) return story;
    // The caller's rights end at this island, and the server's own have fetched the rest.
    const participants = story.participants.map((one) =>
      isLocal(this.#parts, one) ? one : { ...one, owner: undefined, fencingToken: undefined },
    );
    return { ...story, participants };
  }

  /** What this island has recorded or remembers. */
  async #own(txnId: string): Promise<api.TxnExplanation | undefined> {
    const { log, shell } = this.#parts;
    const known = (await log.find(txnId)) ?? (await log.findMarker(txnId));
    if (known === undefined) return undefined;
    const stories = await Promise.all(
      known.participants.map((one) => this.#story(txnId, shown(one))),
    );
    const txn =
      "decidedAtUnix" in known
        ? explainMarker(known, stories)
        : explainRecord(known, stories, shell.nowUnix());
    if (known.shared !== true) return txn;
    return afterRestore(txn, await readRestoreMark(this.#parts.options.store));
  }

  async #story(txnId: string, participant: Participant): Promise<api.TxnParticipantStory> {
    // This island has no records of participants on other islands.
    if (!isLocal(this.#parts, participant)) {
      return participantStory(participant, { now: "elsewhere" });
    }
    const { shell } = this.#parts;
    const standing = await shell.records.change((view) => ({
      kind: "keep",
      answer: this.#applier.standing(view, participant, txnId),
    }));
    if (standing !== undefined) return participantStory(participant, standing);
    const record = await shell.read(recordName(participant.namespace, participant.key));
    return participantStory(participant, keyStanding(txnId, record));
  }
}

/** A transaction of which this island holds nothing but its vote. */
function onlyVoted(txnId: string, votedAtUnix: number): api.TxnSummary {
  return {
    ...{ txnId, state: "pending", participants: [], tcTerm: 0, inDoubt: true, shared: true },
    createdAtUnix: birthOf(txnId),
    ...{ updatedAtUnix: votedAtUnix, expiresAtUnix: votedAtUnix, inDoubtSinceUnix: votedAtUnix },
  };
}

/** `staged` serves the check of rights, and is no part of an answer. */
function shown({ staged: _staged, ...participant }: Participant): Participant {
  return participant;
}
