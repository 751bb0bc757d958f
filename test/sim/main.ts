/**
 * The simulator: `npm run sim`, `npm run sim -- --bank --seed 7 --trace`, `npm run sim:long`.
 * Ends with 1 when any seed violates a property, and prints how to replay it.
 */
import { parseArgs } from "node:util";
import { seedRange } from "../tiers.ts";
import { bankCampaign, replayBank } from "./bank/main.ts";
import { regressionSeeds } from "./campaign.ts";
import { runClockSeed } from "./clock/simulation.ts";
import { coreSimulation } from "./core-main.ts";
import { runDatabasesSeed } from "./databases/simulation.ts";
import { runIslandsSeed } from "./islands/simulation.ts";
import { runLibrarySeed } from "./library/simulation.ts";
import { runEnginesSeed } from "./log/engine-simulations.ts";
import { runFairnessSeed } from "./log/fairness/simulation.ts";
import { runLogSeed } from "./log/simulation.ts";
import { runOutboxSeed } from "./outbox/simulation.ts";
import { plainSimulation } from "./plain-simulation.ts";
import { queueCampaign, replayQueues } from "./queue/main.ts";
import type { CoreSimulation } from "./seed-selection.ts";
import { swarmSimulation } from "./swarm/main.ts";
import { runTxnSeed } from "./txn/simulation.ts";
import { runMoveSeed } from "./txn-move/simulation.ts";
import { runWaitingSeed } from "./waiting/simulation.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string", default: "150" },
    first: { type: "string" },
    minutes: { type: "string" },
    nodes: { type: "string" },
    clients: { type: "string" },
    steps: { type: "string" },
    queues: { type: "boolean", default: false },
    "queue-seeds": { type: "string", default: "220" },
    swarm: { type: "boolean", default: false },
    "swarm-seeds": { type: "string", default: "240" },
    bank: { type: "boolean", default: false },
    "bank-seeds": { type: "string", default: "50" },
    txn: { type: "boolean", default: false },
    "txn-seeds": { type: "string", default: "1000" },
    "txn-move": { type: "boolean", default: false },
    "txn-move-seeds": { type: "string", default: "100" },
    waiting: { type: "boolean", default: false },
    "waiting-seeds": { type: "string", default: "150" },
    clock: { type: "boolean", default: false },
    "clock-seeds": { type: "string", default: "1000" },
    log: { type: "boolean", default: false },
    "log-seeds": { type: "string", default: "80" },
    "log-engines": { type: "boolean", default: false },
    "log-engines-seeds": { type: "string", default: "18" },
    "log-fairness": { type: "boolean", default: false },
    "log-fairness-seeds": { type: "string", default: "30" },
    islands: { type: "boolean", default: false },
    "islands-seeds": { type: "string", default: "60" },
    databases: { type: "boolean", default: false },
    "databases-seeds": { type: "string", default: "60" },
    outbox: { type: "boolean", default: false },
    "outbox-seeds": { type: "string", default: "60" },
    library: { type: "boolean", default: false },
    "library-seeds": { type: "string", default: "600" },
    tier: { type: "string" },
    trace: { type: "boolean", default: false },
  },
});

const { tier } = values;
if (tier !== undefined && tier !== "fast" && tier !== "full" && tier !== "rotation") {
  throw new Error("--tier takes fast, full or rotation");
}
const seedsOfTier = seedRange.bind(undefined, tier);

function whole(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number.parseInt(text, 10);
}

/** A simulation with its command-line options. */
interface SimulationEntry {
  readonly flag: string;
  readonly simulation: CoreSimulation;
  /** Selected by its flag; the first simulation is the core, which has no flag. */
  readonly isChosen: boolean;
  readonly seeds: string;
}

const core: SimulationEntry = {
  flag: "core",
  simulation: coreSimulation({
    nodes: whole(values.nodes),
    clients: whole(values.clients),
    steps: whole(values.steps),
  }),
  isChosen: false,
  seeds: values.seeds,
};

