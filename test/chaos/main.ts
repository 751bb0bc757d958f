/** Runs the chaos tests: `npm run chaos -- --cycles 100`. Needs `npm run build` first. */
import { parseArgs } from "node:util";
import type { ChaosTest } from "../rotation/steps.ts";
import { setup as useOwnCaches } from "../support/caches.ts";
import { compileLongRunningCommands } from "../support/compiled-code.ts";
import { repeatAfterTimeout } from "../support/flaky.ts";
import { runCounterChaos } from "./counter-chaos.ts";
import { runDeploymentChaos } from "./deployment-chaos.ts";
import { runIslandChaos } from "./island-chaos.ts";
import { runKillChaos } from "./kill-chaos.ts";
import { runLogChaos } from "./log-chaos.ts";
import { runOrderChaos } from "./order-chaos.ts";
import { runQueueChaos } from "./queue-chaos.ts";
import { runRestartChaos } from "./restart-chaos.ts";
import { runTransferChaos } from "./transfer-chaos.ts";

const { values } = parseArgs({
  options: {
    cycles: { type: "string", default: "10" },
    processes: { type: "string", default: "20" },
    rounds: { type: "string", default: "10" },
    "order-kills": { type: "string", default: "3" },
    seed: { type: "string", default: "1" },
    only: { type: "string" },
  },
});
useOwnCaches();
await compileLongRunningCommands();
const log = (text: string): void => console.log(`chaos: ${text}`);
const cycles = Number(values.cycles);
const disk = { store: "disk", servers: 1 } as const;
const all = {
  kill: () => runKillChaos({ cycles, log }),
  transfer: () => runTransferChaos({ cycles, log }),
  queue: () => runQueueChaos({ cycles, log }),
  deployment: () => runDeploymentChaos(Math.ceil(cycles / 5)),
  restart: () => runRestartChaos(Math.ceil(cycles / 10)),
  counter: () =>
    runCounterChaos({ processes: Number(values.processes), rounds: Number(values.rounds) }),
  log: () => runLogChaos({ rounds: Math.ceil(cycles / 10), seed: Number(values.seed), log }),
  islands: () =>
    runIslandChaos({
      cluster: { islands: [disk, disk], witness: "disk" },
      isOver: (faults) => faults >= cycles / 5,
      faultMsMax: 6_000,
      seed: Number(values.seed),
      log,
    }),
  orders: () => runOrderChaos(Number(values["order-kills"]), log),
} satisfies Record<ChaosTest, () => Promise<string>>;
// Even one rolling restart starts 16 processes, so short runs leave that test to the rotation.
const isDefault = (name: string): boolean => name !== "deployment" || cycles >= 100;
const selected = Object.entries(all).filter(([name]) =>
  values.only === undefined ? isDefault(name) : name === values.only,
);
if (selected.length === 0) throw new Error(`--only takes one of ${Object.keys(all).join(", ")}`);
let failed = 0;
for (const [name, run] of selected) {
  try {
    log(await repeatAfterTimeout(`chaos test ${name}`, run));
  } catch (error) {
    failed += 1;
    log(`FAILED: ${error instanceof Error ? error.stack : String(error)}`);
  }
}
console.log(`chaos tests: ${selected.length - failed} passed, ${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
