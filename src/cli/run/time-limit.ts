/** `lockd run --limit`: ends a command that runs too long. Its leases are renewed meanwhile. */
import type { Clearing } from "./child-process.ts";
import type { ProcessEntry } from "./process-tree.ts";
import type { SupervisedChild } from "./supervise.ts";

export interface TimeLimit {
  readonly ms: number;
  /** As it was typed. */
  readonly text: string;
  /** Milliseconds between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

/** The time counts from the construction. */
export class LimitedChild implements SupervisedChild {
  readonly ended: Promise<number>;
  /** True if the limit was reached, however the command ended then. */
  isOver = false;
  readonly #child: SupervisedChild;

  constructor(child: SupervisedChild, limit: TimeLimit, say: (text: string) => void) {
    this.#child = child;
    let timer = setTimeout(() => {
      this.isOver = true;
      say(`the command has reached its limit of ${limit.text}; stopping it`);
      child.terminate();
      timer = setTimeout(() => {
        say("the command did not stop in time; killed");
        child.kill();
      }, limit.graceMs);
    }, limit.ms);
    this.ended = child.ended.finally(() => clearTimeout(timer));
  }

  terminate(): void {
    this.#child.terminate();
  }

  kill(): void {
    this.#child.kill();
  }

  survivors(): readonly ProcessEntry[] {
    return this.#child.survivors();
  }

  /** The daemons of a command that was stopped are killed too. */
  clear(clearing: Clearing): Promise<void> {
    return this.#child.clear({ ...clearing, all: () => this.isOver || clearing.all() });
  }
}
