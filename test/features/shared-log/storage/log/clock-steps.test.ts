/** What follows a step of the store's clock, and what keeps its remaining time. */
import { expect, test } from "vitest";
import { shiftPeriod } from "../../../../../src/engine/time/clock-steps.ts";
import { LogClock } from "../../../../../src/features/shared-log/storage/log/log-clock.ts";
import { LogOwned } from "../../../../../src/ports/store.ts";
import { VirtualMachine } from "../../../../support/virtual-machine.ts";
import { TimedLog } from "./timed-log.ts";

const hourMs = 3_600_000;
const body = Buffer.from("m");
const atOnce = { queue: "q", owner: "w", waitSeconds: -1 };

function settledClock() {
  const machine = new VirtualMachine();
  const clock = new LogClock(machine);
  const observe = (aheadMs: number) =>
    clock.observeStoreTime(machine.trueMs + aheadMs, clock.upMs());
  observe(0);
  clock.isSettled = true;
  return { machine, clock, observe };
}

/** A program, and a way to step the store's clock by more than an hour without a stale handle. */
async function program() {
  const log = new TimedLog();
  const store = await log.run(() => log.command());
  const step = async (): Promise<void> => {
    for (let part = 0; part < 4; part += 1) {
      log.storeAheadMs += hourMs / 3;
      await store.log.catchUp();
    }
  };
  return { log, engine: log.engine(store), step };
}

test.each([
  { byMs: 2_000, steps: 0 },
  { byMs: 2_001, steps: 1 },
  { byMs: -hourMs, steps: 0 },
])("a correction by $byMs ms makes $steps steps", ({ byMs, steps }) => {
  const { clock, observe } = settledClock();
  observe(byMs);
  expect(clock.steps).toHaveLength(steps);
});

test("another writer's frame can show the step", () => {
  const { clock } = settledClock();
  clock.advancePast(clock.wallMs() + hourMs, 0);
  expect(clock.steps).toMatchObject([{ byMs: hourMs }]);
});

test("a lead of the log is one step, although each response takes it back", async () => {
  const { machine, clock, observe } = settledClock();
  const frameMs = machine.trueMs + 4_000;
  for (let ageMs = 1_000; ageMs < 60_000; ageMs += 10_000) {
    observe(0);
    clock.advancePast(frameMs, ageMs);
    await machine.advance(10_000);
  }
  expect(clock.steps).toMatchObject([{ byMs: 4_000 }]);
});

test("no time passes when the store's clock is corrected after a step back", async () => {
  const { machine, clock, observe } = settledClock();
  observe(-60_000);
  const writtenAt = machine.trueMs - 60_000;
  await machine.advance(3_000);
  observe(-60_000);
  observe(0);
  const correctedAt = machine.trueMs;
  expect(clock.elapsedMs(writtenAt, correctedAt)).toBeCloseTo(4_000, -2);
  expect(clock.elapsedMs(correctedAt, correctedAt + 5_000)).toBe(5_000);
  expect(clock.elapsedMs(writtenAt, writtenAt + 2_000)).toBe(2_000);
  expect(clock.steps).toEqual([]);
});

test("neither a late first response nor the log's lead is a step", async () => {
  const log = new TimedLog();
  await log.run(() => log.command());
  log.storeAheadMs = -hourMs;
  const list = log.blobs.list.bind(log.blobs);
  log.blobs.list = (prefix) => {
    log.blobs.list = list;
    return list(prefix).finally(() => log.scheduler.sleep(5_000));
  };
  const later = await log.run(() => log.command(-2 * hourMs));
  expect(later.log.clock.steps).toEqual([]);
});

test.each([
  { afterMs: 60_000, endsMs: hourMs + 30_000 },
  { afterMs: 60_001, endsMs: 90_001 },
])("a lease from $afterMs ms into a pause of an hour ends at $endsMs", ({ afterMs, endsMs }) => {
  const steps = [{ atMs: 0, byMs: hourMs, mayBeDowntime: true }];
  const period = { writtenMs: afterMs, endsMs: afterMs + 30_000 };
  expect(shiftPeriod(period, steps, hourMs).endsMs).toBe(endsMs);
});

