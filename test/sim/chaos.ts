/** Injects faults into nodes, links and clocks while the clients work. */
import type { Faults } from "./faults.ts";
import type { Links } from "./links.ts";
import type { SimNode } from "./node.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";

export interface ChaosDependencies {
  readonly nodes: readonly SimNode[];
  readonly links: Pick<Links<unknown>, "cut" | "heal">;
  readonly scheduler: Scheduler;
  readonly faults: Faults;
  readonly rng: Rng;
  /** False: nodes start no sweeps meanwhile. */
  readonly sweeps?: boolean | undefined;
}

/** Milliseconds between two rounds of fault draws. */
const roundMs = 1_000;
const jumpsMs = [1_000, -1_000, 5_000, -5_000, 60_000, -60_000, 3_600_000, 86_400_000, -86_400_000];

export class Chaos {
  readonly #deps: ChaosDependencies;
  #stopped = false;
  #isOutage = false;

  constructor(deps: ChaosDependencies) {
    this.#deps = deps;
    for (const node of deps.nodes) this.#drawFaults(node);
  }

  /** Stops the faults: every node runs, is reachable and has the right time. */
  stop(): void {
    this.#stopped = true;
    const { nodes, links, faults } = this.#deps;
    faults.stop();
    links.heal();
    for (const node of nodes) {
      if (node.process.frozen) node.thaw();
      if (!node.process.up) node.restart();
      node.hardware.correct();
    }
  }

  /** Kills all nodes, and starts them again when `during` is done. */
  async outage(during: () => Promise<void>): Promise<void> {
    const { nodes } = this.#deps;
    this.#isOutage = true;
    for (const node of nodes) if (node.process.up) node.crash();
    await during();
    this.#isOutage = false;
    for (const node of nodes) node.restart();
  }

  #drawFaults(node: SimNode): void {
    const { scheduler, rng, sweeps = true } = this.#deps;
    scheduler.after(rng.between(0, roundMs * 2), () => {
      if (this.#stopped) return;
      this.#strike(node);
      if (sweeps && node.process.up && rng.chance(0.05)) this.#sweep(node);
      this.#drawFaults(node);
    });
  }

  #strike(node: SimNode): void {
    const { faults, rng, links } = this.#deps;
    const { process } = node;
    if (process.up && !process.frozen && faults.strikes("node-pause")) {
      node.freeze();
      this.#later(rng.between(10, 15_000), () => process.frozen && node.thaw());
    }
    if (process.up && faults.strikes("node-crash")) {
      node.crash();
      this.#later(rng.between(0, 4_000), () => !process.up && !this.#isOutage && node.restart());
    }
    if (faults.strikes("clock-jump")) node.hardware.jump(rng.pick(jumpsMs));
    const cutTo = faults.strikes("net-partition-to-node");
    const cutFrom = faults.strikes("net-partition-to-client");
    if (cutTo) links.cut(node, "to");
    if (cutFrom) links.cut(node, "from");
    if (cutTo || cutFrom) this.#later(rng.between(100, 10_000), () => links.heal(node));
  }

  #later(delayMs: number, run: () => unknown): void {
    this.#deps.scheduler.after(delayMs, () => {
      if (!this.#stopped) run();
    });
  }

  /** Starts a server's idle sweep at a random moment, ignoring its failures. */
  #sweep(node: SimNode): void {
    const opsMax = this.#deps.rng.pick([5, 100]);
    node.engine.sweep({ opsMax, signal: undefined }).catch(() => undefined);
  }
}
