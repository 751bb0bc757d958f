/** One run of programs that use the library while they are frozen, aborted, closed and drained. */
import crypto from "node:crypto";
import { clientOver } from "../../../src/client/client.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { defineQueue } from "../../../src/client/jobs/define-queue.ts";
import { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { silenceCheckOf } from "../../../src/server/websocket/client-silence.ts";
import { Chaos } from "../chaos.ts";
import { isolate } from "../databases/simulation.ts";
import { replaced } from "../replaced.ts";
import { Rng } from "../rng.ts";
import type { Replayed } from "../seed-selection.ts";
import { Fleet } from "./fleet.ts";
import { keys } from "./key-calls.ts";
import { productShutdown } from "./mutants.ts";
import { playOverlap } from "./overlap.ts";
import { drawPlan, type Plan } from "./plan.ts";
import { replaceSockets } from "./sockets.ts";
import { type LibraryCode, Stage, type StageOptions } from "./stage.ts";
import { playStall } from "./stall.ts";
import { playVanish } from "./vanish.ts";

export async function productCode(): Promise<LibraryCode> {
  const library = { clientOver, defineQueue, startConsumers, HttpLockd, lanePlaces };
  return { ...library, silenceCheckOf, ...(await productShutdown()) };
}

export interface LibraryReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
}

/** Virtual milliseconds with faults at most, and of a whole run, which otherwise hangs. */
const faultsMsMax = 40_000;
const runMsMax = 3_600_000;

/** How long consumers go on after the last enqueue. */
const jobsMs = 15_000;

/** By then every late request and write has arrived, and every lease has expired. */
const settleMs = 100_000;

async function playOut(stage: Stage): Promise<void> {
  const { scheduler, faults, network: links, nodes, rng, plan } = stage;
  const chaos = new Chaos({ scheduler, faults, links, nodes, rng: rng.fork("chaos") });
  const fleet = new Fleet(stage);
  const worked = fleet
    .finished()
    .then(() => scheduler.sleep(plan.workload === "jobs" ? jobsMs : 0));
  await Promise.race([worked, scheduler.sleep(faultsMsMax)]);
  stage.heal();
  chaos.stop();
  await worked;
  await fleet.finished();
  await fleet.close();
  await scheduler.sleep(settleMs);
  await applyOutcomes(stage);
  stage.oracle.audit();
}

/** A transaction that is decided may wait for the next call on its keys to be applied. */
async function applyOutcomes({ nodes, oracle, rng }: Stage): Promise<void> {
  const { lockd } = rng.pick(nodes);
  for (const txnId of oracle.txnIds) await lockd.transactions.replay({ txnId }).catch(() => {});
  for (const key of keys.filter((name) => oracle.ledger.ofKey(name).endsMs !== undefined)) {
    await lockd.acquire({ key, owner: "audit", ttlSeconds: 1, blockSeconds: 10 });
  }
}

const scenarios = { faults: playOut, overlap: playOverlap, stall: playStall, vanish: playVanish };

export type Scenario = keyof typeof scenarios;

interface SeedOptions extends Partial<StageOptions> {
  readonly scenario?: Scenario;
}

/** The plan that a seed has in the scenario `faults`. */
export function planOf(seed: number): Plan {
  return drawPlan(new Rng(seed, "library").fork("plan"));
}

/** Runs one seed to its end, or to its first violation. */
export async function runLibrarySeed(
  seed: number,
  { trace = false, code: copy, scenario = "faults" }: SeedOptions = {},
): Promise<LibraryReport> {
  const code = copy ?? (await productCode());
  const stage = new Stage(new Rng(seed, "library"), { code, trace, scenario });
  // Programs make few calls at once, so only narrow lanes make them wait in the client.
  const isNarrow = scenario === "faults" && seed % 4 === 0;
  const restoreLanes = replaced(code.lanePlaces, "all", (places) => (isNarrow ? 1 : places));
  await playOn(stage, scenarios[scenario]).finally(restoreLanes);
  const { counts, violations } = stage.oracle;
  const { hash: traceHash, lines } = stage.trace;
  return { seed, counts, violations, traceHash, trace: lines };
}

/** Runs virtual time until `play` has ended, or until the first violation. */
export async function playOn(stage: Stage, play: (stage: Stage) => Promise<void>): Promise<void> {
  const { oracle, scheduler } = stage;
  stage.note(JSON.stringify(stage.plan));
  const repeatKey = () => `key-${stage.nextNumber()}`.padEnd(16, "-");
  const restores = [
    isolate(stage.rng.fork("ids")),
    replaced(crypto, "randomUUID", () => repeatKey as never),
    replaceSockets(stage),
    // Programs do on purpose what the library warns of.
    replaced(process, "emitWarning", () => () => {}),
  ];
  let isDone = false;
  play(stage).then(
    () => (isDone = true),
    (error: unknown) => oracle.crashed(error),
  );
  const isOver = (): boolean => isDone || oracle.violations.length > 0;
  await scheduler.run(runMsMax, isOver).finally(() => {
    for (const restore of restores) restore();
  });
  if (!isOver()) {
    const open = oracle.calls.filter(({ heard, program }) => program.isAlive && !heard);
    oracle.violate("progress", open.map(({ mark }) => mark).join(), "the run hangs");
  }
}