const others: readonly SimulationEntry[] = [
  {
    flag: "queues",
    simulation: { campaign: queueCampaign, replay: replayQueues },
    isChosen: values.queues,
    seeds: values["queue-seeds"],
  },
  {
    flag: "swarm",
    simulation: swarmSimulation,
    isChosen: values.swarm,
    seeds: values["swarm-seeds"],
  },
  {
    flag: "bank",
    simulation: { campaign: bankCampaign, replay: replayBank },
    isChosen: values.bank,
    seeds: values["bank-seeds"],
  },
  {
    flag: "txn",
    simulation: plainSimulation({
      flag: "txn",
      run: runTxnSeed,
      counts: ({ attempts, committed }) => ({ transactions: attempts, committed }),
    }),
    isChosen: values.txn,
    seeds: values["txn-seeds"],
  },
  {
    flag: "txn-move",
    simulation: plainSimulation({
      flag: "txn-move",
      run: runMoveSeed,
      counts: ({ moves, committed }) => ({ transactions: moves, committed }),
    }),
    isChosen: values["txn-move"],
    seeds: values["txn-move-seeds"],
  },
  {
    flag: "waiting",
    simulation: plainSimulation({
      flag: "waiting",
      run: runWaitingSeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values.waiting,
    seeds: values["waiting-seeds"],
  },
  {
    flag: "clock",
    simulation: plainSimulation({
      flag: "clock",
      run: runClockSeed,
      counts: ({ granted, delivered }) => ({ leases: granted, messages: delivered }),
    }),
    isChosen: values.clock,
    seeds: values["clock-seeds"],
  },
  {
    flag: "log",
    simulation: plainSimulation({ flag: "log", run: runLogSeed, counts: ({ counts }) => counts }),
    isChosen: values.log,
    seeds: values["log-seeds"],
  },
  {
    flag: "log-engines",
    simulation: plainSimulation({
      flag: "log-engines",
      run: runEnginesSeed,
      counts: ({ operations }) => ({ calls: operations }),
    }),
    isChosen: values["log-engines"],
    seeds: values["log-engines-seeds"],
  },
  {
    flag: "log-fairness",
    simulation: plainSimulation({
      flag: "log-fairness",
      run: runFairnessSeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values["log-fairness"],
    seeds: values["log-fairness-seeds"],
  },
  {
    flag: "islands",
    simulation: plainSimulation({
      flag: "islands",
      run: runIslandsSeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values.islands,
    seeds: values["islands-seeds"],
  },
  {
    flag: "databases",
    simulation: plainSimulation({
      flag: "databases",
      run: runDatabasesSeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values.databases,
    seeds: values["databases-seeds"],
  },
  {
    flag: "outbox",
    simulation: plainSimulation({
      flag: "outbox",
      run: runOutboxSeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values.outbox,
    seeds: values["outbox-seeds"],
  },
  {
    flag: "library",
    simulation: plainSimulation({
      flag: "library",
      run: runLibrarySeed,
      counts: ({ counts }) => counts,
    }),
    isChosen: values.library,
    seeds: values["library-seeds"],
  },
];

/** First seed of `npm run sim`; the tests of the simulations use other ranges. */
const firstSeed = 10_000;
/** More than any run gets through. */
const seedsMax = 1_000_000;

// Simulated workers get over thousands of outages.
process.removeAllListeners("warning").on("warning", (warning: NodeJS.ErrnoException) => {
  if (warning.code !== "LOCKD_CONSUMER_RECOVERED") console.warn(String(warning));
});

/** Runs a number of seeds, or new seeds for a number of minutes. */
function campaign({ flag, simulation, seeds }: SimulationEntry, minutes: number | undefined) {
  const range =
    minutes === undefined
      ? seedsOfTier({ first: whole(values.first) ?? firstSeed, count: Number(seeds) })
      : { first: Date.now() % 1_000_000_000, count: seedsMax };
  return simulation.campaign({
    regressions: (tier ?? "fast") === "fast" ? regressionSeeds(flag) : [],
    ...range,
    minutes,
  });
}

/** Runs the selected simulations, or all; a time limit is split evenly among them. */
async function everything(): Promise<boolean> {
  const chosen = others.filter(({ isChosen }) => isChosen);
  const simulations = chosen.length > 0 ? chosen : [...others, core];
  const minutes =
    values.minutes === undefined ? undefined : Number(values.minutes) / simulations.length;
  const failed: string[] = [];
  for (const listed of simulations) {
    if (!(await campaign(listed, minutes))) failed.push(listed.flag);
  }
  // Otherwise the last line is the summary of one simulation, which may have passed.
  if (failed.length > 0) console.log(`FAILED: seeds of ${failed.join(", ")}; see above`);
  return failed.length === 0;
}

const seed = whole(values.seed);
const { simulation } = others.find(({ isChosen }) => isChosen) ?? core;
const good = seed === undefined ? await everything() : await simulation.replay(seed, values.trace);
process.exitCode = good ? 0 : 1;
