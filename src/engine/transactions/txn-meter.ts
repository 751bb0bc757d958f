/** The metrics and log lines of transactions. */

import type { Clock } from "../../ports/clock.ts";
import type { EngineCounter, EngineHistogram, Meter } from "../../ports/metrics.ts";
import type { LogFields, Telemetry } from "../../ports/telemetry.ts";
import type { Participant } from "./txn-record.ts";

/** Milliseconds after which an operation on a transaction is reported as slow. */
const txnWatchdogMs = 10_000;

/** Participants named in one log line; the rest are only counted. */
const loggedParticipantsMax = 16;

/**
 * What triggered recovery: traffic ("transparent"), the idle sweep, startup ("replay"), or a
 * request for one transaction ("manual").
 */
export type SweepMode = "transparent" | "idle" | "replay" | "manual";

/**
 * Why a transaction is being ended: a client waits for the result; some other call has to clear the
 * transaction out of its way ("cleanup"); or recovery has found it.
 */
export type Trigger = "client" | "cleanup" | SweepMode;

export function sweepModeOf(trigger: Trigger): SweepMode | undefined {
  return trigger === "client" || trigger === "cleanup" ? undefined : trigger;
}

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

interface Dependencies {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly meter: Meter;
  /** See `DistributedCommit.term`. */
  readonly term: () => number | undefined;
}

/** Counts, times and logs what happens to transactions. */
export class TxnMeter {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  count(counter: EngineCounter, values: readonly string[] = [], by = 1): void {
    this.#deps.meter.count(counter, values, by);
  }

  observe(histogram: EngineHistogram, values: readonly string[], ms: number): void {
    this.#deps.meter.observe(histogram, values, ms);
  }

  /** On an island, a line about a transaction gets the current term, unless it names one. */
  log(level: "debug" | "info" | "warn" | "error", event: string, fields: LogFields): void {
    const { term, telemetry } = this.#deps;
    const current = fields.txn_id !== undefined && !fields.tc_term ? term() : undefined;
    const all = current === undefined ? fields : { ...fields, tc_term: current };
    telemetry[level](sys, event, all);
  }

  /** Reports a record or marker that is skipped because it cannot be read. */
  reportUnreadable(name: string, error: unknown, mode: SweepMode): void {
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
    const { clock } = this.#deps;
    const startedAt = clock.monotonicMs();
    const report = (event: "watchdog" | "slow", ms: number): void => {
      const limit = { elapsed_ms: ms, threshold_ms: txnWatchdogMs };
      this.log("warn", `txn.${operation}.${event}`, { ...fields, ...limit });
    };
    const watchdog = clock.schedule(txnWatchdogMs, () =>
      report("watchdog", clock.monotonicMs() - startedAt),
    );
    let result: T | undefined;
    try {
      result = await work();
      return result;
    } finally {
      watchdog.cancel();
      const ms = clock.monotonicMs() - startedAt;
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
