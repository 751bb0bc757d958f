/** One run of programs that use the library while they are frozen, aborted, closed and drained. */
import crypto from "node:crypto";
import { clientOver } from "../../../src/client/client.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { defineQueue } from "../../../src/client/jobs/define-queue.ts";
import { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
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
import { Stage, type StageOptions } from "./stage.ts";
import { playStall } from "./stall.ts";

const library = { clientOver, defineQueue, startConsumers, HttpLockd };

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

const scenarios = { faults: playOut, overlap: playOverlap, stall: playStall };

/** The plan that a seed has in the scenario `faults`. */
export function planOf(seed: number): Plan {
  return drawPlan(new Rng(seed, "library").fork("plan"));
}

/** Runs one seed to its end, or to its first violation. */
export async function runLibrarySeed(
  seed: number,
  { trace = false, code: copy, scenario = "faults" }: Partial<StageOptions> = {},
): Promise<LibraryReport> {
  // Programs do on purpose what the library warns of.
  const restoreWarnings = replaced(process, "emitWarning", () => () => {});
  const code = copy ?? { ...library, ...(await productShutdown()) };
  const stage = new Stage(new Rng(seed, "library"), { code, trace, scenario });
  const { oracle, scheduler } = stage;
  stage.note(JSON.stringify(stage.plan));
  const repeatKey = () => `key-${stage.nextNumber()}`.padEnd(16, "-");
  const restores = [
    isolate(stage.rng.fork("ids")),
    replaced(crypto, "randomUUID", () => repeatKey as never),
    replaceSockets(stage),
    restoreWarnings,
    // Programs make few calls at once, so only narrow lanes make them wait in the client.
    replaced(lanePlaces, "all", (places) => (scenario === "faults" && seed % 4 === 0 ? 1 : places)),
  ];
  let isDone = false;
  scenarios[scenario](stage).then(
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
  const { hash: traceHash, lines } = stage.trace;
  return { seed, counts: oracle.counts, violations: oracle.violations, traceHash, trace: lines };
}
