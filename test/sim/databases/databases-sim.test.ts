import { expect, test } from "vitest";
import { expectSameTraces } from "../same-traces.ts";
import { databaseMutants } from "./mutants.ts";
import { codeOf, search } from "./search.ts";
import { runDatabasesSeed } from "./simulation.ts";

test("the same seed gives the same trace, also in a copy of the source", async () => {
  const code = await codeOf({ patches: [] });
  await expectSameTraces(1, {
    run: runDatabasesSeed,
    replay: (seed) => runDatabasesSeed(seed, { code }),
    isBusy: ({ counts }) => (counts.committed ?? 0) > 5,
  });
});

test.each(Object.entries(databaseMutants))(
  "found within the budget: %s",
  { timeout: 600_000 },
  async (_name, mutant) => {
    const report = await search(mutant);
    expect(report).toBeDefined();
    // A patch that only breaks the code proves nothing.
    expect(report?.violations[0]?.property).not.toBe("no crash");
    const { violations } = await runDatabasesSeed(report?.seed ?? 0, { plan: mutant.plan });
    expect(violations).toEqual([]);
  },
);
