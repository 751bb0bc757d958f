/** The queue workload is deterministic, passes, and finds the bugs it was made to find. */
import { test } from "vitest";
import { mutantTests } from "../mutant-tests.ts";
import { recordMutants } from "../record-mutants.ts";
import { expectSameTraces } from "../same-traces.ts";
import { queueMutants } from "./mutants.ts";
import { queueScenarioOf } from "./scenario.ts";
import { scheduleMutants } from "./schedules.ts";
import { runQueueScenario } from "./world.ts";

const budget = 400;
const first = 40_000;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(2, {
    run: (seed: number) => runQueueScenario(queueScenarioOf(seed)),
    isBusy: ({ delivered }) => delivered > 5,
  });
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
