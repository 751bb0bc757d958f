import { expect, test } from "vitest";
import { runBankSeed } from "../bank/simulation.ts";
import { seedsFrom } from "../campaign.ts";
import { expectSameTraces } from "../same-traces.ts";
import { runEnginesSeed } from "./engine-simulations.ts";
import { patched } from "./log-code.ts";
import { logMutants } from "./mutants.ts";
import { search } from "./search.ts";
import { runLogSeed } from "./simulation.ts";

test("the same seed gives the same trace, also in a copy of the source", async () => {
  const code = await patched([]);
  await expectSameTraces(1, {
    run: runLogSeed,
    replay: (seed) => runLogSeed(seed, { code }),
    isBusy: ({ counts }) => (counts.acknowledged ?? 0) > 0,
  });
});

test("turns, and skips to a checkpoint, really happen with their faults", async () => {
  const missing = new Set([
    "turns",
    "silent turns",
    "skips",
    "refused skips",
    "failovers in a skip",
  ]);
  const faults = ["stalls-in-turn", "stalls-in-skip"] as const;
  const focus = { faults, serverShare: 0.3, failsOver: true, hasQuietHost: true };
  for (const seed of seedsFrom(1, 50)) {
    const { counts, violations } = await runLogSeed(seed, { focus });
    expect(violations, `seed ${seed}`).toEqual([]);
    for (const name of missing) if (counts[name]) missing.delete(name);
    if (missing.size === 0) break;
  }
  expect([...missing]).toEqual([]);
});

test.each(logMutants)("found within the budget: $name", async (mutant) => {
  const report = await search(mutant);
  expect(report).toBeDefined();
  const { violations } = await runLogSeed(report?.seed ?? 0, { focus: mutant.focus });
  expect(violations).toEqual([]);
});

test("the bank carries out orders on a log, the same way each time", async () => {
  const one = await runBankSeed(4, { log: {} });
  const other = await runBankSeed(4, { log: {} });
  expect(one.traceHash).toBe(other.traceHash);
  expect(one.committed).toBeGreaterThan(0);
});

test.each([
  { simulation: "core", first: 0, mutant: "redecide" },
  { simulation: "the bank", first: 16, mutant: "one" },
  { simulation: "queues", first: 2, mutant: "redecide" },
])("the checks of $simulation see the mutant $mutant", async ({ first, mutant }) => {
  const code = await patched(logMutants.find(({ name }) => name === mutant)?.patches ?? []);
  for (const round of seedsFrom(0, 100)) {
    const seed = first + 3 * round;
    const { violations } = await runEnginesSeed(seed, { code });
    // The log's own checks run in every simulation, and say nothing about this one's.
    if (violations.every((one) => /^(L\d|P11)/.test(one.property))) continue;
    expect((await runEnginesSeed(seed)).violations).toEqual([]);
    return;
  }
  expect.unreachable("no seed shows it");
});
