/**
 * One run of the move workload: transactions move messages between queues under faults and crashes.
 * After recovery, each message must exist once, in the queue it was last moved to.
 */
import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { txnPrefix } from "../../../src/engine/transactions/txn-record.ts";
import { Cluster } from "../cluster.ts";
import { drawFaults, type FaultKind, Faults } from "../faults.ts";
import type { Mutant } from "../mutant.ts";
import { payloadText } from "../queue/delivery.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { thresholdsOf } from "../thresholds.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { checkMoves, type Found } from "./checks.ts";
import { type Move, MoveClient } from "./client.ts";

export interface MoveReport {
  readonly seed: number;
  readonly violations: readonly Violation[];
  readonly traceHash: string;
  readonly trace: readonly string[];
  readonly moves: number;
  readonly committed: number;
  readonly splitCommits: number;
}

/** Virtual milliseconds for the clients' work, then for hung calls and leases to end. */
const workMsMax = 30 * 60_000;
const settleMs = 120_000;
/** Two such pauses exceed the age at which an orphaned staged message is deleted. */
const sweepPauseMs = 13 * 3_600_000;

export class MoveSimulation {
  readonly #seed: number;
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  readonly #cluster: Cluster;
  readonly #queues: readonly string[];
  readonly #seeded: string[] = [];
  readonly #moves: Move[] = [];

  constructor(seed: number, options: { readonly mutant?: Mutant; readonly trace?: boolean }) {
    this.#seed = seed;
    const rng = new Rng(seed, "move simulation");
    this.#rng = rng;
    const exclusive = rng.chance(0.45);
    this.#queues = ["a", "b", "c"].slice(0, rng.pick([2, 3]));
    const trace = new Trace(options.trace ?? false);
    const scheduler = new Scheduler(rng.fork("ties"));
    this.#scheduler = scheduler;
    const rates = drawFaults(rng.fork("rates"), { exclusive, clockFaults: false });
    const faults = new Faults(rng.fork("faults"), withoutDoubles(rates));
    const kind = { exclusive, clockFaults: false, mutant: options.mutant };
    const thresholds = thresholdsOf(seed, [5]);
    this.#cluster = new Cluster({ rng, scheduler, faults, trace, thresholds, ...kind });
  }

  /** Enqueues the initial messages before faults begin. */
  async prepare(): Promise<void> {
    const rng = this.#rng;
    const scheduler = this.#scheduler;
    const seeded = this.#seeded;
    const [node] = this.#cluster.nodes;
    if (node === undefined) return;
    for (let number = 0; number < rng.pick([1, 3, 6]); number += 1) {
      const mark = `s${number}`;
      const dedupeKey = mark;
      for (let time = 0; time < 20 && !seeded.includes(mark); time += 1) {
        const queue = rng.pick(this.#queues.slice(0, 1));
        const request = { queue, dedupeKey, dedupeWindowSeconds: 86_400 };
        const putting = node.lockd.queues.enqueue(request, Buffer.from(mark));
        void putting.then(
          () => seeded.push(mark),
          () => {},
        );
        await scheduler.run(scheduler.now + 30_000, () => seeded.includes(mark));
      }
    }
  }

  async work(): Promise<void> {
    const cluster = this.#cluster;
    cluster.startFaults();
    const rng = this.#rng;
    const scheduler = this.#scheduler;
    const clients = rng.pick([1, 2, 3, 4]);
    const pauseMs = rng.pick([5, 100, 400]);
    const { nodes, network } = cluster;
    const own = { queues: this.#queues, moves: this.#moves, rounds: Math.ceil(24 / clients) };
    const all = Array.from({ length: clients }, (_, number) => {
      const name = `c${number}`;
      const parts = { name, number, nodes, network, scheduler, pauseMs, rng: rng.fork(name) };
      return new MoveClient({ ...parts, ...own });
    });
    await cluster.runAll(all, workMsMax);
    await cluster.stopFaults(settleMs);
  }

  /** Without faults, sweeping must finish every transaction; orphans take a day. */
  async converge(): Promise<void> {
    await this.#cluster.sweepAll(3, sweepPauseMs);
  }

  report(): MoveReport {
    const cluster = this.#cluster;
    for (const { name } of cluster.truth.objects(txnPrefix)) {
      cluster.violate("P11 progress", `${name} is never finished`);
    }
    const found: Found[] = cluster.truth.objects(messagePrefix).map(({ name, bytes }) => {
      const { message } = decodeMessage(name, bytes);
      const { location: place } = message.payload;
      const body = place.kind === "inline" ? place.bytes : cluster.truth.streams.get(place.name);
      const mark = body === undefined ? "?" : payloadText(body);
      const messageId = name.split("/").at(-1) ?? "";
      return { messageId, mark, isStaged: message.staged !== undefined };
    });
    cluster.checkOutcomes();
    const moves = this.#moves;
    const checked = checkMoves({ moves, found }, this.#seeded, this.#delivered());
    const { traceHash, trace, splitCommits } = cluster.summary();
    return {
      seed: this.#seed,
      traceHash,
      trace,
      splitCommits,
      moves: moves.length,
      violations: [...cluster.violations, ...checked],
      committed: moves.filter(({ answered }) => answered === "commit").length,
    };
  }

  #delivered(): readonly string[] {
    return this.#cluster.network.operations.flatMap(({ outcome }) => {
      if (outcome?.kind !== "ok" || !Array.isArray(outcome.response)) return [];
      return (outcome.response as { messageId: string }[]).map(({ messageId }) => messageId);
    });
  }
}

/**
 * Disables duplicated requests: a duplicated dequeue takes a second message that its client never
 * sees, which this workload does not test. Lost and late requests remain.
 */
export function withoutDoubles(
  rates: ReadonlyMap<FaultKind, number>,
): ReadonlyMap<FaultKind, number> {
  return new Map([...rates].filter(([kind]) => kind !== "net-duplicate"));
}

/** Runs one seed to its end and checks it. */
export async function runMoveSeed(
  seed: number,
  options: { readonly mutant?: Mutant; readonly trace?: boolean } = {},
): Promise<MoveReport> {
  const uninstall = options.mutant?.install?.();
  try {
    const simulation = new MoveSimulation(seed, options);
    await simulation.prepare();
    await simulation.work();
    await simulation.converge();
    return simulation.report();
  } finally {
    uninstall?.();
  }
}
