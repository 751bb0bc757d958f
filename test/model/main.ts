/**
 * `npm run model`: searches every scene with all rules, and then without each rule in turn.
 * Exits 1 if the protocol fails, or if the absence of a rule goes unnoticed.
 */
import { parseArgs } from "node:util";
import { isRule, rules } from "./rules.ts";
import { type SceneName, scenes } from "./scenes.ts";
import { search } from "./search.ts";

const usage = "usage: npm run model -- [--runs N] [--seed N] [--traces] [SCENE or RULE]...";

/** Failures among which the one with the shortest trace is chosen. */
const failuresMax = 20;

function isScene(name: string): name is SceneName {
  return Object.hasOwn(scenes, name);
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
const [runs, seed] = [Number(values.runs), Number(values.seed)];
if (![runs, seed].every((one) => Number.isSafeInteger(one) && one > 0)) {
  refuse("--runs and --seed take a whole number above 0");
}
const known = [...Object.keys(scenes), ...Object.keys(rules)];
const unknown = positionals.find((name) => !known.includes(name));
if (unknown !== undefined) refuse(`${unknown} is none of: ${known.join(" ")}`);

for (const name of positionals.length === 0 ? known : positionals) {
  const without = isRule(name) ? name : undefined;
  const scene = isScene(name) ? name : without && rules[without].scene;
  if (scene === undefined) continue;
  const { shortest, ...found } = search({ scene, without, seed, runs, failuresMax });
  const isGood = (shortest === undefined) === (without === undefined);
  const result = shortest
    ? `${found.failures} failed; shortest: seed ${shortest.seed}, ${shortest.violation.verdict}`
    : `${found.steps} steps, ${found.recovered} with a recovery, none failed`;
  const title = `${without ? "without" : "scene"} ${name}`.padEnd(21);
  console.log(`${isGood ? "ok " : "BAD"} ${title} ${found.runs} runs, ${result}`);
  if (shortest && (values.traces || !isGood)) console.log(`${shortest.trace}\n`);
  if (!isGood) process.exitCode = 1;
}
