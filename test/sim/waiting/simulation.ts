/**
 * Clients contend for one key or semaphore, at one node or at several with a waiter registry. A
 * seed has no faults, or only nodes that are killed and frozen, or all faults.
 */
import { recordName } from "../../../src/engine/keys/key-record.ts";
import type { ApplyResult, Store, WriteBatch } from "../../../src/ports/store.ts";
import { Caller } from "../caller.ts";
import { Cluster } from "../cluster.ts";
import { drawFaults, type FaultKind, Faults } from "../faults.ts";
import type { Mutant } from "../mutant.ts";
import type { SimNode } from "../node.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { SimWaiterRegistry } from "../sim-waiter-registry.ts";
import { Trace } from "../trace.ts";
import { withApply } from "../with-apply.ts";
import { Contender, key } from "./contender.ts";
import { Oracle, type Turn } from "./oracle.ts";

const rounds = 8;
const workMsMax = 60 * 60_000;
const checkEveryMs = 100;

function scenarioOf(seed: number) {
  const rng = new Rng(seed, "scenario");
  const exclusive = rng.chance(0.3);
  const trouble = rng.pick(["none", "stops", "all"] as const);
  const slots = rng.chance(0.4) ? rng.pick([1, 2, 3]) : undefined;
  const rates = drawFaults(rng, { exclusive, clockFaults: false });
  return {
    exclusive,
    trouble,
    slots,
    clients: rng.pick([4, 6, 8]),
    nodes: exclusive ? 1 : rng.pick([2, 2, 3, 4]),
    rates: trouble === "all" ? rates : new Map<FaultKind, number>(),
  };
}

class WaitingSimulation {
  readonly cluster: Cluster;
  readonly oracle: Oracle;
  readonly registry: SimWaiterRegistry;
  readonly #scenario: ReturnType<typeof scenarioOf>;
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  #isWorking = true;

  constructor(seed: number, trace: Trace, mutant: Mutant | undefined) {
    this.#scenario = scenarioOf(seed);
    const { exclusive, nodes, trouble, slots, rates } = this.#scenario;
    trace.note(0, JSON.stringify({ ...this.#scenario, rates: [...rates.keys()] }));
    const rng = new Rng(seed, "waiting");
    const scheduler = new Scheduler(rng.fork("ties"));
    this.#rng = rng;
    this.#scheduler = scheduler;
    this.registry = new SimWaiterRegistry(scheduler, rng.fork("board"), trouble === "all");
    const store = (inner: Store): Store => withApply(inner, (batch) => this.#apply(inner, batch));
    this.cluster = new Cluster({
      rng,
      scheduler,
      trace,
      exclusive,
      nodes,
      clockFaults: false,
      sweeps: false,
      faults: new Faults(rng.fork("faults"), rates),
      registry: exclusive ? undefined : this.registry,
      mutant: { name: "", bug: "", ...mutant, store },
    });
    const keys = slots ? Array.from({ length: slots }, (_, at) => `${key}/${at + 1}`) : [key];
    this.oracle = new Oracle(this.cluster, scheduler, {
      names: keys.map((one) => recordName("default", one)),
      hasSlots: slots !== undefined,
      isTimely: trouble !== "all",
      onHandOver: (turn) => this.#afterHandOver(turn),
    });
  }

  async run(): Promise<void> {
    const { cluster, oracle } = this;
    const { clients, slots, trouble } = this.#scenario;
    const contenders = Array.from({ length: clients }, (_, number) => {
      const deps = {
        name: `c${number}`,
        number,
        nodes: cluster.nodes,
        network: cluster.network,
        scheduler: this.#scheduler,
        rng: this.#rng.fork(`c${number}`),
        rounds,
        // Every other client comes back for the key at once.
        pauseMs: number % 2 === 0 ? 0 : 40,
      };
      return new Contender({ ...deps, oracle, slots, caller: new Caller(deps) });
    });
    cluster.startFaults();
    if (trouble !== "all") void this.#watch();
    await cluster.runAll(contenders, workMsMax);
    this.#isWorking = false;
    this.registry.faults.stop();
    await cluster.stopFaults(90_000);
    cluster.checkTimers();
    cluster.checkOutcomes();
  }

  async #watch(): Promise<void> {
    const rng = this.#rng;
    while (this.#isWorking && this.cluster.violations.length === 0) {
      this.oracle.checkProgress();
      if (this.#scenario.trouble === "stops" && rng.chance(0.015)) {
        this.#stop(rng.pick(this.cluster.nodes), rng.pick(["kill", "freeze"]));
      }
      await this.#scheduler.sleep(checkEveryMs);
    }
  }

  /** Chance alone would rarely abort a request in the moment in which its lease is written. */
  async #apply(store: Store, batch: WriteBatch): Promise<ApplyResult> {
    const turn = this.oracle.granteeOf(batch);
    if (turn === undefined) return store.apply(batch);
    turn.sentMs = this.#scheduler.now;
    const { process } = turn.node;
    const { life } = process;
    const abort = (): void => process.deliver(life, () => turn.abort?.());
    if (this.#rng.chance(0.15)) this.#scheduler.after(this.#rng.between(0, 4), abort);
    const result = await store.apply(batch);
    const isUnknown = result.kind === "unknown" && turn.isHanded;
    if (isUnknown) this.oracle.count("hand-overs of unknown outcome");
    return result;
  }

  /** Kills the node between the write and the response. */
  #afterHandOver({ node }: Turn): void {
    if (this.#scenario.trouble === "none" || !this.#rng.chance(0.03)) return;
    this.#scheduler.after(0, () => this.#stop(node, "kill"));
  }

  #stop(node: SimNode, how: "kill" | "freeze"): void {
    const { process } = node;
    if (!this.#isWorking || !process.up || process.frozen) return;
    this.oracle.stopped(node);
    if (how === "kill") node.crash();
    else node.freeze();
    this.#scheduler.after(how === "kill" ? 20 : this.#rng.between(100, 8_000), () => {
      if (process.frozen) this.oracle.stopped(node);
      if (process.frozen) node.thaw();
      if (!process.up) node.restart();
    });
  }
}

export async function runWaitingSeed(
  seed: number,
  options: { readonly mutant?: Mutant; readonly trace?: boolean } = {},
) {
  const uninstall = options.mutant?.install?.();
  try {
    const simulation = new WaitingSimulation(
      seed,
      new Trace(options.trace === true),
      options.mutant,
    );
    await simulation.run();
    const { cluster, oracle, registry } = simulation;
    const counts: Record<string, number> = {
      ...oracle.counts,
      ...Object.fromEntries(registry.faults.counts),
    };
    return { seed, violations: cluster.violations, counts, ...cluster.summary() };
  } finally {
    uninstall?.();
  }
}
