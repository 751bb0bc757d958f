import { expect, test } from "vitest";
import { type MutantSearch, mutantTests } from "../mutant-tests.ts";
import type { Violation } from "../violation.ts";

interface Report {
  readonly traceHash: string;
  readonly violations: readonly Violation[];
  readonly committed: number;
  readonly splitCommits: number;
}

export interface Workload<Ran extends Report> extends MutantSearch {
  readonly run: (seed: number, options?: Parameters<MutantSearch["run"]>[1]) => Promise<Ran>;
  /** How much work the clients completed in a run. */
  readonly done: (report: Ran) => number;
}

/** The tests shared by all transaction workloads: determinism, and finding the seeded bugs. */
export function workloadTests<Ran extends Report>(workload: Workload<Ran>): void {
  const { run, done } = workload;

  test("the same seed gives the same trace", async () => {
    let committed = 0;
    for (const seed of [3, 8]) {
      const one = await run(seed);
      const other = await run(seed);
      expect(one.traceHash).toBe(other.traceHash);
      expect(done(one)).toBeGreaterThan(5);
      committed += one.committed;
    }
    expect(committed).toBeGreaterThan(0);
  });

  test("some commits are applied in several batches", async () => {
    let seed = workload.first;
    while ((await run(seed)).splitCommits === 0) {
      seed += 1;
      expect(seed, "the end of the search").toBeLessThan(workload.first + 100);
    }
  });

  mutantTests(workload);
}
