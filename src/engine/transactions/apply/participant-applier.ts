/**
 * Applies a transaction's outcome to keys, messages and message states. Every step is idempotent,
 * so it can be interrupted anywhere and repeated.
 */

import { failure, LockdError } from "../../../api/errors.ts";
import type { ExpectedParticipant } from "../../../api/transactions.ts";
import { pause, unasked } from "../../../ports/clock.ts";
import { type KeyRecord, lacksChanges, recordName } from "../../keys/key-record.ts";
import { discarded, runningLease } from "../../keys/leases/lease-rules.ts";
import { committed } from "../../keys/leases/release.ts";
import { withStaged } from "../../keys/state/stage.ts";
import type { Cleaned } from "../../keys/transition.ts";
import type { ParticipantStatus } from "../../queues/message-transactions.ts";
import {
  BatchBuilder,
  BatchTooLarge,
  type View,
  type Write,
  writesOf,
} from "../../records/decision.ts";
import { isDamage } from "../../store-failure.ts";
import type { TxnServices } from "../dependencies.ts";
import type { Trigger } from "../txn-meter.ts";
import {
  type DecidedOutcome,
  isKey,
  isLocal,
  messagePart,
  notLocal,
  type Participant,
  type TxnRecord,
} from "../txn-record.ts";

/** Attempts to apply an outcome to participants before it is left to recovery. */
const attemptsMax = 3;

/** Milliseconds before the second attempt; doubled for each one after it. */
const attemptPauseMs = 50;

interface ApplyReport {
  /** Participants that need no further attempt. */
  readonly done: Participant[];
  readonly failed: { readonly participant: Participant; readonly error: unknown }[];
  retries: number;
}

/** The rights of its caller were checked for `participants`, but not for `expected`. */
interface ExpectingRequest {
  readonly txnId: string;
  readonly participants?: readonly Participant[];
  readonly expected?: readonly ExpectedParticipant[] | undefined;
}

type Dependencies = Pick<TxnServices, "clock" | "settings" | "keys" | "messages" | "meter">;

