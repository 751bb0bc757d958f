/** The queue workload is deterministic, passes, and finds the bugs it was made to find. */
import { expect, test } from "vitest";
import { mutantTests } from "../mutant-tests.ts";
import { recordMutants } from "../record-mutants.ts";
import { expectSameTraces } from "../same-traces.ts";
import { queueMutants } from "./mutants.ts";
import { queueScenarioOf } from "./scenario.ts";
import { scheduleMutants } from "./schedules.ts";
import { runQueueScenario } from "./simulation.ts";

const budget = 400;
const first = 40_000;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(2, {
    run: (seed: number) => runQueueScenario(queueScenarioOf(seed)),
    isBusy: ({ delivered }) => delivered > 5,
  });
});

test("some redrives take large and small payloads of one group", async () => {
  let seed = first;
  while ((await runQueueScenario(queueScenarioOf(seed))).mixedRedrives === 0) {
    seed += 1;
    expect(seed, "the end of the search").toBeLessThan(first + 50);
  }
});

const mutants = [...queueMutants, ...scheduleMutants, ...recordMutants];

/** Priority is checked only without faults, which few seeds draw. */
const ofPriority = mutants.filter(({ name }) => name === "priority is forgotten");
const faultFree = { exclusive: true, nodes: 1, clockFaults: false, rates: new Map(), groups: 0 };

mutantTests({
  mutants: ofPriority,
  first,
  budget,
  run: (seed, options) => runQueueScenario({ ...queueScenarioOf(seed), ...faultFree }, options),
});

/** The mark matters only to another node, in a queue that is longer than a page. */
const ofMark = mutants.filter(({ name }) => name === "priority leaves no mark");
const backlogged = { ...faultFree, exclusive: false, nodes: 3, queuePageSize: 1, pauseMs: 200 };

mutantTests({
  mutants: ofMark,
  first,
  budget,
  run: (seed, options) => runQueueScenario({ ...queueScenarioOf(seed), ...backlogged }, options),
});

/** A stale copy of a pause needs a second writer and somebody who pauses. */
const ofPause = mutants.filter(({ name }) => name.startsWith("pause "));

mutantTests({
  mutants: ofPause,
  first,
  budget,
  run(seed, options) {
    const scenario = queueScenarioOf(seed, false);
    const extras = { ...scenario.extras, controllers: 3 };
    return runQueueScenario({ ...scenario, nodes: 3, pauseMs: 200, extras }, options);
  },
});

mutantTests({
  mutants: mutants.filter((mutant) => ![...ofPriority, ...ofMark, ...ofPause].includes(mutant)),
  first,
  budget,
  hints: {
    "batch without its key": 40_011,
    "lives too long": 40_178,
    "folded without a trace": 40_033,
    "state lost with a nack": 40_044,
    "next message outside the window": 40_019,
    "refusal after an open attempt": 40_043,
    "priority leaves no mark": 40_006,
    "ack without a condition": 40_011,
    "somebody else's deletion": 40_010,
    "group redriven in parallel": 40_005,
    "group without a chain": 40_007,
    "cancel breaks the chain": 40_010,
  },
  run: (seed, options) => runQueueScenario(queueScenarioOf(seed), options),
});
