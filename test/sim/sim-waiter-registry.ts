/** The wait board of the nodes that share a store, with faults. Exclusion must not depend on it. */
import {
  type OpenWaitBoard,
  type PostedWaiter,
  postValidMs,
} from "../../src/ports/waiter-registry.ts";
import { Faults } from "./faults.ts";
import type { SimProcess } from "./process.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";

/** Probability for each post, reading or wake. */
const usualRates = {
  "board-post-lost": 0.1,
  "board-post-late": 0.1,
  "board-wrong-times": 0.05,
  "board-stale": 0.1,
  "board-unreadable": 0.05,
  "board-wake-lost": 0.3,
};

export type BoardFault = keyof typeof usualRates;

export const boardFaults = Object.keys(usualRates) as readonly BoardFault[];

const wrongTimesMs = [0, -1, 1e18, 1_699_999_990_000.5];

interface Post {
  readonly atMs: number;
  readonly waiters: readonly PostedWaiter[];
}

/** One life of a node. Its last post outlasts it. */
interface Poster {
  post: Post | undefined;
  readonly wake: () => void;
}

export class SimBoard {
  readonly faults: Faults<BoardFault>;
  readonly #scheduler: Scheduler;
  readonly #rng: Rng;
  readonly #posters: Poster[] = [];

  constructor(scheduler: Scheduler, rng: Rng, hasFaults: boolean) {
    this.#scheduler = scheduler;
    this.#rng = rng;
    const kinds = boardFaults.filter(() => hasFaults && rng.chance(0.6));
    this.faults = new Faults(rng, new Map(kinds.map((kind) => [kind, usualRates[kind]])));
  }

  /** The port for the current life of a process. */
  portOf(process: SimProcess): OpenWaitBoard {
    const { life } = process;
    return (woken) => {
      const own: Poster = { post: undefined, wake: () => process.deliver(life, woken) };
      this.#posters.push(own);
      let last: Map<string, PostedWaiter[]> | undefined;
      return {
        post: (waiters) => this.#post(own, waiters),
        others: () => {
          if (this.faults.strikes("board-unreadable")) return undefined;
          if (!this.faults.strikes("board-stale")) last = this.#read(own);
          return last;
        },
        wake: (waiter) => {
          const poster = this.#posters.find(({ post }) => post?.waiters.includes(waiter));
          if (poster === undefined || this.faults.strikes("board-wake-lost")) return;
          this.#scheduler.after(this.#rng.between(0.05, 2), poster.wake);
        },
      };
    };
  }

  #post(own: Poster, provided: readonly PostedWaiter[]): void {
    const { faults } = this;
    if (faults.strikes("board-post-lost")) return;
    const waiters = faults.strikes("board-wrong-times")
      ? provided.map((one) => ({ ...one, sinceUnixMs: this.#rng.pick(wrongTimesMs) }))
      : provided;
    const show = (): void => {
      own.post = { atMs: this.#scheduler.now, waiters };
    };
    // A late post also replaces newer ones.
    if (faults.strikes("board-post-late")) this.#scheduler.after(this.#rng.between(1, 3_000), show);
    else show();
  }

  #read(own: Poster): Map<string, PostedWaiter[]> {
    const waiters = this.#posters.flatMap((poster) => {
      const { atMs = 0, waiters = [] } = poster.post ?? {};
      return poster !== own && this.#scheduler.now - atMs <= postValidMs ? waiters : [];
    });
    return Map.groupBy(waiters, ({ name }) => name);
  }
}
