import { describe, expect, it } from "vitest";
import { isRule, type Rule, rules } from "./rules.ts";
import { type ScenarioName, scenarios } from "./scenarios.ts";
import { search } from "./search.ts";

/**
 * The first seed that fails without each rule. After a change of the model the search goes
 * on from there, and only takes longer.
 */
const firstFailures: Record<Rule, number> = {
  majority: 5,
  firstBallot: 5,
  ownBallot: 692,
  takeUp: 2,
  keepPromise: 3,
  atomicVote: 50,
  ask: 2,
  storeId: 21,
  location: 2,
  oldCopy: 145,
  nextBallot: 2,
  oneConfig: 8,
  stopOldVoters: 13,
  copyMajority: 17,
  copyPromises: 42,
  copyWatermarks: 155,
  startedSource: 17,
  idleSource: 59,
  difference: 20,
  sameTargets: 2656,
  barrier: 21,
  bootstrap: 68,
  giveUp: 10,
  watermark: 3,
  allDone: 1,
  watermarkVote: 97,
  watermarkRaises: 33,
  ownVoters: 5,
  newId: 177,
  alone: 60,
  sameEpoch: 89,
  named: 5,
  outcomes: 1,
  readAgain: 1620,
  pause: 107,
  joinWatermarks: 8,
  unName: 3,
  allSurvivors: 3,
  voidLost: 1063,
  latePage: 1111,
};

describe("with all rules, nothing goes wrong", () => {
  it.each(Object.keys(scenarios) as ScenarioName[])("in the scenario %s", (scenario) => {
    const { shortest, runs } = search({ scenario, seed: 1, runs: 300, failuresMax: 1 });
    expect(shortest?.trace).toBeUndefined();
    expect(runs).toBe(300);
  });
});

describe("the search finds a failure", () => {
  it.each(Object.keys(rules).filter(isRule))("without the rule %s", (without) => {
    const { scenario } = rules[without];
    const seed = firstFailures[without];
    const { shortest } = search({ scenario, without, seed, runs: 50_000, failuresMax: 1 });
    expect(shortest).toBeDefined();
    // The missing rule is to blame: with it, the same seed passes.
    const again = search({ scenario, seed: shortest?.seed ?? seed, runs: 1, failuresMax: 1 });
    expect(again.shortest?.trace).toBeUndefined();
  });
});

it("reports the shortest of the failures that it has found", () => {
  const lines = (failuresMax: number): readonly string[] => {
    const { shortest } = search({
      scenario: "contest",
      without: "ask",
      seed: 1,
      runs: 999,
      failuresMax,
    });
    return shortest?.trace.split("\n") ?? [];
  };
  expect(lines(20).length).toBeLessThan(lines(1).length);
  expect(lines(20).join("\n")).toMatch(/applies rollback to its part of t1/);
  expect(lines(20).at(-1)).toMatch(/two outcomes: t1 is/);
});
