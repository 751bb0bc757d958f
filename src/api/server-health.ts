/** Decides whether a server is healthy, for both listeners, `check`, `doctor` and the dashboard. */

import { errorEntry } from "./error-registry.ts";
import type { HaStatus, StoreFault } from "./observation.ts";
import { openFilesAdvice } from "./open-files-advice.ts";

/** A standby reads the log once a second, so this much lag is abnormal. */
const behindMsWarn = 5_000;

/** What a server says about itself. An `Overview` fits. */
export interface HealthFacts {
  /** Undefined without a server. */
  readonly ha?: Partial<HaStatus> | undefined;
  /** True while the server takes no new work, because it stops or does not listen yet. */
  readonly draining?: boolean | undefined;
  readonly spaceLeftBytes?: number | undefined;
}

export interface HealthProblem {
  readonly kind: "store" | "role" | "drain";
  /** `ok`: as intended, but a reason why calls are refused. */
  readonly level: "ok" | "warn" | "fail";
  /** A few words for a summary; only for the kind `store`. */
  readonly summary?: string;
  /** Continues a sentence whose subject is the server. */
  readonly text: string;
  readonly fix: string;
}

export interface Health {
  /** False if only a restart can help: `/healthz`. */
  readonly isAlive: boolean;
  /** Alive, and neither starting nor stopping: `/readyz`. */
  readonly isReady: boolean;
  /** Ready, and owns the store or forwards calls to its owner: `/readyz?serving=1`. */
  readonly isServing: boolean;
  /** Worst first. */
  readonly problems: readonly HealthProblem[];
}

export function healthOf({ ha, draining = false, spaceLeftBytes }: HealthFacts): Health {
  const fault = ha?.storeFault;
  const isAlive = fault?.needsRestart !== true;
  const isReady = isAlive && !draining;
  const isStandby = ha?.active === false;
  const forwards = ha?.mode === "concurrent" && ha.owner !== undefined && fault === undefined;
  const problems: HealthProblem[] = [];
  if (fault !== undefined) problems.push(storeProblem(fault));
  else if (spaceLeftBytes !== undefined) problems.push(spaceProblem(spaceLeftBytes));
  if (draining) {
    const fix = "use another one, or wait";
    problems.push({ kind: "drain", level: "warn", text: "is shutting down", fix });
  }
  // A server that cannot use its store is a standby for that reason alone.
  if (isStandby && fault === undefined) problems.push(standbyProblem(ha));
  return { isAlive, isReady, isServing: isReady && (!isStandby || forwards), problems };
}

const diskIsFull = "the disk is full";

function storeProblem({ code, detail, needsRestart }: StoreFault): HealthProblem {
  const isFull = code === "store_full";
  const text = `${isFull ? "refuses new data" : "cannot use its store"}: ${code}: ${detail}`;
  const filesAdvice = isFull ? openFilesAdvice(detail) : undefined;
  if (filesAdvice !== undefined) {
    return { kind: "store", level: "fail", summary: "too many open files", text, fix: filesAdvice };
  }
  const summary = isFull ? diskIsFull : "the store cannot be used";
  const verify = "see its log, and run lockd verify store on its machine";
  const advice = isFull || code === "store_replaced" ? errorEntry(code) : undefined;
  const fix = needsRestart ? "remove the cause, then restart the server" : (advice?.next ?? verify);
  return { kind: "store", level: "fail", summary, text, fix };
}

function spaceProblem(leftBytes: number): HealthProblem {
  const fix = errorEntry("store_full")?.next ?? "";
  if (leftBytes <= 0) {
    const text = "refuses new data: its disk is full";
    return { kind: "store", level: "fail", summary: diskIsFull, text, fix };
  }
  const text = `has only ${(leftBytes / 1024 ** 2).toFixed(1)} MiB of its disk left for new data`;
  return { kind: "store", level: "warn", summary: "the disk is nearly full", text, fix };
}

function standbyProblem({ mode, owner, frame, behindMs = 0 }: Partial<HaStatus>): HealthProblem {
  const problem = (level: HealthProblem["level"], more: string, fix: string): HealthProblem => {
    return { kind: "role", level, text: `is a standby (${mode})${more}`, fix };
  };
  const nameAll = "name all servers of the store, as in --server a,b";
  if (frame === undefined) return problem("ok", ", waiting for its store", nameAll);
  const read = `it read up to frame ${frame} ${behindMs} ms ago`;
  if (behindMs > behindMsWarn) {
    const fix = "see its log, and run lockd verify store on its machine";
    return problem("warn", ` that has fallen behind: ${read}`, fix);
  }
  if (owner !== undefined) return problem("ok", ` of ${owner}; ${read}`, nameAll);
  return problem("warn", `, and nobody owns the log; ${read}`, "if that lasts, see its log");
}
