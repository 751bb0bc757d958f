/** What must hold once the faults have stopped. */
import { decodeTxn } from "../../../src/engine/transactions/txn-codec.ts";
import { isPrepared, markerName, txnPrefix } from "../../../src/engine/transactions/txn-record.ts";
import { leftoversIn } from "../leftovers.ts";
import { Program } from "./program.ts";
import type { Role, Stage } from "./stage.ts";
import { consume, transact } from "./workload.ts";

/** Longer than all freezes, timeouts and pauses of recovery in a row. */
const recoveryMsMax = 180_000;

/** Longer than clocks jump. */
const monthMs = 30 * 86_400_000;

async function until({ scheduler }: Stage, isDone: () => boolean, msMax: number): Promise<void> {
  const endMs = scheduler.now + msMax;
  while (!isDone() && scheduler.now < endMs) await scheduler.sleep(1_000);
}

function prepared({ stores, databases }: Stage): string[] {
  const inStores = Object.entries(stores).flatMap(([store, { truth }]) =>
    truth
      .objects(txnPrefix)
      .filter(({ name, bytes }) => isPrepared(decodeTxn(name, bytes)))
      .map(({ name }) => `${name} at ${store}`),
  );
  const inDatabases = Object.values(databases).flatMap((database) =>
    database.preparedIds().map((id) => `${id} at ${database.name}`),
  );
  return [...inStores, ...inDatabases];
}

/** The programs that are running must finish everything, without a restart or a person. */
export async function awaitRecovery(stage: Stage): Promise<void> {
  // Late requests arrive, and frozen programs go on.
  await stage.scheduler.sleep(50_000);
  await until(stage, () => prepared(stage).length === 0, recoveryMsMax);
  for (const what of prepared(stage)) stage.oracle.violate("progress", what, "it stays prepared");
}

export async function closeAll(stage: Stage, programs: readonly Program[]): Promise<void> {
  const { oracle, scheduler, databases } = stage;
  for (const program of programs) if (program.process.frozen) program.kill();
  const running = programs.filter(({ isAlive }) => isAlive);
  await Promise.all(running.map((program) => program.close()));
  await scheduler.sleep(60_000);
  for (const { name, clock } of running) {
    if (clock.timers > 0) oracle.violate("leftovers", name, `${clock.timers} timers after close`);
  }
  for (const { name, openTransactions: open } of Object.values(databases)) {
    if (open > 0) oracle.violate("leftovers", name, `${open} transactions stay open`);
  }
}

/** A program that starts must delete the rows that others have left, as far as anybody can. */
export async function checkRows(stage: Stage, role: Role): Promise<void> {
  const program = new Program(stage, `next-${role.decider}`, role);
  await program.open();
  await program.sleep(6_000);
  await program.close();
  const truths = Object.values(stage.stores).map(({ truth }) => truth);
  for (const { txnId } of stage.databases[role.decider].outcomeRows()) {
    const [, database] = txnId.split("@");
    // Nobody can delete the row of a killed program's SQL alone, or of a forgotten outcome.
    const isKnown = truths.some(({ durable }) => durable.has(markerName(txnId)));
    const mayStay = database ? database === role.decider : !(isKnown && stage.remembersOutcomes);
    if (!mayStay) stage.oracle.violate("leftovers", txnId, `its row stays in ${role.decider}`);
  }
}

/** A new program must get through the remaining orders, and commit a transaction of its own. */
export async function finishOrders(stage: Stage, role: Role): Promise<void> {
  const { oracle, scheduler } = stage;
  if (stage.hasWrongClocks) await scheduler.sleep(monthMs);
  const program = new Program(stage, "last", role);
  await program.open();
  consume(stage, program);
  await until(stage, () => oracle.ordersLeft === 0, 900_000);
  const heard = await transact(stage, program);
  if (heard !== "commit") oracle.violate("progress", "", `a new transaction ends in ${heard}`);
  await closeAll(stage, [program]);
}

/** After the sweep, no store has a lease, a staged change or a transaction. */
export async function checkStores(stage: Stage): Promise<void> {
  for (let round = 0; round < 3; round += 1) {
    await stage.scheduler.sleep(2 * 86_400_000);
    for (const { engine } of stage.nodes) await engine.sweep({ opsMax: 10_000, signal: undefined });
  }
  for (const [store, { truth }] of Object.entries(stage.stores)) {
    const content = { objects: truth.objects(""), streams: truth.streamNames("") };
    for (const text of leftoversIn(content, 0)) stage.oracle.violate("leftovers", store, text);
  }
}