test("a standby takes over from a dead owner one lease after the step", async () => {
  const log = new TimedLog();
  const standby = log.standby();
  const take = () => log.run(() => standby.take({ node: "b", endpoints: [], leaseMs: 10_000 }));
  (await log.run(() => log.owner())).log.abandon();
  expect(await take()).toBeInstanceOf(LogOwned);
  log.storeAheadMs = hourMs;
  expect(await take()).toBeInstanceOf(LogOwned);
  await log.run(() => log.scheduler.sleep(9_000));
  expect(await take()).toBeInstanceOf(LogOwned);
  await log.run(() => log.scheduler.sleep(1_100));
  expect(await take()).not.toBeInstanceOf(LogOwned);
});

test("a waiting consumer gets the message whose write shows the step", async () => {
  const log = new TimedLog();
  const { queues } = log.engine(await log.run(() => log.owner()));
  await log.run(async () => {
    await queues.enqueue({ queue: "q" }, body);
    for (const first of await queues.dequeue(atOnce)) await queues.ack(first);
    const waiting = queues.dequeue({ ...atOnce, waitSeconds: 5 });
    await log.scheduler.sleep(500);
    log.storeAheadMs = 120_000;
    await queues.enqueue({ queue: "q" }, body);
    expect(await waiting).toHaveLength(1);
  });
});

test("a subscriber gets its next message from the ack whose write shows the step", async () => {
  const log = new TimedLog();
  const { queues } = log.engine(await log.run(() => log.owner()));
  await log.run(async () => {
    await queues.enqueue({ queue: "q" }, body);
    const second = await queues.enqueue({ queue: "q" }, body);
    const stream = await queues.subscribe({ queue: "q", owner: "w" });
    const { value: first } = await stream[Symbol.asyncIterator]().next();
    log.storeAheadMs = 120_000;
    const { next } = await queues.ackMany({ queue: "q", messages: [{ ...first, next: true }] });
    expect(next).toMatchObject([{ delivery: { messageId: second.messageId } }]);
  });
});

test.each([
  { dedupeWindowSeconds: 3_600, isDuplicate: true },
  { dedupeWindowSeconds: 3_601, isDuplicate: false },
])("a dedupe window of $dedupeWindowSeconds s outlasts it: $isDuplicate", async (row) => {
  const { log, engine, step } = await program();
  const request = { queue: "q", dedupeKey: "k", dedupeWindowSeconds: row.dedupeWindowSeconds };
  await log.run(async () => {
    const first = await engine.queues.enqueue(request, body);
    await step();
    await engine.sweep({ opsMax: 1_000, signal: undefined });
    const second = await engine.queues.enqueue(request, body);
    expect(second.messageId === first.messageId).toBe(row.isDuplicate);
  });
});

test("a delay follows the new time, and a TTL keeps what it had left", async () => {
  const { log, engine, step } = await program();
  await log.run(async () => {
    await engine.queues.enqueue({ queue: "q", delaySeconds: 3_600 }, body);
    await engine.queues.enqueue({ queue: "q", ttlSeconds: 60 }, body);
    await step();
    expect(await engine.queues.dequeue(atOnce)).toHaveLength(1);
    expect(await engine.queues.dequeue({ ...atOnce, waitSeconds: 5 })).toHaveLength(1);
  });
});

test("a rate follows the new time", async () => {
  const { log, engine, step } = await program();
  const { queues } = engine;
  await log.run(async () => {
    await queues.configure({ queue: "q", rate: "1/h" });
    await queues.enqueue({ queue: "q" }, body);
    await queues.enqueue({ queue: "q" }, body);
    for (const first of await queues.dequeue(atOnce)) await queues.ack(first);
    await step();
    expect(await queues.dequeue(atOnce)).toHaveLength(1);
  });
});
