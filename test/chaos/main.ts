/** Storms over real processes: `npm run chaos -- --cycles 100`. Needs `npm run build` before. */
import { parseArgs } from "node:util";
import { setup as useOwnCaches } from "../support/caches.ts";
import { counterStorm } from "./counter-storm.ts";
import { islandStorm } from "./island-storm.ts";
import { killStorm } from "./kill-storm.ts";
import { logStorm } from "./log-storm.ts";
import { queueStorm } from "./queue-storm.ts";
import { transferStorm } from "./transfer-storm.ts";

const { values } = parseArgs({
  options: {
    cycles: { type: "string", default: "10" },
    processes: { type: "string", default: "20" },
    rounds: { type: "string", default: "10" },
    seed: { type: "string", default: "1" },
    only: { type: "string" },
  },
});
useOwnCaches();
const say = (text: string): void => console.log(`storm: ${text}`);
const cycles = Number(values.cycles);
const all = {
  kill: () => killStorm({ cycles, say }),
  transfer: () => transferStorm({ cycles, say }),
  queue: () => queueStorm({ cycles, say }),
  counter: () =>
    counterStorm({ processes: Number(values.processes), rounds: Number(values.rounds) }),
  log: () => logStorm({ rounds: Math.ceil(cycles / 10), seed: Number(values.seed), say }),
  islands: () => islandStorm({ faults: Math.ceil(cycles / 5), seed: Number(values.seed), say }),
};
const storms = Object.entries(all).flatMap(([name, storm]) =>
  (values.only ?? name) === name ? [storm] : [],
);
if (storms.length === 0) throw new Error(`--only takes one of ${Object.keys(all).join(", ")}`);
let failed = 0;
for (const storm of storms) {
  try {
    say(await storm());
  } catch (error) {
    failed += 1;
    say(`FAILED: ${error instanceof Error ? error.stack : String(error)}`);
  }
}
console.log(`storms: ${storms.length - failed} passed, ${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
