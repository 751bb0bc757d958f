/**
 * Applies a transaction's decision to keys, messages and message states. Every step is idempotent,
 * so it can be interrupted anywhere and repeated.
 */

import { LockdError } from "../../api/errors.ts";
import { type KeyRecord, recordName } from "../keys/key-record.ts";
import { discarded } from "../keys/leases/lease-rules.ts";
import { committed } from "../keys/leases/release.ts";
import { pause } from "../ports/clock.ts";
import {
  BatchBuilder,
  BatchTooLarge,
  type View,
  type Write,
  writesOf,
} from "../records/decision.ts";
import { isDamage } from "../store-failure.ts";
import type { Cleaned } from "../transition.ts";
import { type Decided, isLocal, type ParticipantStanding, type TxnParts } from "./txn-parts.ts";
import { isKey, messagePart, type Participant, type TxnRecord } from "./txn-record.ts";

/** Attempts to apply a decision to participants before it is left to recovery. */
const attemptsMax = 3;

/** Milliseconds before the second attempt; doubled for each one after it. */
const attemptPauseMs = 50;

interface ApplyReport {
  /** Participants that need no further attempt. */
  readonly done: Participant[];
  readonly failed: { readonly participant: Participant; readonly error: unknown }[];
  retries: number;
}

export class Applier {
  readonly #parts: TxnParts;

  constructor(parts: TxnParts) {
    this.#parts = parts;
  }

  /**
   * The writes that apply a decision to participants on this island.
   * @throws queue_message_lease_mismatch when a message no longer belongs to the transaction
   */
  applied(view: View, decided: Decided, participants: readonly Participant[]): readonly Write[] {
    const { shell } = this.#parts;
    const plan = new BatchBuilder(view);
    const keys = participants.filter(isKey);
    const names = keys.map(({ namespace, key }) => recordName(namespace, key));
    const nowUnix = Math.floor(view.nowMs / 1000);
    for (const [at, record] of plan.lookAll(names.map((name) => shell.ref(name))).entries()) {
      const next = applyToKey(record, decided, nowUnix);
      if (next !== undefined) plan.add([shell.put(names[at] ?? "", record, next)]);
    }
    // Messages after keys: a consumer woken by a message must see the keys committed with it.
    for (const participant of participants) {
      if (isKey(participant)) continue;
      plan.add(writesOf(this.#parts.messages().applied(plan, participant, decided)));
    }
    return plan.writes;
  }

  /**
   * Applies the decision to participants on this island, in one plan if possible, so that it is
   * never seen half applied. One participant's failure does not stop the others. With `isTolerant`,
   * messages that no longer belong to the transaction count as done.
   */
  async apply(
    decided: Decided,
    participants: readonly Participant[],
    isTolerant: boolean,
  ): Promise<ApplyReport> {
    const { meter } = this.#parts;
    const report: ApplyReport = { done: [], failed: [], retries: 0 };
    await this.#applyTogether(decided, participants, isTolerant, report);
    const { state } = decided;
    meter.count("txn.apply.applied", [state], report.done.length);
    meter.count("txn.apply.failed", [state], report.failed.length);
    meter.count("txn.apply.retries", [state], report.retries);
    return report;
  }

  /** The first message on this island that no longer belongs to the transaction. */
  firstLost(view: View, { txnId, participants }: TxnRecord): Participant | undefined {
    return participants.find((participant) => {
      if (!isLocal(this.#parts, participant)) return false;
      const now = this.standing(view, participant, txnId)?.now;
      return now !== undefined && now !== "staged" && now !== "leased";
    });
  }

  /** The status of a message participant; undefined for keys and message states. */
  standing(view: View, participant: Participant, txnId: string): ParticipantStanding | undefined {
    if (isKey(participant)) return undefined;
    return this.#parts.messages().standing(view, participant, txnId);
  }

  async #applyTogether(
    decided: Decided,
    participants: readonly Participant[],
    isTolerant: boolean,
    report: ApplyReport,
  ): Promise<void> {
    if (participants.length === 0) return;
    const error = await this.#persist(decided, participants, report);
    const parts = isAboutSome(error) ? separated(participants, error) : [];
    if (error === undefined) report.done.push(...participants);
    else if (parts.length > 1) {
      for (const part of parts) await this.#applyTogether(decided, part, isTolerant, report);
    } else if (isTolerant && codeOf(error) === "queue_message_lease_mismatch") {
      // A committed transaction lost a message to a redelivery; that can only be reported.
      for (const { namespace, key } of decided.state === "commit" ? participants : []) {
        const { meter } = this.#parts;
        meter.count("txn.heuristic");
        meter.log("error", "txn.heuristic", { txn_id: decided.txnId, namespace, key });
      }
      report.done.push(...participants);
    } else {
      report.failed.push(...participants.map((participant) => ({ participant, error })));
    }
  }

  /** Writes the plan, retrying transient errors. Returns the last error, or undefined. */
  async #persist(
    decided: Decided,
    participants: readonly Participant[],
    report: ApplyReport,
  ): Promise<unknown> {
    const { shell, options } = this.#parts;
    for (let attempt = 1; ; attempt += 1) {
      try {
        await shell.records.change((view) => {
          const writes = this.applied(view, decided, participants);
          return { kind: "write", writes, answer: undefined };
        });
        return undefined;
      } catch (error) {
        if (isAboutSome(error) || attempt >= attemptsMax) return error;
        report.retries += 1;
        await pause(options.clock, attemptPauseMs * 2 ** (attempt - 1));
      }
    }
  }
}

/**
 * The key after the decision, or undefined if it holds nothing of the transaction: the decision was
 * applied before, or another transaction has the key by now. Idempotent.
 */
function applyToKey(
  record: KeyRecord | undefined,
  { txnId, state }: Decided,
  nowUnix: number,
): Cleaned | undefined {
  if (record === undefined) return undefined;
  const { staged, lease } = record;
  const owner = staged === undefined ? lease?.txnId : staged.txnId;
  if (owner !== txnId) return undefined;
  return state === "commit" ? committed(record, nowUnix) : discarded(record, nowUnix);
}

/** True for errors that a retry cannot fix but that splitting the participants may isolate. */
export function isAboutSome(error: unknown): boolean {
  return (
    error instanceof BatchTooLarge ||
    isDamage(error) ||
    codeOf(error) === "queue_message_lease_mismatch"
  );
}

/**
 * Splits the participants after a failed plan. A plan that was too large is halved. Otherwise the
 * keys stay together, and each message goes alone with its state. One part: no split is possible.
 */
function separated(
  participants: readonly Participant[],
  error: unknown,
): readonly (readonly Participant[])[] {
  const keys = participants.filter(isKey);
  const units = new Map<string, Participant[]>();
  // Keys first: a consumer woken by a message must see the keys committed with it.
  for (const one of new Set([...keys, ...participants])) {
    units.set(unitOf(one), [...(units.get(unitOf(one)) ?? []), one]);
  }
  const parts = [...units.values()];
  if (error instanceof BatchTooLarge && parts.length > 1) {
    const half = Math.ceil(parts.length / 2);
    return [parts.slice(0, half).flat(), parts.slice(half).flat()];
  }
  const isMixed = keys.length > 0 && keys.length < participants.length;
  return isMixed ? [keys, ...parts.filter(([one]) => one && !keys.includes(one))] : parts;
}

/** A message and its state are one unit: where the message fails, its state is not touched. */
function unitOf({ namespace, key }: Participant): string {
  return `${namespace}/${key.replace(messagePart, "$1$2")}`;
}

function codeOf(error: unknown): string {
  return error instanceof LockdError ? error.code : "";
}
