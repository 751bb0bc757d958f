/**
 * Nodes over one store, with links and faults: the base of the queue and transaction workloads,
 * which add their own clients and checks.
 */
import { Chaos } from "./chaos.ts";
import { decryptedTruth } from "./encryption.ts";
import { canHappen, type FaultKind, type Faults } from "./faults.ts";
import { LogCluster, type OnLog } from "./log/log-cluster.ts";
import type { Mutant } from "./mutant.ts";
import { SimNode } from "./node.ts";
import { QueueNetwork } from "./queue/queue-network.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";
import { epochMs } from "./sim-clock.ts";
import type { SimWaiterRegistry } from "./sim-waiter-registry.ts";
import { SplitCommits } from "./split-commits.ts";
import { StoreTruth } from "./store-truth.ts";
import type { Thresholds } from "./thresholds.ts";
import type { Trace } from "./trace.ts";
import type { Violation } from "./violation.ts";

/** Longest delay that clock jumps, in both directions, can add to a deadline. */
const jumpMsMax = 86_400_000 * 30;
/** Virtual milliseconds of one sweep. */
const sweepMsMax = 60_000;
/** Extra sweeps that may be needed to finish a round that traffic interrupted. */
const cutOffRounds = 2;

export interface ClusterDependencies {
  /** The simulation's own random stream. */
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  readonly faults: Faults;
  readonly trace: Trace;
  readonly exclusive: boolean;
  readonly clockFaults: boolean;
  /** The default is drawn from the seed. */
  readonly nodes?: number;
  readonly mutant: Mutant | undefined;
  readonly log?: OnLog | undefined;
  readonly registry?: SimWaiterRegistry | undefined;
  readonly isEncrypted?: boolean;
  readonly queuePageSize?: number | undefined;
  readonly thresholds?: Thresholds | undefined;
  readonly hasDatedIds?: boolean;
  /** False: nodes start no sweeps of their own while the faults last. */
  readonly sweeps?: boolean;
  /** How long decisions are remembered; for ever when absent. */
  readonly retentionSeconds?: number;
}

export class Cluster {
  /** What the store holds, and the same without its encryption, for the checks. */
  readonly stored = new StoreTruth();
  readonly truth: StoreTruth;
  readonly network: QueueNetwork;
  readonly nodes: readonly SimNode[];
  readonly violations: Violation[] = [];
  readonly splitCommits: SplitCommits;
  readonly #deps: ClusterDependencies;
  #heal: () => void = () => {};
  #chaos: Chaos | undefined;

  constructor(deps: ClusterDependencies) {
    this.#deps = deps;
    const { rng, scheduler, faults, trace, exclusive, clockFaults, mutant } = deps;
    const { isEncrypted, retentionSeconds, queuePageSize, hasDatedIds, registry } = deps;
    this.truth = isEncrypted ? decryptedTruth(this.stored) : this.stored;
    this.network = new QueueNetwork({ scheduler, faults, rng: rng.fork("network"), trace });
    const healed = new Promise<void>((resolve) => {
      this.#heal = resolve;
    });
    const violate = this.violate.bind(this);
    this.splitCommits = new SplitCommits(this.truth, scheduler);
    this.stored.onOversized = (names) => violate("P12 bounded", `one batch has ${names.join(" ")}`);
    const log =
      deps.log && new LogCluster(deps.log, { ...deps, truth: this.truth, healed, violate });
    const length = deps.nodes ?? (exclusive ? 1 : rng.pick([1, 2, 3]));
    this.nodes = Array.from(
      { length },
      (_, number) =>
        new SimNode({
          name: `n${number}`,
          number: number + 1,
          truth: this.stored,
          exclusive,
          isEncrypted,
          retentionSeconds,
          queuePageSize,
          thresholds: deps.thresholds,
          hasDatedIds,
          registry,
          scheduler,
          faults,
          trace,
          healed,
          clockFaults,
          mutant,
          log,
          rng: rng.fork(`node ${number}`),
          onPoint: () => {},
        }),
    );
  }

