/** When a server sweeps its store: at full speed while it is idle, else between its calls. */
import type { Engine } from "../../engine/engine.ts";
import type { SweepSummary } from "../../engine/sweep/sweeper.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { SweepOptions } from "./options.ts";

interface SweptStore {
  readonly engine: Pick<Engine, "sweep">;
  isRestoring(): boolean;
}

interface SweepDependencies {
  readonly sweep: SweepOptions;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly ownership: { readonly served: SweptStore | undefined };
  readonly idleMs: () => number;
}

/** One run between calls: a few milliseconds of work, and one batch of deletions. */
const busyRunOpsMax = 256;
const busyRunMsMax = 50;

/** After a run that found little, the pause is this many times as long as the run. */
const busyPauseFactor = 9;

const sys = "server.lifecycle.core";

export async function sweepLoop(deps: SweepDependencies, ended: AbortSignal): Promise<void> {
  const { sweep, clock, telemetry, ownership, idleMs } = deps;
  while (!ended.aborted) {
    await pause(clock, sweep.intervalMs, ended);
    const { served } = ownership;
    if (served === undefined) continue;
    const isOver = (): boolean =>
      ended.aborted || ownership.served !== served || served.isRestoring();
    if (isOver()) continue;
    try {
      const isIdle = idleMs() >= sweep.idleMsMin && sweep.opsMax > 0;
      if (isIdle) {
        const summary = await sweepWhileIdle(deps, served, isOver);
        telemetry.debug(sys, "sweeper.summary", { ...summary });
        // Requests since the last sweep may have left more than one run can delete.
        if (summary.complete || idleMs() >= sweep.intervalMs) continue;
      }
      const summary = await sweepBetweenCalls(deps, served, isOver, ended);
      telemetry.debug(sys, "sweeper.summary", { ...summary });
    } catch (error) {
      if (!isOver()) telemetry.warn(sys, "sweeper.failed", { error: String(error) });
    }
  }
}

/** One run, which stops as soon as a request arrives. */
function sweepWhileIdle(
  { sweep, clock, idleMs }: SweepDependencies,
  { engine }: SweptStore,
  isOver: () => boolean,
): Promise<SweepSummary> {
  const startedMs = clock.monotonicMs();
  const signal = {
    get aborted() {
      return isOver() || idleMs() < clock.monotonicMs() - startedMs;
    },
  };
  return engine.sweep({ opsMax: sweep.opsMax, runtimeMsMax: sweep.runtimeMsMax, signal });
}

/**
 * Finishes the pass in short runs. It takes a tenth of the time, and more while it finds much to
 * delete, so that it keeps up with the calls.
 */
async function sweepBetweenCalls(
  { sweep, clock }: SweepDependencies,
  { engine }: SweptStore,
  isOver: () => boolean,
  ended: AbortSignal,
): Promise<Omit<SweepSummary, "productive">> {
  const budget = {
    mode: "transparent",
    onlyExpired: sweep.opsMax === 0,
    opsMax: Math.min(sweep.opsMax || busyRunOpsMax, busyRunOpsMax),
    runtimeMsMax: busyRunMsMax,
    signal: {
      get aborted() {
        return isOver();
      },
    },
  } as const;
  const total = { looked: 0, expiredCleared: 0, orphansDeleted: 0, complete: false };
  while (!total.complete && !isOver()) {
    const startedMs = clock.monotonicMs();
    const run = await engine.sweep(budget);
    total.looked += run.looked;
    total.expiredCleared += run.expiredCleared;
    total.orphansDeleted += run.orphansDeleted;
    total.complete = run.complete;
    const pauseMs = run.productive ? 0 : busyPauseFactor * (clock.monotonicMs() - startedMs);
    if (!run.complete) await pause(clock, Math.max(1, pauseMs), ended);
  }
  return total;
}
