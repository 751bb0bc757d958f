/** Settings, dependencies and metrics shared by the transaction engine. */

import type { Island } from "../consensus/island.ts";
import type { VoteRecords } from "../consensus/vote-records.ts";
import type { EngineParts } from "../engine-parts.ts";
import { txnReplayIntervalMs } from "../limits.ts";
import type { EngineOptions } from "../options.ts";
import type { Clock } from "../ports/clock.ts";
import type { EngineCounter, EngineHistogram, Meter } from "../ports/metrics.ts";
import type { ClusterNode } from "../ports/peers.ts";
import type { LogFields, Telemetry } from "../ports/telemetry.ts";
import type { Decision, View } from "../records/decision.ts";
import type { DecisionTimes } from "./decide-txn.ts";
import type { InDoubtResolver } from "./in-doubt-resolver.ts";
import type { LeasedTxns } from "./joining.ts";
import type { SharedJoins } from "./shared-joins.ts";
import type { SharedTxns } from "./shared-txns.ts";
import type { TxnLog } from "./txn-log.ts";
import type { Outcome, Participant } from "./txn-record.ts";

/** Seconds a finished decision is remembered (`tc-decision-retention`). */
const decisionRetentionSecondsDefault = 24 * 3600;

export interface TxnSettings {
  /** Identifies this island among others; empty while unknown. */
  readonly backendHash: string;
  readonly retentionSeconds: number;
  readonly replayIntervalMs: number;
}

export function txnSettings(chosen: Partial<TxnSettings> = {}): TxnSettings {
  return {
    backendHash: "",
    retentionSeconds: decisionRetentionSecondsDefault,
    replayIntervalMs: txnReplayIntervalMs,
    ...chosen,
  };
}

/** A decision as it reaches a participant. */
export interface Decided {
  readonly txnId: string;
  readonly state: Outcome;
  /** Milliseconds; the same however often it is applied. */
  readonly decidedAtMs: number;
  /** See `TxnRecord.sends`. */
  readonly sends?: true;
}

/** A participant's current status, as `explain` shows it. */
export interface ParticipantStanding {
  readonly now: string;
  readonly owner?: string | undefined;
  readonly leaseExpiresAtUnix?: number | undefined;
  readonly fencingToken?: number | undefined;
}

/**
 * Applies decisions to queue messages and their states. Idempotent, because applying is repeated
 * after a crash.
 */
export interface MessageApplier {
  /**
   * The writes that apply the decision; none if it has been applied already.
   * @throws queue_message_lease_mismatch when the message no longer belongs to the transaction
   */
  applied(view: View, participant: Participant, decided: Decided): Decision<undefined>;
  /** A message's status in the transaction; undefined if the participant is a key or a state. */
  standing(view: View, participant: Participant, txnId: string): ParticipantStanding | undefined;
}

export interface TxnParts
  extends Pick<EngineParts, "options" | "shell" | "publish" | "loadLeases"> {
  readonly settings: TxnSettings;
  readonly log: TxnLog;
  readonly meter: TxnMeter;
  readonly leased: LeasedTxns;
  readonly messages: () => MessageApplier;
  readonly votes: VoteRecords;
  readonly joins: SharedJoins;
  readonly shared: () => SharedTxns;
  /** These two exist in a server with `--self`. */
  readonly island: () => Island | undefined;
  readonly chaser: () => InDoubtResolver | undefined;
}

export function timesOf({ options, settings, shell }: TxnParts): DecisionTimes {
  return {
    nowUnix: shell.nowUnix(),
    nowMs: options.clock.wallMs(),
    retentionSeconds: settings.retentionSeconds,
    defaultTtlSeconds: options.defaultTtlSeconds,
  };
}

/** Where a participant is: a key, or the key that stands for a message. */
export interface Place {
  readonly namespace: string;
  readonly key: string;
  /** See `Participant.staged`. */
  readonly staged?: true;
}

export function localParticipant({ settings }: TxnParts, place: Place): Participant {
  const { namespace, key, staged } = place;
  const { backendHash } = settings;
  return { backendHash, namespace, key, applied: false, ...(staged && { staged }) };
}

/** True for participants this island applies decisions to. */
export function isLocal({ settings }: TxnParts, { backendHash }: Participant): boolean {
  return backendHash === "" || backendHash === settings.backendHash;
}

/** Milliseconds after which an operation on a transaction is reported as slow. */
const txnWatchdogMs = 10_000;

