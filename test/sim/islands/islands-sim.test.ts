import { expect, test } from "vitest";
import { expectSameTraces } from "../same-traces.ts";
import { outage } from "./leaderless-plays.ts";
import { machinePlay } from "./machine-plays.ts";
import { islandMutants } from "./mutants.ts";
import { failureKinds } from "./outages.ts";
import { plays } from "./plays.ts";
import { patchedIslands, search } from "./search.ts";
import { runIslandsSeed } from "./simulation.ts";

test("the same seed gives the same trace, also in a copy of the source", async () => {
  const code = await patchedIslands([]);
  await expectSameTraces(1, {
    run: runIslandsSeed,
    replay: (seed) => runIslandsSeed(seed, { code }),
    isBusy: ({ counts }) => (counts.transactions ?? 0) > 5,
  });
});

test("the same seed gives the same trace while machines move", async () => {
  const run = (seed: number) => runIslandsSeed(seed, { play: machinePlay() });
  await expectSameTraces(1, {
    run,
    replay: run,
    isBusy: ({ counts }) => (counts.transactions ?? 0) > 5,
  });
});

test.each([
  ["a late proposal does not hand the vote to a moved store", plays.lateSuccessor],
  ["a recovery is not bound by what a restored store once knew", plays.forgottenCommit],
  ["an island that returns after its removal applies the commit", plays.returningParticipant],
  ["an emptied store does not wait for an island that has left", plays.emptiedMeanwhile],
])("%s", async (_title, play) => {
  for (const seed of [1, 2, 3])
    expect((await runIslandsSeed(seed, { play })).violations).toEqual([]);
});

test.each(failureKinds)(
  "the others coordinate by themselves while the leader is %s",
  async (how) => {
    const { violations, counts } = await runIslandsSeed(1, { play: outage({ how }) });
    expect(violations).toEqual([]);
    expect(counts["requests without the leader"]).toBeGreaterThan(0);
  },
);

test.each(islandMutants)("found within the budget: $name", async (mutant) => {
  const report = await search(mutant);
  // A patch that only breaks the code proves nothing.
  expect(report?.violations[0]?.property).toMatch(
    /^(one |nobody left|progress|no pause|no late join|leader only|applied when|the machines)/,
  );
  const { violations } = await runIslandsSeed(report?.seed ?? 0, { play: mutant.play });
  expect(violations).toEqual([]);
});
