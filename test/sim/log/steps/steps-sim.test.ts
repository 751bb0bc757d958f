import { expect, test } from "vitest";
import { seedsFrom } from "../../campaign.ts";
import { expectSameTraces } from "../../same-traces.ts";
import { patched } from "../log-code.ts";
import { stepsMutants } from "./mutants.ts";
import { runStepsSeed } from "./simulation.ts";

const budget = 300;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(1, {
    run: runStepsSeed,
    isBusy: ({ counts }) => (counts["calls of holders"] ?? 0) > 0,
  });
});

test.each(stepsMutants)("found within the budget: $name", async ({ patches, property }) => {
  const code = await patched(patches);
  for (const seed of seedsFrom(1, budget)) {
    const { violations } = await runStepsSeed(seed, { code });
    if (violations[0]?.property !== property) continue;
    expect((await runStepsSeed(seed)).violations).toEqual([]);
    return;
  }
  expect.unreachable("no seed shows it");
});

test.each([1_036_739, 1_038_122])("a standby outlasts a corrected step back: %i", async (seed) => {
  expect((await runStepsSeed(seed)).violations).toEqual([]);
});
