/** The queue workload is deterministic, passes, and finds the bugs it was made to find. */
import { expect, test } from "vitest";
import { mutantTests } from "../mutant-tests.ts";
import { recordMutants } from "../record-mutants.ts";
import { queueMutants } from "./mutants.ts";
import { queueScenarioOf } from "./scenario.ts";
import { scheduleMutants } from "./schedules.ts";
import { runQueueScenario } from "./world.ts";

const budget = 400;
const first = 40_000;

test("the same seed gives the same trace", async () => {
  for (const seed of [3, 14]) {
    const one = await runQueueScenario(queueScenarioOf(seed));
    const other = await runQueueScenario(queueScenarioOf(seed));
    expect(one.traceHash).toBe(other.traceHash);
    expect(one.delivered).toBeGreaterThan(5);
  }
});

mutantTests({
  mutants: [...queueMutants, ...scheduleMutants, ...recordMutants],
  first,
  budget,
  hints: {
    "batch without its key": 40_004,
    "priority is forgotten": 40_070,
    "lives too long": 40_083,
    "folded without a trace": 40_018,
  },
  run: (seed, options) => runQueueScenario(queueScenarioOf(seed), options),
});
