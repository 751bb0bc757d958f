/** The clients and checks of other simulations, with their engines on a shared log. */
import { runBankSeed } from "../bank/simulation.ts";
import { queueScenarioOf } from "../queue/scenario.ts";
import { runQueueScenario } from "../queue/simulation.ts";
import { scenarioOf } from "../scenario.ts";
import type { Replayed } from "../seed-selection.ts";
import { runScenario } from "../simulation.ts";
import type { OnLog } from "./log-cluster.ts";

export interface EnginesReport extends Replayed {
  readonly seed: number;
  readonly operations: number;
}

/** The seed also chooses the simulation: core, bank or queues. */
export function runEnginesSeed(
  seed: number,
  { trace = false, ...log }: OnLog & { readonly trace?: boolean } = {},
): Promise<EnginesReport> {
  const options = { trace, log };
  if (seed % 3 === 0) return runScenario(scenarioOf(seed, { exclusive: false }), options);
  if (seed % 3 === 1) return runBankSeed(seed, options);
  return runQueueScenario(queueScenarioOf(seed, false), options);
}
