/**
 * The waiter registry of the nodes that share a store, with faults. Exclusion must not depend on
 * it.
 */
import {
  entryValidMs,
  type ListedWaiter,
  type OpenWaiterRegistry,
} from "../../src/ports/waiter-registry.ts";
import { Faults } from "./faults.ts";
import type { SimProcess } from "./process.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";

/** Probability for each entry, reading or wake. */
const usualRates = {
  "registry-entry-lost": 0.1,
  "registry-entry-late": 0.1,
  "registry-wrong-times": 0.05,
  "registry-stale": 0.1,
  "registry-unreadable": 0.05,
  "registry-wake-lost": 0.3,
};

export type RegistryFault = keyof typeof usualRates;

export const registryFaults = Object.keys(usualRates) as readonly RegistryFault[];

const wrongTimesMs = [0, -1, 1e18, 1_699_999_990_000.5];

interface Entry {
  readonly atMs: number;
  readonly waiters: readonly ListedWaiter[];
}

/** One life of a node. Its last entry outlasts it. */
interface Publisher {
  entry: Entry | undefined;
  readonly wake: () => void;
}

export class SimWaiterRegistry {
  readonly faults: Faults<RegistryFault>;
  readonly #scheduler: Scheduler;
  readonly #rng: Rng;
  readonly #publishers: Publisher[] = [];

  constructor(scheduler: Scheduler, rng: Rng, hasFaults: boolean) {
    this.#scheduler = scheduler;
    this.#rng = rng;
    const kinds = registryFaults.filter(() => hasFaults && rng.chance(0.6));
    this.faults = new Faults(rng, new Map(kinds.map((kind) => [kind, usualRates[kind]])));
  }

  /** The port for the current life of a process. */
  portOf(process: SimProcess): OpenWaiterRegistry {
    const { life } = process;
    return (woken) => {
      const own: Publisher = { entry: undefined, wake: () => process.deliver(life, woken) };
      this.#publishers.push(own);
      let last: Map<string, ListedWaiter[]> | undefined;
      return {
        publish: (waiters) => this.#publish(own, waiters),
        others: () => {
          if (this.faults.strikes("registry-unreadable")) return undefined;
          if (!this.faults.strikes("registry-stale")) last = this.#read(own);
          return last;
        },
        wake: (waiter) => {
          const publisher = this.#publishers.find(({ entry }) => entry?.waiters.includes(waiter));
          if (publisher === undefined || this.faults.strikes("registry-wake-lost")) return;
          this.#scheduler.after(this.#rng.between(0.05, 2), publisher.wake);
        },
      };
    };
  }

  #publish(own: Publisher, provided: readonly ListedWaiter[]): void {
    const { faults } = this;
    if (faults.strikes("registry-entry-lost")) return;
    const waiters = faults.strikes("registry-wrong-times")
      ? provided.map((one) => ({ ...one, sinceUnixMs: this.#rng.pick(wrongTimesMs) }))
      : provided;
    const show = (): void => {
      own.entry = { atMs: this.#scheduler.now, waiters };
    };
    // A late entry also replaces newer ones.
    if (faults.strikes("registry-entry-late"))
      this.#scheduler.after(this.#rng.between(1, 3_000), show);
    else show();
  }

  #read(own: Publisher): Map<string, ListedWaiter[]> {
    const waiters = this.#publishers.flatMap((publisher) => {
      const { atMs = 0, waiters = [] } = publisher.entry ?? {};
      return publisher !== own && this.#scheduler.now - atMs <= entryValidMs ? waiters : [];
    });
    return Map.groupBy(waiters, ({ name }) => name);
  }
}
