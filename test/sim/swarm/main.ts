/** Swarm testing as `npm run sim` runs and replays it. */
import { plainSimulation } from "../plain-simulation.ts";
import { describeQueueScenario } from "../queue/scenario.ts";
import { type CoreSimulation, showReplayed } from "../seed-selection.ts";
import { Coverage } from "./coverage.ts";
import { runSwarmSeed } from "./simulation.ts";

export const swarmSimulation: CoreSimulation = {
  async campaign(selection) {
    const coverage = new Coverage();
    const simulation = plainSimulation({
      flag: "swarm",
      async run(seed) {
        const report = await runSwarmSeed(seed);
        coverage.add(report);
        return report;
      },
      counts: ({ operations, storeCalls, splitCommits, mixedRedrives }) => ({
        operations,
        "store calls": storeCalls,
        "commits in several batches": splitCommits,
        "redrives of a group with mixed sizes": mixedRedrives,
      }),
    });
    const isGood = await simulation.campaign(selection);
    console.log(coverage.describe());
    return isGood;
  },

  async replay(seed, trace) {
    const report = await runSwarmSeed(seed, { trace: true });
    console.log(`features: ${report.on.join(", ")}\n${describeQueueScenario(report.scenario)}`);
    return showReplayed(report, trace);
  },
};
