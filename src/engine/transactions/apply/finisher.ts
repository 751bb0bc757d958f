/**
 * Finishes decided transactions: once every participant has applied the outcome, the record is
 * replaced by a marker. This runs after the caller has its response; recovery finishes whatever a
 * crash or overload leaves behind.
 */

import type { Decision } from "../../records/decision.ts";
import type { ExpiryPhase } from "../../sweep/sweeper.ts";
import { toSeconds } from "../../time/seconds.ts";
import { type TxnServices, timesOf } from "../dependencies.ts";
import { decodeMarker } from "../txn-codec.ts";
import { participantsText, type SweepMode } from "../txn-meter.ts";
import {
  abandonedMarkerOf,
  type DecidedRecord,
  isDecided,
  isSameParticipant,
  markerOf,
  markerPrefix,
  type Participant,
} from "../txn-record.ts";

/** Transactions being finished concurrently; any more are left to recovery. */
const txnFinishingMax = 10_000;

const nothing: Decision<undefined> = { kind: "keep", result: undefined };

type Dependencies = Pick<TxnServices, "store" | "clock" | "settings" | "keys" | "log" | "meter">;

export class Finisher {
  readonly #deps: Dependencies;
  readonly #running = new Set<Promise<void>>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Finishes in the background. `done`: participants that have newly applied the outcome. */
  finishLater({ txnId }: DecidedRecord, done: readonly Participant[], mode?: SweepMode): void {
    if (this.#running.size >= txnFinishingMax) return;
    const work = this.#finish(txnId, done, mode).catch((error: unknown) => {
      const { meter } = this.#deps;
      if (mode !== undefined) meter.count("txn.sweep.cleanup_failed", [mode]);
      meter.log("warn", "txn.finish.failed", { txn_id: txnId, error: String(error) });
    });
    this.#running.add(work);
    void work.finally(() => this.#running.delete(work));
  }

  /** Resolves when nothing is being finished any more. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running);
  }

  /**
   * Abandons a decision that has not reached all participants by its deadline, or with `isEarly`
   * before it. Only the marker remains, from which those participants can be resolved later.
   * @throws store errors
   */
  async abandon({ txnId }: DecidedRecord, mode: SweepMode, isEarly = false): Promise<void> {
    const { log, meter, keys } = this.#deps;
    await keys.records.change((view) => {
      const record = view.read(log.ref(txnId));
      const times = timesOf(this.#deps);
      if (record === undefined || !isDecided(record)) return nothing;
      const { state, expiresAtMs } = record;
      const missing = record.participants.filter(({ applied }) => !applied);
      if (missing.length === 0 || (expiresAtMs > times.nowMs && !isEarly)) return nothing;
      const done = (): void => {
        meter.count("txn.abandoned", [state]);
        meter.count("txn.sweep.cleanup_deleted", [mode]);
        meter.log("error", "txn.abandoned", {
          txn_id: txnId,
          state,
          expires_at: toSeconds(expiresAtMs),
          participants: participantsText(missing),
          participant_count: missing.length,
        });
      };
      const writes = log.finishWrites(view, abandonedMarkerOf(record, times), done);
      return { kind: "write", writes, result: undefined };
    });
  }

  async #finish(
    txnId: string,
    done: readonly Participant[],
    mode: SweepMode | undefined,
  ): Promise<void> {
    const { log, meter, keys } = this.#deps;
    await keys.records.change((view) => {
      const record = view.read(log.ref(txnId));
      if (record === undefined || !isDecided(record)) return nothing;
      const isNew = (one: Participant): boolean =>
        !one.applied && done.some((other) => isSameParticipant(one, other));
      const participants = record.participants.map((one) =>
        isNew(one) ? { ...one, applied: true } : one,
      );
      if (participants.every(({ applied }) => applied)) {
        const count = (): void => {
          if (mode !== undefined) meter.count("txn.sweep.cleanup_deleted", [mode]);
        };
        const writes = log.finishWrites(view, markerOf(record, timesOf(this.#deps)), count);
        return { kind: "write", writes, result: undefined };
      }
      if (!record.participants.some(isNew)) return nothing;
      // Record the progress, so that those participants are not applied again.
      const writes = log.recordWrites(view, { ...record, participants });
      return { kind: "write", writes, result: undefined };
    });
  }
}

/** The phase of the sweep that deletes markers whose retention has ended. */
export function markerPhase({ keys, meter }: Pick<Dependencies, "keys" | "meter">): ExpiryPhase {
  return {
    prefix: markerPrefix,
    isExpired({ name, bytes }, mode) {
      try {
        return decodeMarker(name, bytes).expiresAtMs <= keys.nowMs();
      } catch (error) {
        meter.reportUnreadable(name, error, mode);
        return false;
      }
    },
    onBatch: (count, isDeleted, mode) =>
      meter.count(`txn.decision.marker.${isDeleted ? "deleted" : "failed"}`, [mode], count),
    onFailure: (error) => meter.log("warn", "txn.markers.failed", { error: String(error) }),
  };
}
