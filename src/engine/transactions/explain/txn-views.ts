/** Lists and explains transactions. Changes nothing. */

import { anyNamespace, type Caller, isAllowed } from "../../../api/access.ts";
import { awaitedDecider } from "../../../api/deciders.ts";
import { decidePermissions } from "../../../api/operations/transactions.ts";
import type * as api from "../../../api/transactions.ts";
import type { Pacer, ScanScheduler } from "../../../ports/scan-scheduler.ts";
import { recordName } from "../../keys/key-record.ts";
import { txnReplayRecordsMax } from "../../limits.ts";
import { scanPages, unlessDamaged } from "../../store-failure.ts";
import type { ParticipantApplier } from "../apply/participant-applier.ts";
import { checkList } from "../checked-txn.ts";
import type { TxnServices } from "../dependencies.ts";
import { decodeTxn } from "../txn-codec.ts";
import { isLocal, type Participant, type TxnRecord, txnName, txnPrefix } from "../txn-record.ts";
import {
  describeParticipant,
  explainMarker,
  explainRecord,
  keyStatusIn,
  summaryOf,
} from "./explain-txn.ts";

interface Dependencies extends Pick<TxnServices, "store" | "settings" | "keys" | "log"> {
  readonly scans: ScanScheduler;
  readonly participants: Pick<ParticipantApplier, "messageStatus">;
}

/** Turns the records after an id into the rows of a list, in the order of their ids. */
type Summarise = (
  records: AsyncIterable<TxnRecord | api.DamagedTxn>,
  after: string | undefined,
) => AsyncIterable<api.TxnSummary | api.DamagedTxn>;

export class TxnViews {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  async list(
    request: api.TxnListRequest,
    caller?: Caller,
    summarise: Summarise = (records) => this.#summaries(records),
  ): Promise<api.TxnListResult> {
    const { state, inDoubt, after, limit, decider } = checkList(request);
    // A listing by decider takes no right to read, so it shows only what its caller may decide.
    const isForDecider = (txn: api.TxnSummary | api.DamagedTxn): boolean =>
      "state" in txn &&
      awaitedDecider(txn) === decider &&
      isAllowed(caller, decidePermissions(txn.participants, anyNamespace));
    const found: api.TxnSummary[] = [];
    const damaged: api.DamagedTxn[] = [];
    let cursor: string | undefined;
    const pacer = this.#deps.scans.newPacer(caller?.identity);
    for await (const txn of summarise(this.#records(after, pacer), after)) {
      if (decider !== undefined && !isForDecider(txn)) continue;
      if ("detail" in txn) damaged.push(txn);
      else if ((state ?? txn.state) === txn.state && (!inDoubt || txn.inDoubt)) found.push(txn);
      if (found.length + damaged.length < limit) continue;
      cursor = txn.txnId;
      break;
    }
    return { transactions: found, damaged, cursor };
  }

  async *#summaries(records: Parameters<Summarise>[0]): ReturnType<Summarise> {
    const { keys } = this.#deps;
    for await (const one of records) yield "detail" in one ? one : summaryOf(one, keys.nowMs());
  }

  async *#records(
    after: string | undefined,
    pacer: Pacer,
  ): AsyncGenerator<TxnRecord | api.DamagedTxn> {
    const from = { limit: txnReplayRecordsMax, after: after && txnName(after) };
    for await (const page of scanPages(this.#deps.store, txnPrefix, from, pacer)) {
      for (const { name, bytes } of page) {
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        if ("damage" in read) yield { txnId: name.slice(txnPrefix.length), detail: read.damage };
        else yield { ...read.value, participants: read.value.participants.map(withoutStaged) };
      }
    }
  }

  /** Explains this store's record or marker; undefined if it has neither. */
  async explain(txnId: string): Promise<api.TxnExplanation | undefined> {
    const { log, keys } = this.#deps;
    const known = (await log.find(txnId)) ?? (await log.findMarker(txnId));
    if (known === undefined) return undefined;
    const participants = await Promise.all(
      known.participants.map((one) => this.#describeParticipant(txnId, withoutStaged(one))),
    );
    return "updatedAtMs" in known
      ? explainRecord(known, participants, keys.nowMs())
      : explainMarker(known, participants);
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

/** `staged` serves the check of rights, and is not part of a response. */
function withoutStaged({ staged: _staged, ...participant }: Participant): Participant {
  return participant;
}
