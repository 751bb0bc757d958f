/**
 * Jobs in this build against earlier releases: a worker's peak memory, the rate of ordered
 * enqueues, and the CPU time of a typed job. The builds take turns, each time in a new process, and
 * with a new server of the same build.
 *
 * node bench/job-releases.ts [--only memory,enqueues,typed,defaults] [--rounds N]; needs
 * `npm run build`, and `scripts/service.sh install` of release-0.4.0 and release-0.5.0
 */
import { spawn } from "node:child_process";
import path from "node:path";
import { parseArgs } from "node:util";
import { exitOnSignals, outputOf, scratchDirectory, startLockd } from "./support/children.ts";
import { median } from "./support/median.ts";
import { chosenOf, positive, thisCheckout, versionOfBuild } from "./support/options.ts";

const { values } = parseArgs({ options: { only: { type: "string" }, rounds: { type: "string" } } });

const parts = {
  memory: {
    title: "peak MiB of a worker for 30,000 served jobs",
    release: "0.5.0",
    target: "at most 0.7",
    rounds: 3,
    isServed: true,
  },
  enqueues: {
    title: "served enqueues a second, in one group, with a timeout",
    release: "0.4.0",
    target: "at least 0.9",
    rounds: 5,
    isServed: true,
  },
  typed: {
    title: "µs of CPU for a typed job with zod, in memory",
    release: "0.5.0",
    target: "at most 1.05",
    rounds: 7,
    isServed: false,
  },
  defaults: {
    title: "µs of CPU for a typed job with a null and a default, in memory",
    release: "0.5.0",
    target: "none",
    rounds: 3,
    isServed: false,
  },
};
type PartName = keyof typeof parts;

async function runLoad(load: string, checkout: string, url: string): Promise<number> {
  const words = [path.join(import.meta.dirname, "support/job-loads.ts"), load, checkout, url];
  return Number(
    await outputOf(spawn(process.execPath, words, { stdio: ["ignore", "pipe", "inherit"] })),
  );
}

async function measure(name: PartName, checkout: string): Promise<number> {
  if (!parts[name].isServed) return await runLoad(name, checkout, "mem://");
  const program = path.join(checkout, "bin/lockd.js");
  const server = await startLockd(`disk://${scratchDirectory()}`, [], {}, program);
  if (name === "memory") await runLoad("fill", checkout, server.url);
  return await runLoad(name, checkout, server.url).finally(server.stop);
}

exitOnSignals();
const services = process.env.TEST_SERVICES ?? path.join(thisCheckout, "tmp/services");
for (const name of chosenOf(Object.keys(parts) as PartName[], values.only)) {
  const { title, release, target } = parts[name];
  const count = positive({ rounds: values.rounds ?? String(parts[name].rounds) }, "rounds");
  const checkouts = { own: thisCheckout, old: path.resolve(services, `release-${release}`) };
  if (
    versionOfBuild(checkouts.old, `run scripts/service.sh install release-${release}`) === undefined
  )
    continue;
  const order: (keyof typeof checkouts)[] = ["own", "old"];
  const rounds = [];
  while (rounds.length < count) {
    const round = { own: 0, old: 0 };
    for (const build of order.reverse()) round[build] = await measure(name, checkouts[build]);
    rounds.push(round);
  }
  const own = median(rounds.map((round) => round.own)).toFixed(0);
  const old = median(rounds.map((round) => round.old)).toFixed(0);
  const ratios = rounds.map((round) => round.own / round.old);
  const each = ratios.map((ratio) => ratio.toFixed(2)).join(" ");
  console.log(`${title}: ${own}, and ${old} in ${release}`);
  console.log(`  ratio ${median(ratios).toFixed(2)} (rounds: ${each}); target: ${target}`);
}
