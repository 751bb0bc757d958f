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
    const old = await run(true);
    const now = await run(false);
    expect(now.violations).toEqual([]);
    expect(now.writesPerSecond / old.writesPerSecond).toBeGreaterThan(0.88);
    expect(now.requestsPerWrite / old.requestsPerWrite).toBeLessThan(1.15);
  },
);

const alike = <Plan>(length: number, plan: Plan): Plan[] => Array.from({ length }, () => plan);

// The manual states these times and counts.
test.each([
  { store: "a bucket", writers: 1, holders: 1, roundTripMs: 60, seconds: 2 },
  { store: "a bucket", writers: 1, holders: 1, roundTripMs: 150, seconds: 3 },
  { store: "a bucket", writers: 1, holders: 1, roundTripMs: 300, seconds: 5 },
  { store: "a bucket", writers: 10, holders: 6, roundTripMs: 150, seconds: 9 },
  { store: "a database", writers: 1, holders: 1, roundTripMs: 300, seconds: 4 },
])(
  "$holders holders, $roundTripMs ms from $store, renew within $seconds s beside $writers writers",
  async ({ store, writers, holders, roundTripMs, seconds }) => {
    const mix = {
      isDatabase: store === "a database",
      writers: alike(writers, { roundTripMs: 30, thinkMs: 0 }),
      holders: alike(holders, { roundTripMs, ttlMs: 30_000 }),
    };
    for (const seed of seedsFrom(1, 5)) {
      const report = await runFairnessSeed(seed, { mix, durationMs: 40_000 });
      expect(report.violations).toEqual([]);
      expect(report.longestRenewalMs).toBeLessThan(seconds * 1_000);
    }
  },
);

test.each([
  { count: 1, requests: 2 },
  { count: 3, requests: 8 },
  { count: 10, requests: 20 },
])("a write takes about $requests requests among $count machines", async ({ count, requests }) => {
  const writers = alike(count, { roundTripMs: 30, thinkMs: 0 });
  const mix = { isDatabase: false, writers, holders: [] };
  const report = await runFairnessSeed(1, { mix, durationMs: 40_000 });
  expect(Math.abs(report.requestsPerWrite / requests - 1)).toBeLessThan(0.15);
});
