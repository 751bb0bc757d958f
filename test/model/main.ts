/**
 * `npm run model`: searches every scenario with all rules, and then without each rule in turn,
 * first for the islands' protocol and then for that of databases. Exits 1 if the protocol fails, or
 * if the absence of a rule goes unnoticed.
 */
import { parseArgs } from "node:util";
import * as databases from "./databases/rules.ts";
import { search as searchDatabases } from "./databases/search.ts";
import { isRule, rules } from "./rules.ts";
import { type ScenarioName, scenarios } from "./scenarios.ts";
import { search } from "./search.ts";

const usage = "usage: npm run model -- [--runs N] [--seed N] [--traces] [SCENARIO or RULE]...";

/** Failures among which the one with the shortest trace is chosen. */
const failuresMax = 20;

function isScenario(name: string): name is ScenarioName {
  return Object.hasOwn(scenarios, name);
}

function refuse(why: string): never {
  console.error(`${why}\n${usage}`);
  process.exit(2);
}

function parsed() {
  try {
    const options = {
      runs: { type: "string", default: "10000" },
      seed: { type: "string", default: "1" },
      traces: { type: "boolean", default: false },
    } as const;
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return refuse(error instanceof Error ? error.message : String(error));
  }
}

const { values, positionals } = parsed();
const runs = Number(values.runs);
const seed = Number(values.seed);
if (![runs, seed].every((one) => Number.isSafeInteger(one) && one > 0)) {
  refuse("--runs and --seed take a whole number above 0");
}
const known = [scenarios, rules, databases.scenarios, databases.rules].flatMap(Object.keys);
const unknown = positionals.find((name) => !known.includes(name));
if (unknown !== undefined) refuse(`${unknown} is none of: ${known.join(" ")}`);

interface Result {
  readonly isRuleMissing: boolean;
  readonly text: string;
  /** Of the shortest failure, if there was one. */
  readonly trace: string | undefined;
}

function ofIslands(name: string): Result | undefined {
  const without = isRule(name) ? name : undefined;
  const scenario = isScenario(name) ? name : without && rules[without].scenario;
  if (scenario === undefined) return undefined;
  const { shortest, ...found } = search({ scenario, without, seed, runs, failuresMax });
  const result = shortest
    ? `${found.failures} failed; shortest: seed ${shortest.seed}, ${shortest.violation.verdict}`
    : `${found.steps} steps, ${found.recovered} with a recovery, none failed`;
  return {
    isRuleMissing: !!without,
    text: `${found.runs} runs, ${result}`,
    trace: shortest?.trace,
  };
}

function ofDatabases(name: string): Result | undefined {
  const without = databases.isRule(name) ? name : undefined;
  const scenario = databases.isScenario(name) ? name : without && databases.rules[without].scenario;
  if (scenario === undefined) return undefined;
  const { states, failure } = searchDatabases(scenario, without);
  const text = `${states} states, ${failure?.verdict ?? "none failed"}`;
  const trace = failure && [scenario, ...failure.trace, failure.verdict].join("\n  ");
  return { isRuleMissing: !!without, text, trace };
}

for (const name of positionals.length === 0 ? known : positionals) {
  const result = ofIslands(name) ?? ofDatabases(name);
  if (result === undefined) continue;
  const { isRuleMissing, text, trace } = result;
  const isGood = isRuleMissing === (trace !== undefined);
  const title = `${isRuleMissing ? "without" : "scenario"} ${name}`.padEnd(32);
  console.log(`${isGood ? "ok " : "BAD"} ${title} ${text}`);
  if (trace && (values.traces || !isGood)) console.log(`${trace}\n`);
  if (!isGood) process.exitCode = 1;
}
