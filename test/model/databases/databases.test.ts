import { describe, expect, it } from "vitest";
import { isRule, isScenario, rules, scenarios } from "./rules.ts";
import { search } from "./search.ts";

/** The scenarios with three participants take seconds each; `npm run model` runs them. */
const smallScenarios = Object.keys(scenarios)
  .filter(isScenario)
  .filter((scenario) => scenarios[scenario].length < 3);

describe("a transaction that a database decides", () => {
  it.each(smallScenarios)("has one outcome and ends, in the scenario %s", (scenario) => {
    const { failure, heardAfterError } = search(scenario);
    expect(failure).toBeUndefined();
    expect(heardAfterError).toEqual(["commit", "rollback"]);
  });

  it.each(Object.keys(rules).filter(isRule))("goes wrong without the rule %s", (rule) => {
    expect(search(rules[rule].scenario, rule).failure).toBeDefined();
  });
});
