/** An asynchronous replica of the store, which lacks its newest writes when it takes over. */
import { markerPrefix } from "../../../src/engine/transactions/txn-record.ts";
import type { StoreTruth } from "../store-truth.ts";
import type { Stage } from "./stage.ts";

/** By how many events with writes the replica may lag. */
const lagMax = 5;

/** It has every commit, since no client can notice the loss of one that was confirmed. */
export class Replica {
  readonly #stage: Stage;
  /** The store as it was before each of the latest events. */
  #earlier: StoreTruth[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    const { truth, scheduler, oracle } = stage;
    let event = -1;
    truth.watch((name, _object, isRestored) => {
      if (isRestored) return;
      if (event !== scheduler.ran) this.#earlier = [...this.#earlier, truth.copy()].slice(-lagMax);
      event = scheduler.ran;
      const isCommit = oracle.ledger.effects.at(-1)?.event === event;
      if (isCommit || name.startsWith(markerPrefix)) this.#earlier = [];
    });
  }

  takeOver(): void {
    const { truth, nodes, rng, oracle } = this.#stage;
    if (this.#earlier.length === 0) return;
    if (nodes.some(({ process }) => !process.up || process.frozen)) return;
    // A crash may still land a commit.
    for (const node of nodes) node.crash();
    truth.generation += 1;
    if (this.#earlier.length > 0) {
      truth.replaceWith(rng.pick(this.#earlier.splice(0)));
      oracle.writesLost();
    }
    for (const node of nodes) node.restart();
  }
}