export class ParticipantApplier {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * The writes that apply an outcome to participants on this island.
   * @throws queue_message_lease_mismatch when a message no longer belongs to the transaction
   */
  writes(
    view: View,
    outcome: DecidedOutcome,
    participants: readonly Participant[],
  ): readonly Write[] {
    const { keys: repository } = this.#deps;
    const batch = new BatchBuilder(view);
    const keys = participants.filter(isKey);
    const names = keys.map(({ namespace, key }) => recordName(namespace, key));
    const { nowMs } = view;
    const records = batch.readAll(names.map((name) => repository.ref(name)));
    for (const [at, record] of records.entries()) {
      const next = applyToKey(record, outcome, nowMs);
      if (next !== undefined) batch.add([repository.put(batch, names[at] ?? "", record, next)]);
    }
    this.#readAhead(batch, participants, outcome);
    // Messages after keys: a consumer woken by a message must see the keys committed with it.
    for (const participant of participants) {
      if (isKey(participant)) continue;
      batch.add(writesOf(this.#deps.messages().applyOutcome(batch, participant, outcome)));
    }
    return batch.writes;
  }

  /**
   * Applies the outcome to participants on this island, in one batch if possible, so that it is
   * never seen half applied. One participant's failure does not stop the others. A message that no
   * longer belongs to the transaction is a failure for a client, and counts as done otherwise.
   */
  async apply(
    outcome: DecidedOutcome,
    participants: readonly Participant[],
    trigger: Trigger,
  ): Promise<ApplyReport> {
    const { meter } = this.#deps;
    const report: ApplyReport = { done: [], failed: [], retries: 0 };
    await this.#applyTogether(outcome, participants, trigger, report);
    const { state } = outcome;
    meter.count("txn.apply.applied", [state], report.done.length);
    meter.count("txn.apply.failed", [state], report.failed.length);
    meter.count("txn.apply.retries", [state], report.retries);
    return report;
  }

  /**
   * The writes that keep the keys of a transaction that is being prepared beyond their leases. An
   * explicit lease with staged changes lasts until the outcome is known, so a key without changes
   * gets an empty one. @throws txn_conflict if a key or a message is no longer the transaction's
   */
  holdWrites(view: View, txnId: string, participants: readonly Participant[]): readonly Write[] {
    const { keys: repository, settings } = this.#deps;
    const lost = ({ namespace, key }: Participant): Error =>
      failure("txn_conflict", `transaction ${txnId} does not hold ${namespace}/${key} any more`);
    this.#readAhead(view, participants);
    for (const one of participants) {
      if (!isLocal(settings, one)) throw notLocal(txnId);
      const { now = "staged", explicit } = this.messageStatus(view, one, txnId) ?? {};
      // An implicit delivery is acked and redelivered without a look at any transaction.
      if (now !== "staged" && !(now === "leased" && explicit === true)) throw lost(one);
    }
    const keys = participants.filter(isKey);
    const refOf = ({ namespace, key }: Participant) => repository.ref(recordName(namespace, key));
    const records = view.readAll(keys.map(refOf));
    return keys.flatMap((one, at) => {
      const record = records[at];
      const lease = record && runningLease(record, view.nowMs);
      if (record === undefined || lease?.txnId !== txnId) throw lost(one);
      if (lease.shared === true) throw notLocal(txnId);
      if (lease.explicit && record.staged !== undefined) return [];
      const explicit = { ...record, lease: { ...lease, explicit: true } };
      const held = withStaged(explicit, { txnId }, {}, view.nowMs);
      return repository.put(view, refOf(one).name, record, { record: held, garbage: [] });
    });
  }

  /** The first message on this island that no longer belongs to the transaction. */
  firstLost(view: View, { txnId, participants }: TxnRecord): Participant | undefined {
    this.#readAhead(view, participants);
    return participants.find((participant) => {
      if (!isLocal(this.#deps.settings, participant)) return false;
      const now = this.messageStatus(view, participant, txnId)?.now;
      return now !== undefined && now !== "staged" && now !== "leased";
    });
  }

  /** The first expected participant that the transaction lacks, wholly or in part. */
  firstMissing(
    view: View,
    txn: TxnRecord | undefined,
    { txnId, participants = [], expected = [] }: ExpectingRequest,
  ): ExpectedParticipant | undefined {
    const nameOf = ({ namespace, key }: ExpectedParticipant): string => recordName(namespace, key);
    // A message joins in the write that stages or delivers it, but an unchanged key never does.
    const known = new Set(
      [...(txn?.participants ?? []), ...participants.filter(isKey)].map(nameOf),
    );
    const unknown = expected.find((one) => !known.has(nameOf(one)));
    if (unknown !== undefined) return unknown;
    const keys = expected.filter(isKey);
    const records = view.readAll(keys.map((one) => this.#deps.keys.ref(nameOf(one))));
    return keys.find(({ changes, leaseId }, at) => {
      const record = records[at];
      // A binding outlives the release of its lease, but not its expiry.
      if (!changes && leaseId !== undefined && record?.binding?.leaseId === leaseId) return false;
      return record?.lease?.txnId !== txnId || lacksChanges(record, changes);
    });
  }

  /** The status of a message participant; undefined for keys and message states. */
  messageStatus(
    view: View,
    participant: Participant,
    txnId: string,
  ): ParticipantStatus | undefined {
    if (isKey(participant)) return undefined;
    return this.#deps.messages().statusOf(view, participant, txnId);
  }

  #readAhead(view: View, participants: readonly Participant[], outcome?: DecidedOutcome): void {
    const messages = participants.filter((one) => !isKey(one) && isLocal(this.#deps.settings, one));
    if (messages.length > 1) this.#deps.messages().readAhead(view, messages, outcome);
  }

  async #applyTogether(
    outcome: DecidedOutcome,
    participants: readonly Participant[],
    trigger: Trigger,
    report: ApplyReport,
  ): Promise<void> {
    if (participants.length === 0) return;
    const error = await this.#writeWithRetries(outcome, participants, report);
    const groups = isSeparable(error) ? split(participants, error) : [];
    if (error === undefined) report.done.push(...participants);
    else if (groups.length > 1) {
      for (const group of groups) await this.#applyTogether(outcome, group, trigger, report);
    } else if (trigger !== "client" && codeOf(error) === "queue_message_lease_mismatch") {
      // A committed transaction lost a message to a redelivery; that can only be reported.
      for (const { namespace, key } of outcome.state === "commit" ? participants : []) {
        const { meter } = this.#deps;
        meter.count("txn.heuristic");
        meter.log("error", "txn.heuristic", { txn_id: outcome.txnId, namespace, key });
      }
      report.done.push(...participants);
    } else {
      report.failed.push(...participants.map((participant) => ({ participant, error })));
    }
  }

  /** Writes the batch, retrying transient errors. Returns the last error, or undefined. */
  async #writeWithRetries(
    outcome: DecidedOutcome,
    participants: readonly Participant[],
    report: ApplyReport,
  ): Promise<unknown> {
    const { keys, clock } = this.#deps;
    for (let attempt = 1; ; attempt += 1) {
      try {
        await keys.records.change((view) => {
          const writes = this.writes(view, outcome, participants);
          return { kind: "write", writes, result: undefined };
        });
        return undefined;
      } catch (error) {
        if (isSeparable(error) || attempt >= attemptsMax) return error;
        report.retries += 1;
        await pause(unasked(clock), attemptPauseMs * 2 ** (attempt - 1));
      }
    }
  }
}

/**
 * The key after the outcome, or undefined if it holds nothing of the transaction: the outcome was
 * applied before, or another transaction has the key by now. Idempotent.
 */
function applyToKey(
  record: KeyRecord | undefined,
  { txnId, state }: DecidedOutcome,
  nowMs: number,
): Cleaned | undefined {
  if (record === undefined) return undefined;
  const { staged, lease } = record;
  const owner = staged === undefined ? lease?.txnId : staged.txnId;
  if (owner !== txnId) return undefined;
  return state === "commit" ? committed(record, nowMs) : discarded(record, nowMs);
}

/** True for errors that a retry cannot fix but that splitting the participants may isolate. */
export function isSeparable(error: unknown): boolean {
  return (
    error instanceof BatchTooLarge ||
    isDamage(error) ||
    codeOf(error) === "queue_message_lease_mismatch"
  );
}

/**
 * Splits the participants after a failed batch. A batch that was too large is halved. Otherwise the
 * keys stay together, and each message goes alone with its state. One group: no split is possible.
 */
function split(
  participants: readonly Participant[],
  error: unknown,
): readonly (readonly Participant[])[] {
  const keys = participants.filter(isKey);
  const units = new Map<string, Participant[]>();
  // Keys first: a consumer woken by a message must see the keys committed with it.
  for (const one of new Set([...keys, ...participants])) {
    units.set(unitOf(one), [...(units.get(unitOf(one)) ?? []), one]);
  }
  const groups = [...units.values()];
  if (error instanceof BatchTooLarge && groups.length > 1) {
    const half = Math.ceil(groups.length / 2);
    return [groups.slice(0, half).flat(), groups.slice(half).flat()];
  }
  const isMixed = keys.length > 0 && keys.length < participants.length;
  return isMixed ? [keys, ...groups.filter(([one]) => one && !keys.includes(one))] : groups;
}

/** A message and its state are one unit: where the message fails, its state is not touched. */
function unitOf({ namespace, key }: Participant): string {
  return `${namespace}/${key.replace(messagePart, "$1$2")}`;
}

function codeOf(error: unknown): string {
  return error instanceof LockdError ? error.code : "";
}
