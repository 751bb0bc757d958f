/** Time goes on when a store with a clock of its own has become a shared log. */
import { expect, test } from "vitest";
import { inheritedClock } from "../../../src/engine/store-clock/inherited-clock.ts";
import type { Clock, ClockStep, Instant } from "../../../src/ports/clock.ts";
import { VirtualMachine } from "../../support/virtual-machine.ts";

const hourMs = 3_600_000;
const lease = { key: "k", ttlSeconds: 60, blockSeconds: -1 };
const queue = { queue: "q", owner: "o", waitSeconds: -1 };

/** A new process on the log, whose time is the true one. */
async function onLog(machine: VirtualMachine) {
  const steps: ClockStep[] = [];
  const log: Clock = {
    steps,
    wallMs: () => steps.reduce((ms, { byMs }) => ms + byMs, machine.trueMs) as Instant,
    monotonicMs: () => machine.monotonicMs(),
    schedule: (delayMs, run) => machine.schedule(delayMs, run),
  };
  const clock = await inheritedClock({ store: machine.store, machine, log });
  const step = (byMs: number) => steps.push({ atMs: log.wallMs(), byMs, mayBeDowntime: true });
  return { clock, step, engine: await machine.start(clock) };
}

test.each([hourMs, -hourMs, 1_500, -1_500, 0])(
  "a lease keeps its time if the old clock was %d ms ahead",
  async (aheadMs) => {
    const machine = new VirtualMachine();
    machine.setWall(aheadMs);
    await (await machine.start()).acquire({ ...lease, owner: "a" });
    await machine.advance(20_000);
    await onLog(machine);
    await machine.advance(38_000);
    // Only the first process on the log asks its machine.
    machine.setWall(5 * hourMs);
    const { engine, clock } = await onLog(machine);
    expect(Math.abs(clock.wallMs() - machine.trueMs)).toBeLessThan(2_000);
    await expect(engine.acquire({ ...lease, owner: "b" })).rejects.toMatchObject({
      code: "waiting",
    });
    await machine.advance(4_000);
    expect(await engine.acquire({ ...lease, owner: "b" })).toMatchObject({ fencingToken: 2 });
  },
);

test("a delay keeps its length if the old clock was ahead, and the lead shrinks", async () => {
  const machine = new VirtualMachine();
  machine.setWall(hourMs);
  const before = await machine.start();
  await before.queues.enqueue({ queue: "q", delaySeconds: 60 }, Buffer.from("m"));
  const { engine, clock } = await onLog(machine);
  await machine.advance(58_000);
  await expect(engine.queues.dequeue(queue)).rejects.toMatchObject({ code: "waiting" });
  await machine.advance(4_000);
  await engine.queues.dequeue(queue);
  machine.forgetAll();
  await machine.advance(101 * hourMs);
  expect(clock.wallMs()).toBe(machine.trueMs);
});

test.each([0, hourMs])("a step of the log ends no lease, with a lead of %d ms", async (leadMs) => {
  const machine = new VirtualMachine();
  machine.setWall(leadMs);
  await (await machine.start()).queues.enqueue({ queue: "q" }, Buffer.from("m"));
  const { engine, step } = await onLog(machine);
  await engine.acquire({ ...lease, owner: "a" });
  step(hourMs);
  await machine.advance(58_000);
  await expect(engine.acquire({ ...lease, owner: "b" })).rejects.toMatchObject({ code: "waiting" });
  await machine.advance(5_000);
  expect(await engine.acquire({ ...lease, owner: "b" })).toMatchObject({ fencingToken: 2 });
});
