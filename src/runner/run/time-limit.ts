/** `--limit` of `run` and `work`: ends a command that runs too long; its leases stay renewed. */

import type { SupervisedChild } from "../fencing/supervisor.ts";
import type { CleanupOptions } from "../process/child-process.ts";
import { beginOvertime } from "../process/nested-linger.ts";
import type { ProcessEntry } from "../process/process-entry.ts";
import { survivorText } from "../process/process-tree.ts";

export interface TimeLimit {
  readonly ms: number;
  /** As the user typed it. */
  readonly text: string;
  /** Milliseconds between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

/** Milliseconds after which a command that survives SIGKILL is reported. */
const goneMsMax = 1_000;

interface LimitableChild extends SupervisedChild {
  /** The limit applies to leftovers only while this is true. */
  readonly hasRequiredLeftovers: boolean;
}

/** Wraps a child, and stops it at its limit. The time counts from the construction. */
export class LimitedChild implements SupervisedChild {
  readonly ended: Promise<number>;
  readonly #child: SupervisedChild;
  #mode: "running" | "stopping" | "killed" = "running";
  #timer: NodeJS.Timeout;

  /** @param lingerFile where nested runs report waits that do not count for the limit */
  constructor(
    child: LimitableChild,
    limit: TimeLimit,
    say: (text: string) => void,
    lingerFile: string,
  ) {
    this.#child = child;
    let hasEnded = false;
    const report = (): void => say(`${survivorText(child.survivors())}; the lease is kept`);
    const kill = (): void => {
      this.#mode = "killed";
      child.kill();
      say("the command did not stop in time; killing it");
      if (!hasEnded) this.#timer = setTimeout(report, goneMsMax);
    };
    const stop = (): void => {
      if (hasEnded && !child.hasRequiredLeftovers) return;
      this.#mode = "stopping";
      child.terminate();
      say(`the command has reached its limit of ${limit.text}; stopping it`);
      this.#timer = setTimeout(kill, limit.graceMs);
    };
    this.#timer = setTimeout(() => {
      const overtimeMs = beginOvertime(lingerFile, limit.ms);
      if (overtimeMs > 0) this.#timer = setTimeout(stop, overtimeMs);
      else stop();
    }, limit.ms);
    this.ended = child.ended.finally(() => {
      hasEnded = true;
      if (this.#mode === "killed") clearTimeout(this.#timer);
    });
  }

  /** True if the limit was reached, however the command ended then. */
  get isOver(): boolean {
    return this.#mode !== "running";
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

  async cleanUp(cleanup: CleanupOptions): Promise<void> {
    await this.#child.cleanUp(cleanup).finally(() => clearTimeout(this.#timer));
  }
}
