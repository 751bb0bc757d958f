/** Tests that a simulation is deterministic. */
import { expect } from "vitest";
import { seedsFrom } from "./campaign.ts";

const budget = 20;

interface Replays<Report> {
  readonly run: (seed: number) => Promise<Report>;
  /** The second run of each seed; default: `run`. */
  readonly replay?: (seed: number) => Promise<Report>;
  /** Whether a run has done enough for its trace to prove something. */
  readonly isBusy: (report: Report) => boolean;
}

/**
 * Runs seeds twice and compares their traces, until `count` of them were busy. The seeds are not
 * fixed, because faults can starve any one of them, and a change to the code changes which.
 */
export async function expectSameTraces<Report extends { readonly traceHash: string }>(
  count: number,
  { run, replay = run, isBusy }: Replays<Report>,
): Promise<void> {
  let busy = 0;
  for (const seed of seedsFrom(1, budget)) {
    const report = await run(seed);
    expect((await replay(seed)).traceHash, `seed ${seed}`).toBe(report.traceHash);
    if (isBusy(report)) busy += 1;
    if (busy === count) break;
  }
  expect(busy, `busy runs in ${budget} seeds`).toBe(count);
}
