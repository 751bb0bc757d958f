/** The recipes of the guide on shell scripts do what it says, under dash and bash. */
import { existsSync, writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { recipe, recipes } from "./recipe.ts";

const page = "guides/scripts.md";

/** The committed states after each recipe. */
const results = {
  "One lock": { orders: { step: 1 } },
  "Two locks": { invoice: { printed: true }, printer: null },
  "A safe trap": { report: { done: true } },
  "A transaction": { "accounts/anna": { balance: 90 }, "accounts/bert": { balance: 110 } },
  "A child script": { draft: null, counter: { calls: 1 } },
  "Parallel jobs": {
    nightly: null,
    "reports/north": { done: true },
    "reports/south": { done: true },
    "reports/west": { done: true },
  },
};

async function run(shell: string, script: string, keys: readonly string[]) {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  writeFileSync(path.join(sandbox.directory, "recipe.sh"), script);
  const ended = await sandbox.runProgram([shell, "recipe.sh"], { env: sandbox.pathEnv() });
  await using lockd = await openLockd({ store: sandbox.storeUrl });
  const states: Record<string, unknown> = {};
  const held: string[] = [];
  for (const key of keys) {
    states[key] = await lockd.loadOr(key, null);
    if ((await lockd.describe(key)).leaseId) held.push(key);
  }
  return { ...ended, states, held };
}

test("every recipe is tested", () => {
  expect(recipes(page)).toHaveLength(Object.keys(results).length);
});

describe.each([existsSync("/bin/dash") ? "dash" : "sh", "bash"])("%s", (shell) => {
  test.each(Object.entries(results))("%s", async (heading, states) => {
    const ended = await run(shell, recipe(page, heading), Object.keys(states));
    expect(ended).toMatchObject({ code: 0, states, held: [] });
    expect(ended.stderr).not.toMatch(/warning|still/);
  });

  test("a parallel job that fails after another's commit loses only its own change", async () => {
    const overlap = `touch "$1"; until [ -e north ]; do sleep 0.1; done
      if [ "$1" = north ]; then until [ -e west ]; do sleep 0.1; done; exit 1; fi`;
    const script = recipe(page, "Parallel jobs").replace(/^lockd release/m, (line) => {
      return `${overlap}\n${line}`;
    });
    const states = { ...results["Parallel jobs"], "reports/north": null };
    const ended = await run(shell, script, Object.keys(states));
    expect(ended).toMatchObject({ states, held: [], stderr: "" });
    expect(ended.code).not.toBe(0);
  });

  test.each(["false", "kill $$"])("the trap rolls back after %s", async (failure) => {
    const script = recipe(page, "A safe trap").replace(/^lockd release/m, (line) => {
      return `${failure}\n${line}`;
    });
    const ended = await run(shell, script, ["report"]);
    expect(ended).toMatchObject({ code: 1, states: { report: null }, held: [] });
  });
});
