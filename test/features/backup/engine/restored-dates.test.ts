/** Which times keep their date through a restore, and which their remaining time. */
import { expect, test } from "vitest";
import type { Engine } from "../../../../src/engine/engine.ts";
import { type DedupeRecord, dedupeCodec } from "../../../../src/engine/queues/groups-and-dedupe.ts";
import { kindOf } from "../../../../src/features/backup/engine/stored-kinds.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { VirtualMachine } from "../../../support/virtual-machine.ts";
import { backupOf, restored } from "./restored-store.ts";

const hourMs = 3_600_000;
const payload = Buffer.from("m");

async function takes({ queues }: Engine): Promise<boolean> {
  const taken = await queues.dequeue({ queue: "q", owner: "w", waitSeconds: -1 }).catch(() => []);
  for (const delivery of taken) await queues.ack(delivery);
  return taken.length > 0;
}

async function isDuplicate({ queues }: Engine, dedupeWindowSeconds: number): Promise<boolean> {
  const request = { queue: "q", dedupeKey: "d", dedupeWindowSeconds };
  return (await queues.enqueue(request, payload)).duplicate === true;
}

/** Restores a backup after five hours, and expects the first delivery three hours later. */
async function expectDueAfterEightHours(engine: Engine): Promise<void> {
  const { engine: again, clock } = await restored(await backupOf(engine), 5 * hourMs);
  await clock.advance(3 * hourMs - 2_000);
  expect(await takes(again)).toBe(false);
  await clock.advance(4_000);
  expect(await takes(again)).toBe(true);
}

test("a delayed message keeps its date", async () => {
  const { engine } = testEngine();
  await engine.queues.enqueue({ queue: "q", delaySeconds: 8 * 3_600 }, payload);
  await expectDueAfterEightHours(engine);
});

test("so does one whose commit was recorded, but not yet applied", async () => {
  const { engine, store, clock } = testEngine();
  const txnId = "000000000000000000v0";
  await engine.queues.enqueue({ queue: "q", delaySeconds: 8 * 3_600, txnId }, payload);
  const fail = { kind: "fail", failure: new StoreFailure("failed", "no write") } as const;
  store.scripts.push({ kind: "work" }, fail, fail, fail);
  // A coordinator's commit is recorded first.
  const commit = engine.transactions.decide({ txnId, state: "commit", tcTerm: 1 });
  await Promise.all([expect(commit).rejects.toThrow(), clock.advance(500)]);
  await expectDueAfterEightHours(engine);
});

test("a rate goes on running", async () => {
  const { engine } = testEngine();
  await engine.queues.configure({ queue: "q", rate: "1/8h" });
  for (const _ of [1, 2]) await engine.queues.enqueue({ queue: "q" }, payload);
  expect(await takes(engine)).toBe(true);
  await expectDueAfterEightHours(engine);
});

test.each([
  { seconds: 3_600, hours: 5, holds: true },
  { seconds: 3_601, hours: 5, holds: false },
  { seconds: 20 * 3_600, hours: 19, holds: true },
  { seconds: 20 * 3_600, hours: 21, holds: false },
])("a dedupe window of $seconds s, after $hours h: $holds", async ({ seconds, hours, holds }) => {
  const { engine } = testEngine();
  await isDuplicate(engine, seconds);
  const { engine: again } = await restored(await backupOf(engine), hours * hourMs);
  expect(await isDuplicate(again, seconds)).toBe(holds);
});

test("a source id that has stood still through a power-off does so through a restore", async () => {
  const machine = new VirtualMachine();
  const forwarded = { queue: "q", sourceId: "row-1" };
  await (await machine.start()).queues.enqueue(forwarded, payload);
  await machine.reboot(24 * hourMs);
  const { engine } = await restored(await backupOf(await machine.start()), 48 * hourMs);
  expect((await engine.queues.enqueue(forwarded, payload)).duplicate).toBe(true);
});

test("a date and a long window lose the lead of a clock that was ahead", async () => {
  const { engine, clock } = testEngine();
  await clock.advance(100 * hourMs);
  const request = { queue: "q", dedupeKey: "d", dedupeWindowSeconds: 7_200, delaySeconds: 7_200 };
  await engine.queues.enqueue(request, payload);
  const again = await restored(await backupOf(engine));
  await again.clock.advance(2 * hourMs - 1_000);
  expect([await takes(again.engine), await isDuplicate(again.engine, 1)]).toEqual([false, true]);
  await again.clock.advance(2_000);
  expect([await takes(again.engine), await isDuplicate(again.engine, 1)]).toEqual([true, false]);
});

test.each([
  { keepsWindows: true, leftMs: hourMs, movedMs: 0 },
  { leftMs: hourMs, movedMs: 5 * hourMs },
  { leftMs: hourMs + 1, movedMs: 0 },
])("a window that an older backup may have made longer goes by the time left: %j", (given) => {
  const { leftMs, movedMs, ...header } = given;
  const createdAtMs = 100 * hourMs;
  const key = { enteredMs: 76 * hourMs, untilMs: createdAtMs + leftMs, notVisibleUntilMs: 1 };
  const record = { name: "d/default/q/k", bytes: dedupeCodec.encode(key as DedupeRecord, "w") };
  const times = { nowMs: createdAtMs + 5 * hourMs, ageMs: 5 * hourMs };
  const options = { ...header, ...times, island: "", tokenJump: 0, committing: new Set<string>() };
  const { name = "", bytes = payload } = kindOf(record.name)?.restored(record, options, "w") ?? {};
  expect(dedupeCodec.decode(name, bytes).value.untilMs).toBe(key.untilMs + movedMs);
});

test("a long window in its last hour keeps its date", async () => {
  const { engine, clock } = testEngine();
  await isDuplicate(engine, 7_200);
  await clock.advance(1.5 * hourMs);
  const { engine: again } = await restored(await backupOf(engine), 5 * hourMs);
  expect(await isDuplicate(again, 7_200)).toBe(false);
});
