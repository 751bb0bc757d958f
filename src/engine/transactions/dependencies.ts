/**
 * The settings and the basic services of the transaction code. Nothing here routes, decides or
 * applies. Each class picks the fields that it uses.
 */

import type { Clock } from "../../ports/clock.ts";
import type { Store } from "../../ports/store.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import type { TtlLimits } from "../keys/leases/lease-rules.ts";
import { txnReplayIntervalMs } from "../limits.ts";
import type { ParticipantStatus } from "../queues/message-transactions.ts";
import type { Decision, View, Write } from "../records/decision.ts";
import type { TxnLog } from "./txn-log.ts";
import type { TxnMeter } from "./txn-meter.ts";
import type { DecidedOutcome, DecisionTimes, Participant } from "./txn-record.ts";

/** Seconds for which a finished transaction's outcome is remembered (`tc-decision-retention`). */
const decisionRetentionSecondsDefault = 24 * 3600;

/** The transaction settings of `EngineOptions`. */
export interface TxnOptions {
  /** Identifies this island among others; empty while unknown. */
  readonly backendHash?: string;
  /** Whole seconds, as in the flag. */
  readonly retentionSeconds?: number;
  readonly replayIntervalMs?: number;
}

export interface TxnSettings {
  readonly backendHash: string;
  readonly retentionMs: number;
  readonly replayIntervalMs: number;
}

export function txnSettings(options: TxnOptions = {}): TxnSettings {
  return {
    backendHash: options.backendHash ?? "",
    retentionMs: (options.retentionSeconds ?? decisionRetentionSecondsDefault) * 1000,
    replayIntervalMs: options.replayIntervalMs ?? txnReplayIntervalMs,
  };
}

/** What transactions need of the queues. */
export interface MessageApplier {
  /**
   * Fetches the records of these messages together, and with `outcome` all that applying it reads.
   * A change starts again at each record that it lacks, so one by one they take quadratic time.
   */
  readAhead(view: View, participants: readonly Participant[], outcome?: DecidedOutcome): void;
  /**
   * The writes that apply the outcome to a message or its state; none if it is applied already,
   * because applying is repeated after a crash.
   * @throws queue_message_lease_mismatch when the message no longer belongs to the transaction
   */
  applyOutcome(view: View, participant: Participant, outcome: DecidedOutcome): Decision<undefined>;
  /** The write that takes the end off a delivery's lease; none for other participants. */
  pinWrites(view: View, participant: Participant): readonly Write[];
  /** A message's status in the transaction; undefined if the participant is a key or a state. */
  statusOf(view: View, participant: Participant, txnId: string): ParticipantStatus | undefined;
}

export interface TxnServices {
  readonly store: Store;
  readonly clock: Clock;
  /** The TTLs of leases also bound how long a transaction stays open. */
  readonly settings: TxnSettings & TtlLimits;
  readonly keys: KeyRepository;
  readonly messages: () => MessageApplier;
  readonly log: TxnLog;
  readonly meter: TxnMeter;
}

export function timesOf(services: Pick<TxnServices, "clock" | "settings">): DecisionTimes {
  const { retentionMs, defaultTtlMs } = services.settings;
  return { nowMs: services.clock.wallMs(), retentionMs, defaultTtlMs };
}
