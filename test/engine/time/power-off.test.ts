/** What goes on running while a store's machine is off, and what stands still. */
import { expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { VirtualMachine } from "../../support/virtual-machine.ts";

const dayMs = 86_400_000;
const payload = Buffer.from("m");
const noWait = { queue: "q", owner: "c", waitSeconds: -1 };

async function isDuplicate({ queues }: Engine, dedupeWindowSeconds: number): Promise<boolean> {
  const request = { queue: "q", dedupeKey: "d", dedupeWindowSeconds };
  return (await queues.enqueue(request, payload)).duplicate === true;
}

/** The second process after the boot, which knows of it only from the saved clock. */
async function nextDay(machine: VirtualMachine): Promise<Engine> {
  await machine.reboot(dayMs);
  await machine.start();
  return await machine.start();
}

test.each([
  [3_600, true],
  [3_601, false],
  [25 * 3_600, true],
])("a dedupe window of %i s still holds after a day off: %s", async (seconds, holds) => {
  const machine = new VirtualMachine();
  await isDuplicate(await machine.start(), seconds);
  expect(await isDuplicate(await nextDay(machine), seconds)).toBe(holds);
});

test("a wall clock that is only set forward ends no window", async () => {
  const machine = new VirtualMachine();
  const engine = await machine.start();
  await isDuplicate(engine, 7_200);
  machine.setWall(dayMs);
  expect(await isDuplicate(engine, 7_200)).toBe(true);
});

test.each([true, false])("a TTL stands still for counts and consumers: %s", async (exclusive) => {
  const machine = new VirtualMachine(new ScriptedStore({ exclusive }));
  await (await machine.start()).queues.enqueue({ queue: "q", ttlSeconds: 600 }, payload);
  const counted = await (await nextDay(machine)).queues.list({ queue: "q" });
  expect(counted.queues).toMatchObject([{ ready: 1 }]);
  expect(await (await machine.start()).queues.dequeue(noWait)).toHaveLength(1);
});

test("a delivery counts as in flight for its remaining time", async () => {
  const machine = new VirtualMachine();
  const { queues } = await machine.start();
  await queues.enqueue({ queue: "q" }, payload);
  await queues.dequeue(noWait);
  const counted = await (await nextDay(machine)).queues.list({ queue: "q" });
  expect(counted.queues).toMatchObject([{ ready: 0, inFlight: 1 }]);
});
