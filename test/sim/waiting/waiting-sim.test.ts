import { expect, test } from "vitest";
import { seedsFrom } from "../campaign.ts";
import { mutantTests } from "../mutant-tests.ts";
import { expectSameTraces } from "../same-traces.ts";
import { registryFaults } from "../sim-waiter-registry.ts";
import { waitingMutants } from "./mutants.ts";
import { situations } from "./oracle.ts";
import { runWaitingSeed } from "./simulation.ts";

const first = 90_000;
const budget = 400;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(2, { run: runWaitingSeed, isBusy: ({ operations }) => operations > 50 });
});

test("each situation and each fault of the registry really happens", async () => {
  const missing = new Set<string>([...situations, ...registryFaults]);
  for (const seed of seedsFrom(first, budget)) {
    const { counts, violations } = await runWaitingSeed(seed);
    expect(violations, `seed ${seed}`).toEqual([]);
    for (const seen of Object.keys(counts)) missing.delete(seen);
    if (missing.size === 0) break;
  }
  expect([...missing]).toEqual([]);
});

mutantTests({
  mutants: waitingMutants,
  first,
  budget,
  run: async (seed, options) => {
    const { violations } = await runWaitingSeed(seed, options);
    const wanted = waitingMutants.find((mutant) => mutant === options.mutant)?.property;
    return { violations: violations.filter(({ property }) => property === (wanted ?? property)) };
  },
});
