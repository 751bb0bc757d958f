/** One seed of swarm testing: the queue simulation, with the features that the seed switches on. */
import { drawFaults } from "../faults.ts";
import type { QueueScenario } from "../queue/scenario.ts";
import { withCron } from "../queue/schedules.ts";
import {
  type MakeActor,
  type QueueOptions,
  type QueueReport,
  QueueSimulation,
} from "../queue/simulation.ts";
import { Rng } from "../rng.ts";
import { thresholdsOf } from "../thresholds.ts";
import { type Feature, type FeatureName, featureNames, features } from "./features.ts";
import { quickConsumer } from "./quick-consumer.ts";
import { Reader } from "./reader.ts";

export interface SwarmReport extends QueueReport {
  readonly scenario: QueueScenario;
  readonly on: readonly FeatureName[];
  readonly exercised: readonly FeatureName[];
}

export interface SwarmOptions extends Omit<QueueOptions, "log"> {
  /** Default: drawn from the seed. */
  readonly on?: readonly FeatureName[];
  readonly withoutFaults?: boolean;
}

/** Some seeds have few features, because one can hide what goes wrong between two others. */
function drawFeatures(seed: number): readonly FeatureName[] {
  const rng = new Rng(seed, "swarm features");
  const share = rng.pick([0.25, 0.5, 0.5, 0.75]);
  return featureNames.filter(() => rng.chance(share));
}

/** Without any feature: one server, and clients that send, take and settle plain messages. */
function plainScenario(seed: number, rng: Rng): QueueScenario {
  return {
    seed,
    exclusive: true,
    nodes: 1,
    isEncrypted: false,
    thresholds: thresholdsOf(seed, [6, 6, 12]),
    sweeps: false,
    startMs: 0,
    producers: 2,
    messagesEach: 7,
    callsEach: 12,
    groups: 0,
    dedupeShare: 0,
    consumers: rng.pick([1, 2]),
    queues: rng.pick([1, 1, 1, 2]),
    pauseMs: rng.pick([100, 400, 400]),
    clockFaults: rng.chance(0.15),
    rates: new Map(),
    extras: {
      ttlShare: 0,
      limitShare: 0,
      delayShare: 0,
      priorityShare: 0,
      stateShare: 0,
      subscribers: 0,
      operators: 0,
      controllers: 0,
      keyUsers: 0,
      batchProducers: 0,
      batchConsumers: 0,
    },
  };
}

function scenarioOf(seed: number, chosen: readonly Feature[]): QueueScenario {
  const rng = new Rng(seed, "swarm scenario");
  let scenario = plainScenario(seed, rng);
  for (const feature of chosen) {
    const extras = { ...scenario.extras, ...feature.extras };
    scenario = { ...scenario, ...feature.scenario?.(rng), extras };
  }
  return { ...scenario, rates: drawFaults(rng, scenario) };
}

/** Runs one seed to its end and checks it. */
export async function runSwarmSeed(seed: number, options: SwarmOptions = {}): Promise<SwarmReport> {
  const { on = drawFeatures(seed) } = options;
  const chosen = on.map((name): Feature => features[name]);
  const calm = options.withoutFaults ? { clockFaults: false, rates: new Map() } : {};
  const scenario = { ...scenarioOf(seed, chosen), ...calm };
  const actors: MakeActor[] = [(deps) => new Reader(deps)];
  // In the other seeds a backlog builds up.
  if (scenario.consumers === 1) actors.push(quickConsumer);
  actors.push(...chosen.flatMap((feature) => feature.actors ?? []));
  const uninstall = options.mutant?.install?.();
  try {
    const simulation = new QueueSimulation(scenario, options, actors);
    await withCron(async () => {
      await simulation.work();
      await simulation.drain();
      await simulation.cleanUp();
    });
    const evidence = simulation.evidence();
    const exercised = on.filter((name) => features[name].isExercised(evidence));
    return { ...simulation.report(evidence), scenario, on, exercised };
  } finally {
    uninstall?.();
  }
}
