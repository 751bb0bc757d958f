/**
 * What a client knows about the health of its endpoints. A frozen server keeps its connections open
 * and sends nothing, so a call would wait out its timeout there while another server has long
 * taken over. Therefore an endpoint with open calls is probed while it is silent.
 */
import { BusySet } from "../../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import type { EndpointStatus } from "../../retry/server-call.ts";

/** An endpoint with open calls is probed after this long without a response. */
const quietMs = 1_500;

/** Missed probes before calls are cut. A single miss may be due to a pause of this process. */
const missesMin = 2;

interface HealthDependencies {
  readonly clock: ClientClock;
  /** Asks whether the endpoint serves calls, and reports that with `record`. Never rejects. */
  readonly probe: (endpoint: string, limitMs?: number) => Promise<unknown>;
  /** True if calls are better made elsewhere than at this silent endpoint. Never rejects. */
  readonly isReplaced: (endpoint: string) => Promise<boolean>;
}

type Cut = (cause: Error) => void;

interface EndpointState {
  status: EndpointStatus;
  respondedMs: number;
  readonly open: BusySet<Cut>;
  misses: number;
  isWatched: boolean;
  isProbing: boolean;
}

export class EndpointHealth {
  readonly #dependencies: HealthDependencies;
  readonly #states = new Map<string, EndpointState>();

  constructor(dependencies: HealthDependencies) {
    this.#dependencies = dependencies;
  }

  /** An endpoint that was never tried counts as serving. */
  statusOf(endpoint: string): EndpointStatus {
    return this.#stateOf(endpoint).status;
  }

  /** True if the endpoint has served a request just now. */
  isServing(endpoint: string): boolean {
    const state = this.#stateOf(endpoint);
    return state.status === "serving" && !this.#isQuiet(state);
  }

  record(endpoint: string, status: EndpointStatus): void {
    const state = this.#stateOf(endpoint);
    state.status = status;
    if (status === "failed") return;
    state.respondedMs = this.#dependencies.clock.monotonicMs();
    state.misses = 0;
  }

  /** Finds out in the background whether a failed endpoint is back. */
  probeAgain(endpoint: string): void {
    const state = this.#stateOf(endpoint);
    if (state.isProbing) return;
    state.isProbing = true;
    void this.#dependencies.probe(endpoint).then(() => {
      state.isProbing = false;
    });
  }

  /** Calls `cut` if the endpoint falls silent and is replaced. @returns a cancel function */
  during(endpoint: string, cut: Cut): () => void {
    const state = this.#stateOf(endpoint);
    state.open.add(cut);
    if (!state.isWatched) this.#watch(endpoint, state);
    return () => void state.open.delete(cut);
  }

  #watch(endpoint: string, state: EndpointState): void {
    state.isWatched = state.open.size > 0;
    if (!state.isWatched) return;
    // A missed probe has already taken `quietMs`, so the next check comes sooner.
    this.#dependencies.clock.schedule(state.misses > 0 ? quietMs / 5 : quietMs, () => {
      void this.#check(endpoint, state).then(() => this.#watch(endpoint, state));
    });
  }

  async #check(endpoint: string, state: EndpointState): Promise<void> {
    const { probe, isReplaced } = this.#dependencies;
    if (state.open.size === 0 || !this.#isQuiet(state)) return;
    if (state.misses < missesMin) {
      await probe(endpoint, quietMs);
      if (state.status === "failed") state.misses += 1;
    } else this.probeAgain(endpoint);
    if (state.misses < missesMin || !(await isReplaced(endpoint))) return;
    if (state.misses < missesMin) return;
    const cause = new Error("the server has stopped responding");
    for (const cut of [...state.open]) cut(cause);
  }

  #isQuiet({ respondedMs }: EndpointState): boolean {
    return this.#dependencies.clock.monotonicMs() - respondedMs >= quietMs;
  }

  #stateOf(endpoint: string): EndpointState {
    let state = this.#states.get(endpoint);
    if (state === undefined) {
      const idle = { open: new BusySet<Cut>(), misses: 0, isWatched: false, isProbing: false };
      state = { status: "serving", respondedMs: -Infinity, ...idle };
      this.#states.set(endpoint, state);
    }
    return state;
  }
}