  /** The true time. */
  get nowUnix(): number {
    return (epochMs + this.#deps.scheduler.now) / 1000;
  }

  /** Starts the faults: from now on nodes die and the network breaks. */
  startFaults(): void {
    const { rng, scheduler, faults, sweeps } = this.#deps;
    const { nodes, network } = this;
    this.#chaos = new Chaos({
      nodes,
      links: network.links,
      scheduler,
      faults,
      sweeps,
      rng: rng.fork("chaos"),
    });
  }

  /** Keeps all nodes down while `during` runs; only between the start and the end of the faults. */
  async outage(during: () => Promise<void>): Promise<void> {
    await this.#chaos?.outage(during);
  }

  async runAll(clients: readonly { run(): Promise<void> }[], msMax: number): Promise<void> {
    const { scheduler } = this.#deps;
    let running = clients.length;
    for (const client of clients) {
      void client.run().then(() => {
        running -= 1;
      });
    }
    await scheduler.run(scheduler.now + msMax, () => running === 0);
    if (running > 0) this.violate("P11 progress", `${running} clients did not finish`);
  }

  /** Stops the faults, then waits for hung calls and for true time to catch up with fast clocks. */
  async stopFaults(settleMs: number): Promise<void> {
    this.#chaos?.stop();
    this.#heal();
    await this.pass(settleMs);
    const { executing } = this.network.links;
    if (executing > 0) this.violate("P11 progress", `${executing} calls are never answered`);
    if (this.#deps.clockFaults) await this.pass(jumpMsMax);
  }

  /** Makes the fault happen at the next opportunity, if it applies to this cluster. */
  provoke(kind: FaultKind): void {
    if (canHappen(kind, this.#deps)) this.#deps.faults.provoke(kind);
  }

  /** Runs the simulation until the promise settles, for at most a minute. */
  async settled<T>(promise: Promise<T>): Promise<T | undefined> {
    const { scheduler } = this.#deps;
    let result: { readonly value: T } | undefined;
    void promise.then((value) => {
      result = { value };
    });
    await scheduler.run(scheduler.now + 60_000, () => result !== undefined);
    return result?.value;
  }

  pass(ms: number): Promise<void> {
    const { scheduler } = this.#deps;
    return scheduler.run(scheduler.now + ms);
  }

  get isOnLog(): boolean {
    return this.#deps.log !== undefined;
  }

  /** Runs `rounds` full sweeps on every node, with pauses between them. */
  async sweepAll(rounds: number, pauseMs: number): Promise<void> {
    const { scheduler } = this.#deps;
    for (let round = -cutOffRounds; round < rounds; round += 1) {
      for (const { engine } of this.nodes) {
        let isDone = false;
        void engine.sweep({ opsMax: 10_000, signal: undefined }).then(
          () => {
            isDone = true;
          },
          (error: unknown) => this.violate("P11 progress", `sweep: ${String(error)}`),
        );
        await scheduler.run(scheduler.now + sweepMsMax, () => isDone);
      }
      if (round >= 0) await this.pass(pauseMs);
    }
  }

  /** Checks that idle nodes have no timers left. */
  checkTimers(): void {
    for (const { name, timers } of this.nodes) {
      if (timers > 0) this.violate("P12 bounded", `${name} keeps ${timers} timers`);
    }
  }

  /** Checks that every failure was a proper lockd error. */
  checkOutcomes(): void {
    for (const { outcome } of this.network.operations) {
      if (outcome?.kind === "broken") this.violate("P15 error codes", outcome.what);
    }
  }

  /** The fields that all reports share. */
  summary() {
    const { trace, faults } = this.#deps;
    return {
      traceHash: trace.hash,
      trace: trace.lines,
      faults: faults.counts,
      operations: this.network.operations.length,
      splitCommits: this.splitCommits.count,
      storeCalls: this.nodes.reduce((sum, node) => sum + node.storeCalls, 0),
    };
  }

  violate(property: string, text: string): void {
    this.violations.push({ property, key: "", text, atMs: this.#deps.scheduler.now });
  }
}
