/** One run of several islands: money moves between them through all faults, then all is checked. */

import { Engine } from "../../../src/engine/engine.ts";
import { islandCode } from "../../../src/features/islands/engine/commit/island-code.ts";
import { ServerNode } from "../../../src/features/islands/engine/membership/server-node.ts";
import { Chaos } from "../chaos.ts";
import { Rng } from "../rng.ts";
import type { Replayed } from "../seed-selection.ts";
import { Clients } from "./clients.ts";
import { Director } from "./director.ts";
import { injectFaults } from "./fault-injection.ts";
import { audit, closeAll, probe, settleDown } from "./final-checks.ts";
import { Operator } from "./operator.ts";
import { drawOutage, survive } from "./outages.ts";
import { type IslandCode, type Layout, Stage } from "./stage.ts";
import { fanOuts } from "./troubles.ts";

/** A directed run: it replaces the random clients and faults, and leaves the timing to chance. */
export interface Play {
  readonly layout: Pick<Layout, "joins"> & Partial<Layout>;
  /** It ends with a settled cluster, so no operator repairs `--join` lists or removes islands. */
  readonly settles?: boolean;
  run(on: Director): Promise<unknown>;
}

export interface IslandsOptions {
  readonly trace?: boolean;
  readonly code?: IslandCode;
  readonly play?: Play | undefined;
}

export interface IslandsReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
}

const day = { retentionSeconds: 86_400, forgetIntervalMs: 300_000 };
const forPlays = {
  ...day,
  fanOut: fanOuts.short,
  leaseMs: 15_000,
  allLead: true,
  hasNames: false,
  hasWrongClocks: false,
  hasFaults: false,
};

/** Virtual milliseconds; a run that takes longer hangs. */
const runMsMax = 3_600_000;

/** One common list; or some start alone; or the others do not know the first, and bootstrap too. */
function drawJoins(rng: Rng): Layout["joins"] {
  const names = [..."abcde"].slice(0, rng.pick([2, 2, 3, 3, 3, 3, 4, 5]));
  const kind = rng.weighted({ common: 5, alone: 4, rival: names.length > 2 ? 1 : 0 });
  const initial = names.filter(() => kind !== "alone" || rng.chance(0.5));
  const listOf = (name: string, at: number): readonly string[] => {
    if (kind === "rival" && at > 0) return names.slice(1);
    return initial.includes(name) ? initial : [name];
  };
  return Object.fromEntries(names.map((name, at) => [name, listOf(name, at).join("")]));
}

function drawLayout(rng: Rng): Layout {
  const retention = {
    retentionSeconds: rng.pick([15, 30]),
    forgetIntervalMs: rng.pick([1, 5]) * 1000,
  };
  return {
    joins: drawJoins(rng),
    ...(rng.chance(0.5) ? retention : day),
    leaseMs: rng.pick([6_000, 15_000]),
    fanOut: rng.pick([fanOuts.long, fanOuts.short, { ...fanOuts.short, clientWaitMs: 2_000 }]),
    allLead: rng.chance(0.2),
    laggard: rng.pick(["tc.vote", "tc.vote", "tc.book", "tc.standing", "tc.admit", "txn.close"]),
    hasNames: rng.chance(0.5),
    hasWrongClocks: rng.chance(0.4),
    hasFaults: true,
  };
}

/** True if a majority was lost. */
async function runWithFaults(on: Director, losesMajority: boolean): Promise<boolean> {
  const { stage, clients, operator } = on;
  const nodes = stage.servers.map(({ node }) => node);
  const chaos = new Chaos({ ...stage, nodes });
  const forMs = stage.rng.pick([30_000, 60_000, 90_000]);
  const working = clients.run(forMs + 5_000);
  await injectFaults(on, forMs);
  const hasLost = losesMajority && (await operator.loseMajority());
  await working;
  chaos.stop();
  return hasLost;
}

/** A call between servers that the faults have lost holds up the next ones until its timeout. */
const lostCallMsMax = 11_000;

async function playOut(director: Director, seed: number, play: Play | undefined): Promise<void> {
  const { stage, clients, operator } = director;
  let hasLost = false;
  if (play === undefined) hasLost = await runWithFaults(director, seed % 8 === 7);
  else await play.run(director);
  stage.heal();
  const quietAtMs = stage.scheduler.now + lostCallMsMax;
  if (play?.settles !== true) {
    for (const server of stage.living) {
      if (!operator.updateJoin(server) && !server.node.process.up) server.node.restart();
    }
    await settleDown(director, hasLost);
  }
  await audit(stage, clients.transfers);
  await probe(stage, clients);
  if (play === undefined) {
    await director.wait(Math.max(0, quietAtMs - stage.scheduler.now));
    await survive(director, drawOutage(stage));
  }
  await closeAll(stage);
}

/** Runs one seed to its end, or to its first violation. */
export async function runIslandsSeed(
  seed: number,
  { trace = false, code = { Engine, islandCode, ServerNode }, play }: IslandsOptions = {},
): Promise<IslandsReport> {
  const rng = new Rng(seed, "islands");
  const layout = play === undefined ? drawLayout(rng) : { ...forPlays, ...play.layout };
  const stage = new Stage(rng, layout, { code, trace });
  const { oracle, scheduler } = stage;
  const director = new Director(stage, new Clients(stage), new Operator(stage));
  let isOver = false;
  const playing = playOut(director, seed, play).finally(() => {
    isOver = true;
  });
  await scheduler.run(runMsMax, () => isOver || oracle.violations.length > 0);
  if (isOver) await playing;
  else if (oracle.violations.length === 0) oracle.violate("progress", "", "the run hangs");
  const { transfers } = director.clients;
  const counts = {
    transactions: transfers.length,
    committed: transfers.filter(({ txnId }) => oracle.outcomeOf(txnId) === "commit").length,
    configurations: oracle.configs,
    "stores lost": stage.servers.reduce((sum, { losses }) => sum + losses, 0),
    "islands left": stage.servers.filter(({ isApart }) => isApart).length,
    ...stage.reached,
  };
  const { hash: traceHash, lines } = stage.trace;
  return { seed, counts, violations: oracle.violations, traceHash, trace: lines };
}
