import { expect, test } from "vitest";
import { hintedSeeds, seedsFrom } from "../campaign.ts";
import { expectSameTraces } from "../same-traces.ts";
import { codeOf, libraryMutants } from "./mutants.ts";
import { situations } from "./oracle.ts";
import { seedsShowing } from "./search.ts";
import { runLibrarySeed } from "./simulation.ts";

const timeout = 600_000;

test("the same seed gives the same trace, also in a copy of the source", { timeout }, async () => {
  const code = await codeOf([]);
  await expectSameTraces(2, {
    run: runLibrarySeed,
    replay: (seed) => runLibrarySeed(seed, { code }),
    isBusy: ({ counts }) => (counts.jobs ?? 0) > 3,
  });
});

test("each situation really happens", { timeout }, async () => {
  const missing = new Set<string>(situations);
  for (const seed of hintedSeeds([379, 76, 67], 1, 400)) {
    const { counts, violations } = await runLibrarySeed(seed);
    expect(violations, `seed ${seed}`).toEqual([]);
    for (const seen of Object.keys(counts)) missing.delete(seen);
    if (missing.size === 0) break;
  }
  expect([...missing]).toEqual([]);
});

test.each([
  { scenario: "overlap", seeds: 60 },
  { scenario: "stall", seeds: 20 },
] as const)("calls make progress: $scenario", { timeout }, async ({ scenario, seeds }) => {
  for (const seed of seedsFrom(1, seeds)) {
    expect((await runLibrarySeed(seed, { scenario })).violations, `seed ${seed}`).toEqual([]);
  }
});

test.each(libraryMutants)("found within the budget: $name", { timeout }, async (mutant) => {
  const { value: seed } = await seedsShowing(mutant).next();
  expect(seed, `a seed that violates "${mutant.property}"`).toBeDefined();
  const { scenario = "faults" } = mutant;
  expect((await runLibrarySeed(seed, { scenario })).violations).toEqual([]);
});
