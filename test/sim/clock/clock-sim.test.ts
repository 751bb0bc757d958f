import { test } from "vitest";
import { mutantTests } from "../mutant-tests.ts";
import { expectSameTraces } from "../same-traces.ts";
import { clockMutants } from "./mutants.ts";
import { runClockSeed } from "./simulation.ts";

test("the same seed gives the same trace", async () => {
  await expectSameTraces(1, { run: runClockSeed, isBusy: ({ granted }) => granted > 0 });
});

mutantTests({ run: runClockSeed, mutants: clockMutants, first: 80_000, budget: 100 });
