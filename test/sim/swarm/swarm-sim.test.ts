/** Swarm testing is deterministic, combines all features, and finds bugs between two of them. */
import { expect, test } from "vitest";
import { hintedSeeds } from "../campaign.ts";
import { expectSameTraces } from "../same-traces.ts";
import { Coverage } from "./coverage.ts";
import { featureNames } from "./features.ts";
import { lateCommitWins, repeatUnrecognised, swarmMutants } from "./mutants.ts";
import { retentionMutants } from "./retention-mutants.ts";
import { runSwarmSeed, type SwarmOptions } from "./simulation.ts";

const first = 40_000;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(1, {
    run: (seed: number) => runSwarmSeed(seed, { on: featureNames }),
    isBusy: ({ exercised }) => exercised.length > featureNames.length / 2,
  });
});

test("the seeds exercise every feature, and every pair of features", async () => {
  const coverage = new Coverage();
  const rare = [26, 29, 34, 38, 41, 42, 48, 50].map((step) => first + step);
  for (const seed of hintedSeeds(rare, first, 240)) {
    coverage.add(await runSwarmSeed(seed));
    if (coverage.missing().length === 0) break;
  }
  expect(coverage.missing()).toEqual([]);
});

test("under faults, a modify that takes its own commit for another's is found", async () => {
  let seed = first;
  const violations = async (options: SwarmOptions) =>
    (await runSwarmSeed(seed, { ...options, on: ["modify"] })).violations;
  while ((await violations({ mutant: repeatUnrecognised })).length === 0) {
    seed += 1;
    expect(seed, "the end of the search").toBeLessThan(first + 200);
  }
  expect(await violations({})).toEqual([]);
});

test("a late commit that overwrites a later replace is found", async () => {
  let seed = first;
  const violations = async (options: SwarmOptions) =>
    (await runSwarmSeed(seed, { ...options, on: ["unique keys"] })).violations;
  while ((await violations({ mutant: lateCommitWins })).length === 0) {
    seed += 1;
    expect(seed, "the end of the search").toBeLessThan(first + 200);
  }
  expect(await violations({})).toEqual([]);
});

test.each(retentionMutants)("a bug of the retention is found: $name", async (mutant) => {
  let seed = first;
  const violated = async (options: SwarmOptions) =>
    (await runSwarmSeed(seed, { ...options, on: mutant.on })).violations.map((one) => one.property);
  while (!(await violated({ mutant })).includes(mutant.shows)) {
    seed += 1;
    expect(seed, "the end of the search").toBeLessThan(first + 200);
  }
  expect(await violated({})).toEqual([]);
});

test.each(swarmMutants)("only two features together show the bug: $name", async (mutant) => {
  let seed = first;
  const violations = async (options: SwarmOptions) =>
    (await runSwarmSeed(seed, { ...options, withoutFaults: true })).violations;
  while ((await violations({ mutant, on: mutant.needs })).length === 0) {
    seed += 1;
    expect(seed, "the end of the search").toBeLessThan(first + 200);
  }
  expect(await violations({ on: mutant.needs })).toEqual([]);
  for (const one of mutant.needs) expect(await violations({ mutant, on: [one] }), one).toEqual([]);
});
