/**
 * Several processes on one PostgreSQL, with 1 ms added to each round trip. Prints each measurement
 * to standard error, and then the manual's tables. Exits with 1 if a measurement has failed.
 *
 * node bench/processes.ts [--only serverless,served,other,peers] [--processes 1,3,10]
 *   [--phases locks,backlog,start] [--rounds 3] [--seconds 6] [--warm-up 2] [--jobs 2000]
 *   [--callers 1] [--other-build DIRECTORY]
 *
 * Needs `npm run build`. The other build is the last release unless another is given.
 */
import { loadavg } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { rounded } from "./peers/comparison.ts";
import { withPackages } from "./peers/packages.ts";
import { startOnLoopback } from "./peers/postgres.ts";
import { type Contender, Fleet } from "./processes/fleet.ts";
import { type Figures, phases, type Sizes } from "./processes/phases.ts";
import { figureTables, type Name, type Round, ratioTable } from "./processes/tables.ts";
import { exitOnSignals, type Measured } from "./support/children.ts";
import {
  chosenOf,
  otherBuildOption,
  positive,
  refuse,
  thisCheckout,
  versionOfBuild,
} from "./support/options.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    processes: { type: "string", default: "1,3,10" },
    phases: { type: "string" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "6" },
    "warm-up": { type: "string", default: "2" },
    callers: { type: "string", default: "1" },
    jobs: { type: "string", default: "2000" },
    ...otherBuildOption,
  },
});

const names = chosenOf<Name>(["serverless", "served", "other", "peers"], values.only);
const phaseNames = chosenOf(Object.keys(phases) as (keyof typeof phases)[], values.phases);
const counts = values.processes
  .split(",")
  .map((processes) => positive({ processes }, "processes"))
  .sort((fewer, more) => fewer - more);
const roundCount = positive(values, "rounds");
const sizes: Sizes = {
  seconds: positive(values, "seconds"),
  warmUpSeconds: positive(values, "warm-up"),
  callers: positive(values, "callers"),
  jobs: positive(values, "jobs"),
};

/** Undefined for a build that is missing. */
function contenderOf(name: Name): Contender | undefined {
  switch (name) {
    case "serverless":
      return { title: "lockd without a server", checkout: thisCheckout, hasServer: false };
    case "served":
      return { title: "lockd with a server", checkout: thisCheckout, hasServer: true };
    case "peers":
      return { title: "lease rows, graphile-worker", checkout: undefined, hasServer: false };
    case "other": {
      const checkout = path.resolve(values["other-build"]);
      const version = versionOfBuild(checkout);
      if (version === undefined) return undefined;
      return { title: `${version} without a server`, checkout, hasServer: false };
    }
  }
}

/** The figures of the phases that passed. A failure is printed, and the other fleets still run. */
async function measure(postgres: Measured, contender: Contender, count: number): Promise<Figures> {
  const what = `${contender.title}, ${count}`;
  const figures: Figures = {};
  const fleet = new Fleet(postgres);
  try {
    await fleet.start(contender, count);
    for (const name of phaseNames) {
      const ofPhase = await phases[name](fleet, sizes);
      Object.assign(figures, ofPhase);
      const shown = Object.entries({ ...ofPhase, loadAverage: loadavg()[0] ?? 0 });
      console.error(
        `${what}: ${shown.map(([key, value]) => `${key}=${rounded(value)}`).join(" ")}`,
      );
    }
  } catch (error) {
    failures.push(`FAILED: ${what}: ${(error as Error).cause ?? error}`);
    console.error(failures.at(-1));
  } finally {
    await fleet.stop();
  }
  return figures;
}

exitOnSignals();
const failures: string[] = [];
const contenders = names.flatMap((name) => {
  const contender = contenderOf(name);
  return contender === undefined ? [] : [{ name, ...contender }];
});
// The peers keep up to 30 connections in each process.
const service = () => startOnLoopback([`max_connections=${100 + 30 * Math.max(...counts)}`]);
const postgres =
  (await (names.includes("peers") ? withPackages(service) : service)()) ??
  refuse("PostgreSQL is not installed; see bench/README.md");

const rounds: Round[] = [];
while (rounds.length < roundCount) {
  const round: Round = {};
  for (const count of counts) {
    for (const contender of contenders) {
      const figures = await measure(postgres, contender, count);
      round[contender.name] = { ...round[contender.name], [count]: figures };
    }
  }
  rounds.push(round);
}
await postgres.stop();

const titles = new Map(contenders.map(({ name, title }) => [name, title]));
const results = { titles, counts, rounds };
console.log([...figureTables(results), ratioTable(results), ...failures].join("\n\n"));
if (failures.length > 0) process.exitCode = 1;
