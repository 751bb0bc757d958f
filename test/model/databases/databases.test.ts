import { describe, expect, it } from "vitest";
import { isRule, isScene, rules, scenes } from "./rules.ts";
import { search } from "./search.ts";

/** The scenes with three participants take seconds each; `npm run model` runs them. */
const smallScenes = Object.keys(scenes)
  .filter(isScene)
  .filter((scene) => scenes[scene].length < 3);

describe("a transaction that a database decides", () => {
  it.each(smallScenes)("has one outcome and ends, in the scene %s", (scene) => {
    const { failure, heardAfterError } = search(scene);
    expect(failure).toBeUndefined();
    expect(heardAfterError).toEqual(["commit", "rollback"]);
  });

  it.each(Object.keys(rules).filter(isRule))("goes wrong without the rule %s", (rule) => {
    expect(search(rules[rule].scene, rule).failure).toBeDefined();
  });
});
