/** One run of the queue workload: clients under faults; then recovery and checks. */
import { Cluster } from "../cluster.ts";
import { type FaultKind, Faults } from "../faults.ts";
import type { OnLog } from "../log/log-cluster.ts";
import type { Mutant } from "../mutant.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { type Evidence, type FinalState, QueueChecks, type Report } from "./checks.ts";
import { BatchProducer, Consumer, Producer } from "./clients.ts";
import { Controller } from "./controller.ts";
import { Convergence } from "./convergence.ts";
import { QueueHistory } from "./history.ts";
import { watchKeyLeases } from "./key-leases.ts";
import { KeyUser, keyCaseFaults } from "./key-users.ts";
import { QueueLedger } from "./ledger.ts";
import { failingQueue, Operator } from "./operator.ts";
import { mixedRedrives } from "./redrive-checks.ts";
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
  readonly splitCommits: number;
  readonly mixedRedrives: number;
}

/** Virtual milliseconds for the clients' work, then for hung calls to end. */
const workMsMax = 30 * 60_000;
const settleMs = 90_000;

/** One seed in this many also runs schedules, which need many minutes of virtual time. */
const scheduleSeedsEvery = 7;

/** How long outcomes are kept, so that the last sweeps must delete them. Clocks jump further. */
const retentionSeconds = 86_400;

/** A client that another simulation adds to those of the scenario. */
export interface Actor {
  /** Its work under faults. */
  run(): Promise<void>;
  /** After the faults, before the queues are drained. */
  finish?(): Promise<void>;
  check?(evidence: Evidence, report: Report): void;
}

export interface ActorDependencies extends ClientDependencies {
  /** Unique among the actors of a run. */
  readonly number: number;
  readonly cluster: Cluster;
}

export type MakeActor = (deps: ActorDependencies) => Actor;

export interface QueueOptions {
  readonly mutant?: Mutant;
  readonly trace?: boolean;
  readonly log?: OnLog;
}

export class QueueSimulation {
  readonly #scenario: QueueScenario;
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  readonly #cluster: Cluster;
  readonly #ledger: QueueLedger;
  readonly #aftermath: Convergence;
  readonly #actors: readonly Actor[];
  #final: FinalState = { dead: new Set(), left: new Set() };

  constructor(scenario: QueueScenario, options: QueueOptions, actors: readonly MakeActor[] = []) {
    this.#scenario = scenario;
    const rng = new Rng(scenario.seed, "queue simulation");
    this.#rng = rng;
    const trace = new Trace(options.trace ?? false);
    const scheduler = new Scheduler(rng.fork("ties"));
    this.#scheduler = scheduler;
    const faults = new Faults(rng.fork("faults"), scenario.rates);
    const { exclusive, clockFaults, nodes, isEncrypted, sweeps } = scenario;
    const cluster = new Cluster({
      rng,
      scheduler,
      faults,
      trace,
      exclusive,
      clockFaults,
      nodes,
      isEncrypted,
      sweeps,
      mutant: options.mutant,
      log: options.log,
      queuePageSize: scenario.queuePageSize,
      thresholds: scenario.thresholds,
      ...(clockFaults ? {} : { retentionSeconds }),
    });
    this.#cluster = cluster;
    this.#ledger = new QueueLedger(this.#cluster.truth, scheduler);
    watchKeyLeases(cluster, clockFaults);
    const queues = Array.from({ length: scenario.queues }, (_, queue) => `q${queue}`);
    if (scenario.extras.operators > 0) queues.push(failingQueue);
    this.#aftermath = new Convergence(this.#cluster, queues);
    this.#actors = actors.map((make, number) =>
      make({ ...this.#dependencies(`x${number}`), number, cluster }),
    );
  }

  async work(): Promise<void> {
    const cluster = this.#cluster;
    await cluster.pass(this.#scenario.startMs);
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
        ...this.#actors,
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
    return Array.from({ length: count }, (_, at) => make(this.#dependencies(`${letter}${at}`)));
  }

  #dependencies(name: string): ClientDependencies {
    const scenario = this.#scenario;
    const scheduler = this.#scheduler;
    const { nodes, network } = this.#cluster;
    return { name, scenario, nodes, network, scheduler, rng: this.#rng.fork(name) };
  }

  /** Takes all remaining messages. */
  async drain(): Promise<void> {
    const finishing = this.#actors.map((actor) => ({ run: async () => actor.finish?.() }));
    await this.#cluster.runAll(finishing, settleMs);
    const { operations } = this.#cluster.network;
    if (operations.some(({ verb }) => verb === "configure")) await this.#aftermath.resumeAll();
    await this.#aftermath.drain();
    this.#final = this.#aftermath.inventory();
  }

  /** Fixed sequences of calls on the empty queues, which chance would seldom bring about. */
  async playScenarios(): Promise<void> {
    await this.#aftermath.serveWaiting();
    await this.#aftermath.loseAck();
    await this.#aftermath.leaveStream();
    // An enqueue hands a ready message over directly. A delayed one needs a wake-up.
    await this.#aftermath.serveWaiting(1);
  }

  async cleanUp(): Promise<void> {
    await this.#aftermath.redriveAll(this.#ledger);
    await this.#aftermath.leaveNothing();
  }

  evidence(): Evidence {
    const { clockFaults, exclusive } = this.#scenario;
    const ledger = this.#ledger;
    return {
      history: new QueueHistory(this.#cluster.network.operations),
      ledger,
      final: this.#final,
      clockFaults,
      exclusive,
      isFaultFree: hasNoServerFaults(this.#scenario) && ledger.restoresMs.size === 0,
    };
  }

  report(evidence: Evidence = this.evidence()): QueueReport {
    const cluster = this.#cluster;
    const { operations } = cluster.network;
    const names = cluster.truth.objects("").map(({ name }) => name);
    for (const text of keyCaseFaults(operations, names)) cluster.violate("P01 key case", text);
    const violations = [...cluster.violations, ...new QueueChecks(evidence).run()];
    const report: Report = (property, key, text) =>
      violations.push({ property, key, text, atMs: 0 });
    for (const actor of this.#actors) actor.check?.(evidence, report);
    return {
      seed: this.#scenario.seed,
      violations,
      ...cluster.summary(),
      mixedRedrives: mixedRedrives(evidence),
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
    const simulation = new QueueSimulation(scenario, options);
    await simulation.work();
    await simulation.drain();
    await simulation.playScenarios();
    await simulation.cleanUp();
    const report = simulation.report();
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