/** Participants named in one log line; the rest are only counted. */
const loggedParticipantsMax = 16;

/**
 * What triggered recovery: traffic ("transparent"), the idle sweep, startup ("replay"), or a
 * request for one transaction ("manual").
 */
export type SweepMode = "transparent" | "idle" | "replay" | "manual";

/** The histogram of each timed operation. */
const timed = {
  decide: "txn.tc.decide.duration_ms",
  prepare: "txn.tc.decide.duration_ms",
  commit: "txn.tc.decide.duration_ms",
  rollback: "txn.tc.decide.duration_ms",
  apply: "txn.apply.duration_ms",
  replay: "txn.replay.duration_ms",
  sweep: "txn.sweep.duration_ms",
} as const;

const sys = "txn.core";

/** Untold outcomes that are remembered; those beyond are warned of at each attempt. */
const missedMax = 100_000;

/** Counts, times and logs what happens to transactions. */
export class TxnMeter {
  readonly #clock: Clock;
  readonly #telemetry: Telemetry;
  readonly #meter: Meter;
  readonly #node: ClusterNode | undefined;
  readonly #missed = new Set<string>();

  constructor(ports: Pick<EngineOptions, "clock" | "telemetry" | "island">, meter: Meter) {
    this.#node = ports.island?.node;
    this.#clock = ports.clock;
    this.#telemetry = ports.telemetry;
    this.#meter = meter;
  }

  count(counter: EngineCounter, values: readonly string[] = [], by = 1): void {
    this.#meter.count(counter, values, by);
  }

  observe(histogram: EngineHistogram, values: readonly string[], ms: number): void {
    this.#meter.observe(histogram, values, ms);
  }

  /** On an island, a line about a transaction that names no term gets the present one. */
  log(level: "debug" | "info" | "warn" | "error", event: string, fields: LogFields): void {
    const lacksTerm = this.#node !== undefined && fields.txn_id !== undefined && !fields.tc_term;
    const all = lacksTerm ? { ...fields, tc_term: this.#node?.liveLeader()?.term ?? 0 } : fields;
    this.#telemetry[level](sys, event, all);
  }

  /** Notes an attempt to tell an island the outcome; true for the first one that fails. */
  isNewlyMissed(txnId: string, backendHash: string, isMissed: boolean): boolean {
    const name = `${txnId} ${backendHash}`;
    const isNew = isMissed && !this.#missed.has(name);
    if (!isMissed) this.#missed.delete(name);
    else if (this.#missed.size < missedMax) this.#missed.add(name);
    return isNew;
  }

  /** Reports a record or marker that is skipped because it cannot be read. */
  unreadable(name: string, error: unknown, mode: SweepMode): void {
    this.count("txn.sweep.load_errors", [mode]);
    this.log("warn", "txn.load.error", { name, error: String(error) });
  }

  /**
   * Times `work` and logs a warning if it is slow. `label` gives the histogram's label value; it is
   * called without a result if `work` throws.
   */
  async time<T>(
    operation: keyof typeof timed,
    fields: LogFields,
    label: (result?: T) => string,
    work: () => Promise<T>,
  ): Promise<T> {
    const startedAt = this.#clock.monotonicMs();
    const report = (event: "watchdog" | "slow", ms: number): void => {
      const limit = { elapsed_ms: ms, threshold_ms: txnWatchdogMs };
      this.log("warn", `txn.${operation}.${event}`, { ...fields, ...limit });
    };
    const watchdog = this.#clock.schedule(txnWatchdogMs, () =>
      report("watchdog", this.#clock.monotonicMs() - startedAt),
    );
    let result: T | undefined;
    try {
      result = await work();
      return result;
    } finally {
      watchdog.cancel();
      const ms = this.#clock.monotonicMs() - startedAt;
      if (ms > txnWatchdogMs) report("slow", ms);
      this.observe(timed[operation], [label(result)], ms);
    }
  }
}

/** Formats participants for a log line: the first few names, and how many more there are. */
export function participantsText(participants: readonly Participant[]): string {
  const names = participants
    .slice(0, loggedParticipantsMax)
    .map(({ namespace, key, backendHash }) =>
      backendHash === "" ? `${namespace}/${key}` : `${namespace}/${key}@${backendHash}`,
    );
  const more = participants.length - names.length;
  return [...names, ...(more === 0 ? [] : [`and ${more} more`])].join(" ");
}
