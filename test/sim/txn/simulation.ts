/** One run of the transaction workload: clients under faults; then recovery and checks. */
import { recordName, recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { txnPrefix } from "../../../src/engine/transactions/txn-record.ts";
import { Cluster } from "../cluster.ts";
import { drawFaults, Faults } from "../faults.ts";
import type { Mutant } from "../mutant.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { thresholdsOf } from "../thresholds.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { Bodies } from "./bodies.ts";
import { checkLists } from "./checks.ts";
import { type Attempt, TxnClient } from "./client.ts";
import { Reader } from "./reader.ts";

export interface TxnReport {
  readonly seed: number;
  readonly violations: readonly Violation[];
  readonly traceHash: string;
  readonly trace: readonly string[];
  readonly attempts: number;
  readonly committed: number;
  readonly splitCommits: number;
  readonly reads: number;
}

/** Virtual milliseconds for the clients' work, then for hung calls and leases to end. */
const workMsMax = 30 * 60_000;
const settleMs = 120_000;

/** The fewest steps with which a key can join a transaction. */
const smallBatch = 3;

export class TxnSimulation {
  readonly #seed: number;
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  readonly #cluster: Cluster;
  readonly #keys: readonly string[];
  readonly #attempts: Attempt[] = [];
  readonly #plainShare: number;
  readonly #largeShare: number;
  readonly #bodies = new Bodies();
  readonly #reader: Reader;

  constructor(seed: number, options: { readonly mutant?: Mutant; readonly trace?: boolean }) {
    this.#seed = seed;
    const rng = new Rng(seed, "txn simulation");
    this.#rng = rng;
    const exclusive = rng.chance(0.45);
    const clockFaults = rng.chance(0.2);
    // With wrong clocks, a joined lease may expire before the plain one.
    this.#plainShare = clockFaults ? 0 : 0.3;
    const thresholds = thresholdsOf(seed, [smallBatch]);
    const isBatchSmall = thresholds.batchStepsMax === smallBatch;
    this.#largeShare = isBatchSmall ? 0.4 : 0;
    this.#keys = Array.from(
      { length: isBatchSmall ? smallBatch + 1 : rng.pick([2, 3, 4]) },
      (_, at) => `k${at}${at === 1 ? ": é@x" : ""}`,
    );
    const trace = new Trace(options.trace ?? false);
    const scheduler = new Scheduler(rng.fork("ties"));
    this.#scheduler = scheduler;
    const faults = new Faults(
      rng.fork("faults"),
      drawFaults(rng.fork("rates"), { exclusive, clockFaults }),
    );
    const kind = { exclusive, clockFaults, mutant: options.mutant };
    this.#cluster = new Cluster({ rng, scheduler, faults, trace, thresholds, ...kind });
    const cluster = this.#cluster;
    this.#reader = new Reader({
      name: "reader",
      rng: rng.fork("reader"),
      nodes: cluster.nodes,
      network: cluster.network,
      scheduler,
      cluster,
      keys: this.#keys,
      bodies: this.#bodies,
      mayCrash: faults.isEnabled("node-crash"),
    });
  }

  async work(): Promise<void> {
    const cluster = this.#cluster;
    cluster.startFaults();
    const rng = this.#rng;
    const scheduler = this.#scheduler;
    const clients = rng.pick([1, 2, 3, 4]);
    const pauseMs = rng.pick([5, 100, 400]);
    const { nodes, network } = cluster;
    const own = {
      keys: this.#keys,
      attempts: this.#attempts,
      rounds: Math.ceil(24 / clients),
      plainShare: this.#plainShare,
      largeShare: this.#largeShare,
      bodies: this.#bodies,
      look: (keys: readonly string[]) => this.#reader.look(keys),
    };
    const all = Array.from({ length: clients }, (_, number) => {
      const name = `c${number}`;
      const parts = { name, number, nodes, network, scheduler, pauseMs, rng: rng.fork(name) };
      return new TxnClient({ ...parts, ...own });
    });
    await cluster.runAll(all, workMsMax);
    await cluster.runAll([{ run: () => this.#reader.stop() }], workMsMax);
    await cluster.stopFaults(settleMs);
  }

  /** Without faults, sweeping must finish every transaction. */
  async converge(): Promise<void> {
    await this.#cluster.sweepAll(3, 5_000);
    this.#cluster.checkTimers();
  }

  report(): TxnReport {
    const cluster = this.#cluster;
    for (const { name } of cluster.truth.objects(txnPrefix)) {
      cluster.violate("P11 progress", `${name} is never finished`);
    }
    const lists = new Map<string, readonly string[]>();
    for (const { name, bytes } of cluster.truth.objects(recordPrefix)) {
      const { record } = decodeRecord(name, bytes);
      if (record.staged !== undefined || record.lease !== undefined) {
        cluster.violate("P11 progress", `${name} keeps a lease or staged changes`);
      }
      const { location: place } = record.state ?? {};
      const body = place?.kind === "object" ? cluster.truth.streams.get(place.name) : place?.bytes;
      const key = this.#keys.find((one) => recordName("default", one) === name) ?? name;
      lists.set(key, this.#bodies.listIn(body));
    }
    cluster.checkOutcomes();
    this.#reader.check(this.#attempts, lists);
    const { traceHash, trace, splitCommits } = cluster.summary();
    return {
      seed: this.#seed,
      traceHash,
      trace,
      splitCommits,
      reads: this.#reader.reads.length,
      attempts: this.#attempts.length,
      violations: [...cluster.violations, ...checkLists(this.#attempts, lists)],
      committed: this.#attempts.filter(({ mark, keys }) =>
        keys.some((key) => lists.get(key)?.includes(mark)),
      ).length,
    };
  }
}

/** Runs one seed to its end and checks it. */
export async function runTxnSeed(
  seed: number,
  options: { readonly mutant?: Mutant; readonly trace?: boolean } = {},
): Promise<TxnReport> {
  const uninstall = options.mutant?.install?.();
  try {
    const simulation = new TxnSimulation(seed, options);
    await simulation.work();
    await simulation.converge();
    return simulation.report();
  } finally {
    uninstall?.();
  }
}
