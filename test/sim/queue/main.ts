/** The queues as `npm run sim` runs them and replays them. */
import {
  type SeedSelection,
  Stopwatch,
  seedsOf,
  showFailed,
  showReplayed,
} from "../seed-selection.ts";
import { runQueueCampaign } from "./campaign.ts";
import { describeQueueScenario, queueScenarioOf } from "./scenario.ts";
import { runQueueScenario } from "./simulation.ts";

export async function queueCampaign(selection: SeedSelection): Promise<boolean> {
  const watch = new Stopwatch(selection);
  const seeds = seedsOf(selection);
  const tally = await runQueueCampaign({ seeds, enough: () => watch.isOver });
  const { operations, storeCalls, delivered, failed } = tally;
  console.log(
    `sim queues: ${tally.seeds} seeds, ${operations} operations, ${delivered} pages delivered, ` +
      `${storeCalls} store calls in ${watch.seconds.toFixed(0)} s; ${failed.length} failed`,
  );
  showFailed(failed, "queues");
  return failed.length === 0;
}

export async function replayQueues(seed: number, trace: boolean): Promise<boolean> {
  const scenario = queueScenarioOf(seed);
  console.log(describeQueueScenario(scenario));
  return showReplayed(await runQueueScenario(scenario, { trace: true }), trace);
}
