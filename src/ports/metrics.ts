const metric = (labels: readonly string[], help: string) => ({ labels, help });
const byState = (help: string) => metric(["txn.state"], help);
const bySweepMode = (help: string) => metric(["txn.sweep_mode"], help);

/**
 * The engine's metrics, without the prefix `lockd.`, each with its labels in the order in which
 * their values are passed. Exporters derive their metric names from these.
 */
export const engineCounters = {
  "txn.decisions.recorded": byState("transaction states recorded"),
  "txn.apply.applied": byState("participants a decision was applied to"),
  "txn.apply.failed": byState("participants a decision failed to reach"),
  "txn.apply.retries": byState("repeated attempts to apply a decision"),
  "txn.sweep.applied": bySweepMode("transactions recovery ended"),
  "txn.sweep.failed": bySweepMode("transactions recovery could not end"),
  "txn.sweep.pending_expired": bySweepMode("undecided transactions rolled back at their deadline"),
  "txn.sweep.cleanup_deleted": bySweepMode("records of ended transactions that recovery deleted"),
  "txn.sweep.cleanup_failed": bySweepMode("records and markers that could not be deleted"),
  "txn.sweep.load_errors": bySweepMode("unreadable transactions"),
  "txn.sweep.rollback_cas_failed": bySweepMode(
    "rollbacks at the deadline that lost to another writer",
  ),
  "txn.decision.marker.deleted": bySweepMode("remembered decisions forgotten after the retention"),
  "txn.decision.marker.failed": bySweepMode("remembered decisions that could not be forgotten"),
  "txn.fanout.attempts": metric(
    ["txn.state", "txn.backend_hash"],
    "attempts to notify another island",
  ),
  "txn.fanout.failed": metric(
    ["txn.state", "txn.backend_hash", "txn.fanout_reason"],
    "islands that could not be notified",
  ),
  "tc.elections": metric([], "new terms in which this server has seen a leader"),
  "txn.heuristic": metric([], "transactions that were forced, or lost a participant of a commit"),
  "txn.abandoned": byState("decisions given up with participants they never reached"),
  "txn.staging.orphans": metric([], "unreferenced staged objects deleted"),
  "staging.orphans": metric(["staging.kind"], "unreferenced staged objects deleted, by kind"),
  "sweeper.idle.run": metric(["sweeper.result"], "runs of the sweeper"),
  "sweep.lease.cleared": metric(["sweep.mode", "lease.kind"], "expired leases the sweeper cleared"),
  "sweep.keys.deleted": metric([], "records of keys that were deleted after their retention"),
} as const;

export const engineHistograms = {
  "txn.decide.duration_ms": byState("time until a decision is durable"),
  "txn.tc.decide.duration_ms": byState("total time until a decision gets its response"),
  "txn.apply.duration_ms": byState("time to apply a decision"),
  "txn.replay.duration_ms": byState("time of a replay of one transaction"),
  "txn.sweep.duration_ms": bySweepMode("time of a transaction sweep"),
  "txn.fanout.duration_ms": metric(["txn.state", "txn.result"], "time to notify another island"),
  "tc.vote.duration_ms": metric(["tc.voter"], "time until a voter has responded"),
  "sweeper.idle.duration_ms": metric(["sweeper.result"], "time of a run of the sweeper"),
  "sweeper.idle.ops": metric(["sweeper.result"], "objects visited in a run of the sweeper"),
} as const;

export type EngineCounter = keyof typeof engineCounters;
export type EngineHistogram = keyof typeof engineHistograms;

/** Upper bounds of a histogram's buckets, for milliseconds and counts alike. */
export const histogramBounds: readonly number[] = [
  1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000,
];

/** Receives the engine's metrics. `values` are the label values, in the metric's order. */
export interface Meter {
  count(name: EngineCounter, values: readonly string[], by?: number): void;
  observe(name: EngineHistogram, values: readonly string[], value: number): void;
}

/** The consumers of queues served by this process. */
export interface QueueConsumers {
  /** Waiting, trying or streaming, over all queues. */
  readonly total: number;
  /** The queues that have waiting consumers right now, and how many. */
  readonly queues: readonly {
    readonly namespace: string;
    readonly queue: string;
    readonly waiting: number;
  }[];
}

/** Label names and values. Keep the values few, unless the receiver bounds them. */
export type MeasureLabels = Readonly<Record<string, string>>;

export interface IndexMeasures {
  count(
    name: "lockd.index.flush.errors" | "lockd.index.segment.written",
    by: number,
    labels: MeasureLabels,
  ): void;
  /** Records a histogram value; durations are in milliseconds. */
  observe(
    name: "lockd.index.flush.duration_ms" | "lockd.index.segment.docs" | "lockd.index.segment.size",
    value: number,
    labels: MeasureLabels,
  ): void;
}

/** The load of the machine at one moment. */
export interface MachineSample {
  /** Of the control group's limit, if there is one. */
  readonly memoryPercent: number;
  /** False where the system counts its caches as used memory. */
  readonly includesReclaimable: boolean;
  readonly rssBytes: number;
  readonly swapBytes: number;
  readonly swapPercent: number;
  /** Across all cores, since the previous sample. */
  readonly cpuPercent: number;
  /** For 1, 5 and 15 minutes: the load average, its baseline, and their ratio. */
  readonly windows: readonly {
    readonly minutes: string;
    readonly load: number;
    readonly baseline: number;
    readonly multiplier: number;
  }[];
}
