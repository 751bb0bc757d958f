/** Enumerates every point at which the test transaction, or its recovery, can crash. */
import type { Mutant } from "../mutant.ts";
import { type CrashMode, CrashRun, type Death } from "./crash-run.ts";

interface FailedRun {
  readonly deaths: readonly Death[];
  readonly violations: readonly string[];
}

export interface Enumeration {
  runs: number;
  /** Runs that ended with the transaction committed, and those that did not. */
  committed: number;
  undone: number;
  /** Runs whose commit was applied in several batches. */
  split: number;
  /** Crashes during recovery. */
  secondDeaths: number;
  readonly failures: FailedRun[];
}

/** More points than any process passes; reaching it means that the run has gone wrong. */
const pointsMax = 200;

export async function enumerateDeaths(
  mode: CrashMode,
  options: { readonly mutant?: Mutant; readonly inRecoveryToo: boolean },
): Promise<Enumeration> {
  const sum: Enumeration = {
    runs: 0,
    committed: 0,
    undone: 0,
    split: 0,
    secondDeaths: 0,
    failures: [],
  };
  const run = async (deaths: readonly Death[]) => {
    const uninstall = options.mutant?.install?.();
    const report = await new CrashRun(mode, options.mutant).run(deaths).finally(uninstall);
    sum.runs += 1;
    if (report.committed) sum.committed += 1;
    else sum.undone += 1;
    if (report.isSplit) sum.split += 1;
    if (report.points > pointsMax) throw new Error(`${report.points} points are too many`);
    const { violations } = report;
    if (violations.length > 0) sum.failures.push({ deaths, violations });
    return report;
  };
  const seen = new Set<string>();
  for (const first of deathsUpTo((await run([])).points, mode)) {
    const { points, left } = await run([first]);
    // A seeded bug needs to be found only once.
    if (options.mutant !== undefined && sum.failures.length > 0) break;
    // The same content is recovered in the same way, whichever death left it.
    if (!options.inRecoveryToo || seen.has(left)) continue;
    seen.add(left);
    for (const second of deathsUpTo(points, mode)) {
      await run([first, second]);
      sum.secondDeaths += 1;
    }
  }
  return sum;
}

/** With an exclusive disk, unsynced writes may be lost or kept; a shared store syncs everything. */
function deathsUpTo(points: number, { exclusive }: CrashMode): readonly Death[] {
  const ends = exclusive ? (["lost", "kept"] as const) : (["lost"] as const);
  return Array.from({ length: points }, (_, at) => at + 1).flatMap((at) =>
    ends.map((unsynced) => ({ at, unsynced })),
  );
}
