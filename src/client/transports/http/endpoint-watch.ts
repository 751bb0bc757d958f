/**
 * What a client has learnt about its endpoints. A frozen server keeps its connections open and says
 * nothing, so a call without a time limit would wait there for ever while another server has long
 * taken over. Hence an endpoint with open calls is probed while it is silent.
 */
import { BusySet } from "../../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import type { Endpoint } from "./endpoints.ts";

/** How an endpoint met the last request; they are tried in this order. */
export const standings = ["serving", "passive", "failed"] as const;

export type Standing = (typeof standings)[number];

/** An endpoint with open calls is probed after this long without an answer. */
const quietMs = 1_500;

/** Unanswered probes before calls are cut: a single one may be due to a pause of this process. */
const missesMin = 2;

interface WatchPorts {
  readonly clock: ClientClock;
  /** Asks whether the endpoint serves calls, and reports that with `heard`. Never rejects. */
  readonly probe: (endpoint: Endpoint, limitMs?: number) => Promise<unknown>;
  /** True if calls are better made elsewhere than at this silent endpoint. Never rejects. */
  readonly isReplaced: (endpoint: Endpoint) => Promise<boolean>;
}

type Cut = (cause: Error) => void;

interface Known {
  standing: Standing;
  answeredMs: number;
  readonly open: BusySet<Cut>;
  misses: number;
  isWatched: boolean;
  isAsked: boolean;
}

export class EndpointWatch {
  readonly #ports: WatchPorts;
  readonly #known = new Map<Endpoint, Known>();

  constructor(ports: WatchPorts) {
    this.#ports = ports;
  }

  /** An endpoint that was never tried counts as serving. */
  standingOf(endpoint: Endpoint): Standing {
    return this.#of(endpoint).standing;
  }

  /** True if it has served a request just now. */
  isServing(endpoint: Endpoint): boolean {
    const known = this.#of(endpoint);
    return known.standing === "serving" && !this.#isQuiet(known);
  }

  heard(endpoint: Endpoint, standing: Standing): void {
    const known = this.#of(endpoint);
    known.standing = standing;
    if (standing === "failed") return;
    known.answeredMs = this.#ports.clock.monotonicMs();
    known.misses = 0;
  }

  /** Finds out in the background whether a failed endpoint is back. */
  askAgain(endpoint: Endpoint): void {
    const known = this.#of(endpoint);
    if (known.isAsked) return;
    known.isAsked = true;
    void this.#ports.probe(endpoint).then(() => {
      known.isAsked = false;
    });
  }

  /** Calls `cut` if the endpoint falls silent and is replaced. @returns a cancel function */
  during(endpoint: Endpoint, cut: Cut): () => void {
    const known = this.#of(endpoint);
    known.open.add(cut);
    if (!known.isWatched) this.#watch(endpoint, known);
    return () => void known.open.delete(cut);
  }

  #watch(endpoint: Endpoint, known: Known): void {
    known.isWatched = known.open.size > 0;
    if (!known.isWatched) return;
    // A miss has taken its time already.
    this.#ports.clock.schedule(known.misses > 0 ? quietMs / 5 : quietMs, () => {
      void this.#look(endpoint, known).then(() => this.#watch(endpoint, known));
    });
  }

  async #look(endpoint: Endpoint, known: Known): Promise<void> {
    const { probe, isReplaced } = this.#ports;
    if (known.open.size === 0 || !this.#isQuiet(known)) return;
    if (known.misses < missesMin) {
      await probe(endpoint, quietMs);
      if (known.standing === "failed") known.misses += 1;
    } else this.askAgain(endpoint);
    if (known.misses < missesMin || !(await isReplaced(endpoint))) return;
    if (known.misses < missesMin) return;
    const cause = new Error("the server has stopped answering");
    for (const cut of [...known.open]) cut(cause);
  }

  #isQuiet({ answeredMs }: Known): boolean {
    return this.#ports.clock.monotonicMs() - answeredMs >= quietMs;
  }

  #of(endpoint: Endpoint): Known {
    let known = this.#known.get(endpoint);
    if (known === undefined) {
      const idle = { open: new BusySet<Cut>(), misses: 0, isWatched: false, isAsked: false };
      known = { standing: "serving", answeredMs: -Infinity, ...idle };
      this.#known.set(endpoint, known);
    }
    return known;
  }
}
