/**
 * The last step of a commit or rollback: carries a known outcome out. Nothing in this folder
 * decides anything, or knows how the outcome was reached.
 */

import type { View, Write } from "../../records/decision.ts";
import { type TxnServices, timesOf } from "../dependencies.ts";
import { participantsText, sweepModeOf, type Trigger } from "../txn-meter.ts";
import {
  type DecidedOutcome,
  type DecidedRecord,
  isLocal,
  markerOf,
  type Participant,
  type TxnState,
} from "../txn-record.ts";
import type { Finisher } from "./finisher.ts";
import { isSeparable, type ParticipantApplier } from "./participant-applier.ts";

/** Where a transaction stands after a request. */
export interface TxnStatus {
  readonly state: TxnState;
  /** What the caller is to be told, such as a participant that failed. `state` holds regardless. */
  readonly error?: unknown;
  /** In the leader's response to an island that enlists: the latest deadline on any island. */
  readonly expiresAtMs?: number | undefined;
}

/** What deciding hands to applying. Its `error` takes precedence over errors from applying. */
export interface DurableDecision extends TxnStatus {
  /** Absent if the transaction is pending, or if the batch that recorded it has also applied it. */
  readonly unapplied?: Unapplied;
}

type Unapplied = { readonly trigger: Trigger } & (
  | { readonly kind: "record"; readonly record: DecidedRecord }
  /** The transaction is finished, but a repeated request names these participants. */
  | {
      readonly kind: "marker";
      readonly outcome: DecidedOutcome & FanOutOutcome;
      readonly participants: readonly Participant[];
    }
);

/** Writes that record an outcome and apply it at once. */
export interface AppliedBatch {
  readonly writes: readonly Write[];
  /** The record, if participants on other islands remain; otherwise the marker has replaced it. */
  readonly record?: DecidedRecord;
}

export type FanOutOutcome = Pick<
  DecidedRecord,
  "txnId" | "state" | "expiresAtMs" | "tcTerm" | "shared"
>;

export interface FanOutResult {
  /** The participants whose island has confirmed the outcome. */
  readonly done: readonly Participant[];
  readonly error: Error | undefined;
}

/** Has other islands apply an outcome to their participants. Never rejects. */
export type Notify = (
  outcome: FanOutOutcome,
  remote: readonly Participant[],
  trigger: Trigger,
) => Promise<FanOutResult>;

interface Dependencies extends Pick<TxnServices, "clock" | "settings" | "log" | "meter"> {
  readonly participants: ParticipantApplier;
  readonly notify: Notify;
  readonly finisher: Finisher;
}

export class OutcomeApplier {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * Applies the outcome on this store, and has the other islands apply it to their participants.
   */
  applyEverywhere(decision: DurableDecision): Promise<TxnStatus> {
    return this.#apply(decision, this.#deps.notify);
  }

  /** Applies the outcome on this store only; somebody else notifies the other islands. */
  applyHere(decision: DurableDecision): Promise<TxnStatus> {
    return this.#apply(decision, async () => ({ done: [], error: undefined }));
  }

  /**
   * The fast path: one write batch that stores a decided record and applies it on this store.
   * Undefined if the record has to be stored first. `onDurable` is called after the write.
   */
  batch(
    view: View,
    record: DecidedRecord,
    trigger: Trigger,
    onDurable: () => void,
  ): AppliedBatch | undefined {
    const { log, meter, settings, participants: applier } = this.#deps;
    const { participants, state, tcTerm, shared } = record;
    const open = participants.filter((one) => !one.applied && isLocal(settings, one));
    const finishes = participants.every((one) => isLocal(settings, one));
    const qualifies = shared === true ? finishes || open.length > 0 : finishes && tcTerm === 0;
    if (!qualifies) return undefined;
    const done = (): void => {
      onDurable();
      meter.count("txn.apply.applied", [state], open.length);
      const mode = sweepModeOf(trigger);
      if (mode !== undefined && finishes) meter.count("txn.sweep.cleanup_deleted", [mode]);
    };
    try {
      const effects = applier.writes(view, record, open);
      if (finishes) {
        const marker = markerOf(record, timesOf(this.#deps));
        return { writes: [...effects, ...log.finishWrites(view, marker, done)] };
      }
      const rest = participants.map((one) =>
        open.includes(one) ? { ...one, applied: true } : one,
      );
      const next = { ...record, participants: rest };
      return { writes: [...effects, ...log.recordWrites(view, next, done)], record: next };
    } catch (error) {
      // One participant blocks the batch: record the outcome first, then apply it to the others.
      if (!isSeparable(error)) throw error;
      return undefined;
    }
  }

  async #apply({ unapplied, ...status }: DurableDecision, notify: Notify): Promise<TxnStatus> {
    if (unapplied === undefined) return status;
    const error =
      unapplied.kind === "record"
        ? await this.#applyRecord(unapplied.record, unapplied.trigger, notify)
        : await this.#applyMarker(unapplied, notify);
    return { ...status, error: status.error ?? error };
  }

  /** Returns the first error, or undefined when all participants have applied the outcome. */
  async #applyRecord(record: DecidedRecord, trigger: Trigger, notify: Notify): Promise<unknown> {
    const { clock, meter, settings, participants, finisher } = this.#deps;
    const { txnId: txn_id, state } = record;
    const open = record.participants.filter(({ applied }) => !applied);
    const local = open.filter((one) => isLocal(settings, one));
    const remote = open.filter((one) => !isLocal(settings, one));
    const startedMs = clock.monotonicMs();
    const fields = { txn_id, state, participants: participantsText(local) };
    const { done, failed, retries } = await meter.time(
      "apply",
      fields,
      () => state,
      () => participants.apply(record, local, trigger),
    );
    meter.log("info", "txn.apply.complete", {
      txn_id,
      state,
      applied: done.length,
      already_applied: record.participants.length - open.length,
      failed: failed.length,
      retries,
      duration_ms: clock.monotonicMs() - startedMs,
    });
    for (const { participant, error } of failed) {
      const { namespace, key } = participant;
      const what = { txn_id, state, namespace, key, error: String(error) };
      meter.log("warn", "txn.apply.failed", what);
    }
    const notified = await notify(record, remote, trigger);
    finisher.finishLater(record, [...done, ...notified.done], sweepModeOf(trigger));
    return failed[0]?.error ?? notified.error;
  }

  async #applyMarker(
    { outcome, participants, trigger }: Extract<Unapplied, { kind: "marker" }>,
    notify: Notify,
  ): Promise<unknown> {
    const { settings, participants: applier } = this.#deps;
    const local = participants.filter((one) => isLocal(settings, one));
    const remote = participants.filter((one) => !isLocal(settings, one));
    const { failed = [] } = local.length === 0 ? {} : await applier.apply(outcome, local, trigger);
    const notified = outcome.shared === true ? await notify(outcome, remote, trigger) : undefined;
    return failed[0]?.error ?? notified?.error;
  }
}

/** The state for a caller that treats every error as a failure. @throws `status.error` */
export function stateOrThrow({ state, error }: TxnStatus): TxnState {
  if (error !== undefined) throw error;
  return state;
}
