import type { ServedLockd } from "../../src/api/lockd.ts";
import type { SimNode } from "./node.ts";
import type { QueueNetwork, QueueOutcome } from "./queue/queue-network.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";

export interface CallerDependencies {
  readonly name: string;
  readonly number: number;
  readonly nodes: readonly SimNode[];
  readonly network: QueueNetwork;
  readonly scheduler: Scheduler;
  readonly rng: Rng;
  /** How many rounds this client runs. */
  readonly rounds: number;
  readonly pauseMs: number;
}

/** Thrown when a failed call makes a client abandon its round. */
export class GaveUp extends Error {
  override readonly name = "GaveUp";
  readonly outcome: QueueOutcome;

  constructor(outcome: QueueOutcome) {
    super(JSON.stringify(outcome));
    this.outcome = outcome;
  }
}

export type NodeCall<T> = (lockd: ServedLockd, signal: AbortSignal) => Promise<T>;

const callTimeoutMs = 12_000;

/** Calls nodes over the simulated network, and generates its own transaction ids. */
export class Caller {
  readonly #deps: CallerDependencies;
  #txns = 0;

  constructor(deps: CallerDependencies) {
    this.#deps = deps;
  }

  /** Calls `target`, or else any node. @throws GaveUp */
  async call<T>(what: string, run: NodeCall<T>, target?: SimNode): Promise<T> {
    const { nodes, rng, network, name } = this.#deps;
    const node = target ?? rng.pick(nodes);
    const call = {
      verb: "joint" as const,
      about: { what, by: name },
      run: (_queues: unknown, signal: AbortSignal, lockd: ServedLockd) => run(lockd, signal),
    };
    const outcome = await network.call(node, call, callTimeoutMs);
    if (outcome.kind === "ok") return outcome.response as T;
    throw new GaveUp(outcome);
  }

  nextTxnId(): string {
    this.#txns += 1;
    const id = (this.#deps.number + 1) * 100_000 + this.#txns;
    return `${id.toString(32).padStart(19, "0")}g`;
  }

  /** Runs the rounds with pauses between them; `GaveUp` ends only the current round. */
  async rounds(round: (at: number) => Promise<void>): Promise<void> {
    const { scheduler, rng, rounds, pauseMs } = this.#deps;
    for (let at = 0; at < rounds; at += 1) {
      await scheduler.sleep(rng.between(0, pauseMs * 2));
      await round(at).catch((error: unknown) => {
        if (!(error instanceof GaveUp)) throw error;
      });
    }
  }
}
