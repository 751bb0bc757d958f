import { expect, test } from "vitest";
import { hintedSeeds } from "../campaign.ts";
import { type Patch, patchedCopy } from "../patched-source.ts";
import { expectSameTraces } from "../same-traces.ts";
import { outboxMutants, outboxSources } from "./mutants.ts";
import { runOutboxSeed } from "./simulation.ts";
import type { OutboxCode } from "./stage.ts";

const budget = 100;

async function codeOf(patches: readonly Patch[]): Promise<OutboxCode> {
  return (await patchedCopy(outboxSources, patches)) as never;
}

test("the same seed gives the same trace, also in a copy of the source", async () => {
  const code = await codeOf([]);
  await expectSameTraces(1, {
    run: runOutboxSeed,
    replay: (seed) => runOutboxSeed(seed, { code }),
    isBusy: ({ counts }) => (counts["sent again"] ?? 0) > 0,
  });
});

test.each(outboxMutants)(
  "found within the budget: $name",
  { timeout: 600_000 },
  async ({ patches, property, hints = [] }) => {
    const code = await codeOf(patches);
    for (const seed of hintedSeeds(hints, 1, budget)) {
      const { violations } = await runOutboxSeed(seed, { code });
      if (!violations.some((violation) => violation.property === property)) continue;
      expect((await runOutboxSeed(seed)).violations).toEqual([]);
      return;
    }
    expect.unreachable(`no seed violates "${property}"`);
  },
);
