import { expect, test } from "vitest";
import { seedsFrom } from "../campaign.ts";
import { mutantTests } from "../mutant-tests.ts";
import { expectSameTraces } from "../same-traces.ts";
import { situations } from "./checks.ts";
import { joinsMutants } from "./mutants.ts";
import { runJoinsSeed, splitCommits } from "./simulation.ts";

const first = 60_000;
const budget = 1_000;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(2, { run: runJoinsSeed, isBusy: ({ operations }) => operations > 50 });
});

test("each source of an id meets each ending, and each exception applies", async () => {
  const missing = new Set([...situations, splitCommits]);
  for (const seed of seedsFrom(first, budget)) {
    const { counts, violations } = await runJoinsSeed(seed);
    expect(violations, `seed ${seed}`).toEqual([]);
    for (const seen of Object.keys(counts)) missing.delete(seen);
    if (missing.size === 0) break;
  }
  expect([...missing]).toEqual([]);
});

mutantTests({
  mutants: joinsMutants,
  first,
  budget,
  hints: {
    "a release trusts its memory": 60_014,
    "a batch ack commits alone": 60_018,
    "a renewal leaves the deadline": 60_043,
    "a restart forgets the first lease": 60_061,
  },
  run: async (seed, options) => {
    const { violations } = await runJoinsSeed(seed, options);
    const shows = joinsMutants.find((mutant) => mutant === options.mutant)?.shows ?? /./;
    return {
      violations: violations.filter(({ property, text }) => shows.test(`${property} ${text}`)),
    };
  },
});
