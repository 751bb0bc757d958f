import { expect, test } from "vitest";
import { seedsFrom } from "../../campaign.ts";
import { expectSameTraces } from "../../same-traces.ts";
import { patched } from "../log-code.ts";
import { fairnessMutants } from "./mutants.ts";
import { runFairnessSeed } from "./simulation.ts";

const budget = 30;

test("the same seed gives the same trace", async () => {
  await expectSameTraces(1, {
    run: runFairnessSeed,
    isBusy: ({ counts }) => (counts.renewals ?? 0) > 0,
  });
});

test.each(fairnessMutants)("found within the budget: $name", async (mutant) => {
  const { mix, patches, property } = mutant;
  const code = await patched(patches);
  for (const seed of seedsFrom(1, budget)) {
    const { violations } = await runFairnessSeed(seed, { code, mix });
    if (violations[0]?.property !== property) continue;
    expect((await runFairnessSeed(seed, { mix })).violations).toEqual([]);
    return;
  }
  expect.unreachable("no seed shows it");
});

test.each([
  { store: "a bucket", count: 3, roundTripMs: 30 },
  { store: "a bucket", count: 5, roundTripMs: 100 },
  { store: "a database", count: 3, roundTripMs: 30 },
])(
  "$count equal writers, $roundTripMs ms from $store, do about as well as those of 0.4.0",
  async ({ store, count, roundTripMs }) => {
    const run = (isOld: boolean) => {
      const writers = Array.from({ length: count }, () => ({ roundTripMs, thinkMs: 0, isOld }));
      const mix = { isDatabase: store === "a database", writers, holders: [] };
      return runFairnessSeed(1, { mix, durationMs: 1_500 * roundTripMs });
    };
    const [old, now] = [await run(true), await run(false)];
    expect(now.violations).toEqual([]);
    expect(now.writesPerSecond / old.writesPerSecond).toBeGreaterThan(0.88);
    expect(now.requestsPerWrite / old.requestsPerWrite).toBeLessThan(1.15);
  },
);
