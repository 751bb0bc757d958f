/**
 * The engine's metrics, without the prefix `lockd.`, each with its labels in the order in which
 * their values are passed. Exporters derive their metric names from these.
 */
export const engineCounters = {
  "txn.decisions.recorded": { labels: ["txn.state"], help: "transaction states recorded" },
  "txn.apply.applied": { labels: ["txn.state"], help: "participants a decision was applied to" },
  "txn.apply.failed": { labels: ["txn.state"], help: "participants a decision failed to reach" },
  "txn.apply.retries": { labels: ["txn.state"], help: "repeated attempts to apply a decision" },
  "txn.sweep.applied": { labels: ["txn.sweep_mode"], help: "transactions recovery ended" },
  "txn.sweep.failed": { labels: ["txn.sweep_mode"], help: "transactions recovery could not end" },
  "txn.sweep.pending_expired": {
    labels: ["txn.sweep_mode"],
    help: "undecided transactions rolled back at their deadline",
  },
  "txn.sweep.cleanup_deleted": {
    labels: ["txn.sweep_mode"],
    help: "records of ended transactions that recovery deleted",
  },
  "txn.sweep.cleanup_failed": {
    labels: ["txn.sweep_mode"],
    help: "records and markers that could not be deleted",
  },
  "txn.sweep.load_errors": { labels: ["txn.sweep_mode"], help: "unreadable transactions" },
  "txn.sweep.rollback_cas_failed": {
    labels: ["txn.sweep_mode"],
    help: "rollbacks at the deadline that lost to another writer",
  },
  "txn.decision.marker.deleted": {
    labels: ["txn.sweep_mode"],
    help: "remembered decisions forgotten after the retention",
  },
  "txn.decision.marker.failed": {
    labels: ["txn.sweep_mode"],
    help: "remembered decisions that could not be forgotten",
  },
  "txn.fanout.attempts": {
    labels: ["txn.state", "txn.backend_hash"],
    help: "attempts to notify another island",
  },
  "txn.fanout.failed": {
    labels: ["txn.state", "txn.backend_hash", "txn.fanout_reason"],
    help: "islands that could not be notified",
  },
  "tc.elections": { labels: [], help: "new terms in which this server has seen a leader" },
  "txn.heuristic": {
    labels: [],
    help: "transactions that were forced, or lost a participant of a commit",
  },
  "txn.abandoned": {
    labels: ["txn.state"],
    help: "decisions given up with participants they never reached",
  },
  "txn.staging.orphans": { labels: [], help: "unreferenced staged objects deleted" },
  "staging.orphans": {
    labels: ["staging.kind"],
    help: "unreferenced staged objects deleted, by kind",
  },
  "sweeper.idle.run": { labels: ["sweeper.result"], help: "runs of the sweeper" },
  "sweep.lease.cleared": {
    labels: ["sweep.mode", "lease.kind"],
    help: "expired leases the sweeper cleared",
  },
} as const;

export const engineHistograms = {
  "txn.decide.duration_ms": {
    labels: ["txn.state"],
    help: "time until a decision is durable",
  },
  "txn.tc.decide.duration_ms": {
    labels: ["txn.state"],
    help: "total time until a decision is answered",
  },
  "txn.apply.duration_ms": { labels: ["txn.state"], help: "time to apply a decision" },
  "txn.replay.duration_ms": { labels: ["txn.state"], help: "time of a replay of one transaction" },
  "txn.sweep.duration_ms": { labels: ["txn.sweep_mode"], help: "time of a transaction sweep" },
  "txn.fanout.duration_ms": {
    labels: ["txn.state", "txn.result"],
    help: "time to notify another island",
  },
  "tc.vote.duration_ms": { labels: ["tc.voter"], help: "time until a voter has answered" },
  "sweeper.idle.duration_ms": { labels: ["sweeper.result"], help: "time of a run of the sweeper" },
  "sweeper.idle.ops": {
    labels: ["sweeper.result"],
    help: "objects visited in a run of the sweeper",
  },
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
