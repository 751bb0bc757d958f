/** One run of programs that commit rows, keys and messages together through all faults. */
import crypto from "node:crypto";
import { clientOver } from "../../../src/client/client.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { Engine } from "../../../src/engine/engine.ts";
import { openDatabase } from "../../../src/features/sql/client/database.ts";
import { Chaos } from "../chaos.ts";
import { replaced } from "../replaced.ts";
import { Rng } from "../rng.ts";
import type { Replayed } from "../seed-selection.ts";
import { awaitRecovery, checkRows, checkStores, closeAll, finishOrders } from "./final-checks.ts";
import { Fleet } from "./fleet.ts";
import type { Attempt } from "./oracle.ts";
import { type DatabaseCode, Stage, type StageOptions } from "./stage.ts";

export const product: DatabaseCode = { Engine, clientOver, openDatabase, startConsumers };

export interface DatabasesReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
}

/** Virtual milliseconds with faults, and of a whole run, which otherwise hangs. */
const faultsMs = 60_000;
const runMsMax = 100 * 86_400_000;

/** More than any run has that does not spin. */
const eventsMax = 500_000;

/** The orders become visible one by one, while the faults last. */
async function placeOrders({ stores, rng, scheduler }: Stage): Promise<string[]> {
  const orders = Array.from({ length: rng.pick([0, 4, 8]) }, (_, index) => `order${index + 1}`);
  const limits = { maxAttempts: 1_000, maxDeliveries: 0, dedupeWindowSeconds: 3_600 };
  for (const order of orders) {
    const request = { queue: "orders", dedupeKey: order, delaySeconds: rng.below(50), ...limits };
    const place = () => stores.east.nodes[0]?.lockd.queues.enqueue(request, Buffer.from(order));
    while (!(await place()?.catch(() => undefined))) await scheduler.sleep(100);
  }
  return orders;
}

/** Returns the attempts that have committed. */
async function playOut(stage: Stage): Promise<readonly Attempt[]> {
  const { scheduler, faults, links, nodes, rng } = stage;
  scheduler.after(faultsMs, () => stage.heal());
  const orders = await placeOrders(stage);
  const chaos = new Chaos({ scheduler, faults, links, nodes, rng: rng.fork("chaos") });
  const fleet = new Fleet(stage);
  await scheduler.sleep(faultsMs - scheduler.now);
  chaos.stop();
  await awaitRecovery(stage);
  await closeAll(stage, fleet.programs);
  for (const role of fleet.completeRoles) await checkRows(stage, role);
  for (const role of fleet.completeRoles.slice(0, 1)) await finishOrders(stage, role);
  await checkStores(stage);
  return stage.oracle.audit(orders);
}

/** Replaces what the library takes from the process. The result puts it back. */
export function isolate(rng: Rng): () => void {
  // Transaction ids are random.
  const fill = (bytes: Buffer) => bytes.map(() => rng.below(256));
  // A pause keeps the process awake by a real timer, which a killed program would never clear.
  const noTimer = (): void => {};
  const restores = [
    replaced(crypto, "randomFillSync", () => fill as typeof crypto.randomFillSync),
    replaced(globalThis, "setInterval", () => noTimer as never),
  ];
  return () => {
    for (const restore of restores) restore();
  };
}

/** Runs one seed to its end, or to its first violation. */
export async function runDatabasesSeed(
  seed: number,
  { trace = false, code = product, plan }: Partial<StageOptions> = {},
): Promise<DatabasesReport> {
  const stage = new Stage(new Rng(seed, "databases"), { code, trace, plan });
  const { oracle, scheduler } = stage;
  const restore = isolate(stage.rng.fork("ids"));
  let committed: readonly Attempt[] | undefined;
  playOut(stage).then(
    (attempts) => (committed = attempts),
    (error: unknown) => oracle.crashed(error),
  );
  const isOver = (): boolean => committed !== undefined || oracle.violations.length > 0;
  await scheduler.run(runMsMax, () => isOver() || scheduler.ran > eventsMax).finally(restore);
  if (!isOver()) oracle.violate("progress", "", "the run hangs");
  const attempts = [...oracle.attempts.values()];
  const counts = {
    transactions: attempts.length,
    committed: committed?.length ?? 0,
    "unknown to their callers": attempts.filter(({ heard }) => heard === "unknown").length,
    faults: [...stage.troubles.counts.values()].reduce((sum, count) => sum + count, 0),
  };
  const { hash: traceHash, lines } = stage.trace;
  return { seed, counts, violations: oracle.violations, traceHash, trace: lines };
}
