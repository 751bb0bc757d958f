/** One run of the queue workload: clients under faults; then recovery and checks. */
import { Cluster } from "../cluster.ts";
import { type FaultKind, Faults } from "../faults.ts";
import type { OnLog } from "../log/log-cluster.ts";
import type { Mutant } from "../mutant.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { type FinalState, QueueChecks } from "./checks.ts";
import { BatchProducer, Consumer, Producer } from "./clients.ts";
import { Controller } from "./controller.ts";
import { Convergence } from "./convergence.ts";
import { QueueHistory } from "./history.ts";
import { KeyUser, keyCaseFaults } from "./key-users.ts";
import { QueueLedger } from "./ledger.ts";
import { Operator } from "./operator.ts";
import { hasNoServerFaults, type QueueScenario } from "./scenario.ts";
import { runSchedules } from "./schedules.ts";
import { StreamWatch } from "./stream-watch.ts";
import { Subscriber } from "./subscriber.ts";
import type { ClientDependencies } from "./worker.ts";

export interface QueueReport {
  readonly seed: number;
  readonly violations: readonly Violation[];
  readonly traceHash: string;
  readonly trace: readonly string[];
  readonly operations: number;
  readonly storeCalls: number;
  readonly faults: ReadonlyMap<FaultKind, number>;
  readonly delivered: number;
}

/** Virtual milliseconds for the clients' work, then for hung calls to end. */
const workMsMax = 30 * 60_000;
const settleMs = 90_000;

/** One seed in this many also runs schedules, which need many minutes of virtual time. */
const scheduleSeedsEvery = 7;

export interface QueueOptions {
  readonly mutant?: Mutant;
  readonly trace?: boolean;
  readonly log?: OnLog;
}

export class QueueWorld {
  readonly #scenario: QueueScenario;
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  readonly #cluster: Cluster;
  readonly #ledger: QueueLedger;
  readonly #aftermath: Convergence;
  #final: FinalState = { dead: new Set(), left: new Set() };

  constructor(scenario: QueueScenario, options: QueueOptions) {
    this.#scenario = scenario;
    const rng = new Rng(scenario.seed, "queue world");
    this.#rng = rng;
    const trace = new Trace(options.trace ?? false);
    const scheduler = new Scheduler(rng.fork("ties"));
    this.#scheduler = scheduler;
    const faults = new Faults(rng.fork("faults"), scenario.rates);
    const { exclusive, clockFaults, nodes } = scenario;
    const kind = { exclusive, clockFaults, nodes, mutant: options.mutant, log: options.log };
    this.#cluster = new Cluster({ rng, scheduler, faults, trace, ...kind });
    this.#ledger = new QueueLedger(this.#cluster.truth, scheduler);
    const queues = Array.from({ length: scenario.queues }, (_, queue) => `q${queue}`);
    this.#aftermath = new Convergence(this.#cluster, queues);
  }

  async work(): Promise<void> {
    const cluster = this.#cluster;
    cluster.startFaults();
    const { producers, consumers, extras } = this.#scenario;
    const streams = new StreamWatch(
      { truth: cluster.truth, scheduler: this.#scheduler },
      (text) => hasNoServerFaults(this.#scenario) && cluster.violate("P08 given back", text),
    );
    const closed = streams.closed.bind(streams);
    await cluster.runAll(
      [
        ...this.#started("p", producers, (deps) => new Producer(deps)),
        ...this.#started("b", extras.batchProducers, (deps) => new BatchProducer(deps)),
        ...this.#started("c", consumers, (deps) => new Consumer(deps)),
        ...this.#started("s", extras.subscribers, (deps) => new Subscriber({ ...deps, closed })),
        ...this.#started("a", extras.batchConsumers, (deps) => ({
          run: () => new Subscriber({ ...deps, closed }).runInBatches(),
        })),
        ...this.#started("k", extras.operators, (deps) => new Operator(deps)),
        ...this.#started("o", extras.controllers, (deps) => new Controller(deps)),
        ...this.#started("y", extras.keyUsers, (deps) => new KeyUser(deps)),
      ],
      workMsMax,
    );
    await cluster.stopFaults(settleMs);
  }

  #started<Client>(
    letter: string,
    count: number,
    make: (deps: ClientDependencies) => Client,
  ): readonly Client[] {
    const [scenario, scheduler] = [this.#scenario, this.#scheduler];
    const { nodes, network } = this.#cluster;
    return Array.from({ length: count }, (_, at) => {
      const name = `${letter}${at}`;
      return make({ name, scenario, nodes, network, scheduler, rng: this.#rng.fork(name) });
    });
  }

  async settle(): Promise<void> {
    if (this.#scenario.extras.controllers > 0) await this.#aftermath.resumeAll();
    await this.#aftermath.drain();
    this.#final = this.#aftermath.inventory();
    await this.#aftermath.serveWaiting();
    await this.#aftermath.loseAck();
    await this.#aftermath.leaveStream();
    await this.#aftermath.redriveAll(this.#ledger);
    await this.#aftermath.leaveNothing();
  }

  report(): QueueReport {
    const cluster = this.#cluster;
    const { operations } = cluster.network;
    const { clockFaults, exclusive, seed } = this.#scenario;
    const names = cluster.truth.objects("").map(({ name }) => name);
    for (const text of keyCaseFaults(operations, names)) cluster.violate("P01 key case", text);
    const checks = new QueueChecks({
      history: new QueueHistory(operations),
      ledger: this.#ledger,
      final: this.#final,
      ...{ clockFaults, exclusive, isFaultFree: hasNoServerFaults(this.#scenario) },
    });
    return {
      seed,
      violations: [...cluster.violations, ...checks.run()],
      ...cluster.summary(),
      delivered: operations.filter(
        ({ verb, outcome }) => verb === "dequeue" && outcome?.kind === "ok",
      ).length,
    };
  }
}

/** Runs one seed to its end and checks it. */
export async function runQueueScenario(
  scenario: QueueScenario,
  options: QueueOptions = {},
): Promise<QueueReport> {
  const uninstall = options.mutant?.install?.();
  try {
    const world = new QueueWorld(scenario, options);
    await world.work();
    await world.settle();
    const report = world.report();
    if (scenario.seed % scheduleSeedsEvery !== 0) return report;
    const timed = await runSchedules(scenario, options);
    return {
      ...report,
      violations: [...report.violations, ...timed.violations],
      traceHash: report.traceHash + timed.traceHash,
      trace: [...report.trace, ...timed.trace],
    };
  } finally {
    uninstall?.();
  }
}
