/** The simulator is deterministic, injects what it says, and finds the bugs it was made to find. */
import { expect, test } from "vitest";
import { runCampaign, seedsFrom } from "./campaign.ts";
import { mutantTests } from "./mutant-tests.ts";
import { mutants } from "./mutants.ts";
import { expectSameTraces } from "./same-traces.ts";
import { scenarioOf } from "./scenario.ts";
import { runScenario } from "./simulation.ts";

const budget = 120;
const first = 20_000;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(3, {
    run: (seed: number) => runScenario(scenarioOf(seed)),
    isBusy: ({ operations }) => operations > 50,
  });
});

test("few linearizability searches are inconclusive", async () => {
  const tally = await runCampaign({ seeds: seedsFrom(first, 20) });
  expect(tally.failed.map(({ seed, violations }) => [seed, violations[0]])).toEqual([]);
  expect(tally.inconclusive / tally.keys).toBeLessThan(0.1);
});

mutantTests({
  mutants,
  first,
  budget,
  hints: { "payload deleted too early": 20_101, "forgotten deletion": 20_032 },
  run: (seed, options) => runScenario(scenarioOf(seed), options),
});
