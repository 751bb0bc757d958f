/** Clocks that are wrong or set, machines that sleep or restart: leases and messages keep time. */
import { describe, expect, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { storeTimeName } from "../../../src/engine/store-clock/readings.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { VirtualMachine } from "../../support/virtual-machine.ts";

const second = 1_000;
const minute = 60 * second;
const hour = 60 * minute;
const day = 24 * hour;

function acquire(engine: Engine, owner: string, ttlSeconds = 60) {
  return engine.acquire({ key: "k", owner, ttlSeconds, blockSeconds: -1 });
}

async function isHeld(engine: Engine): Promise<boolean> {
  const taken = await acquire(engine, "other").catch((error: unknown) => error);
  return (taken as { code?: string }).code === "waiting";
}

const queue = { queue: "jobs" };

async function enqueue(engine: Engine, delaySeconds: number): Promise<string> {
  const { messageId } = await engine.queues.enqueue({ ...queue, delaySeconds }, Buffer.from("m"));
  return messageId;
}

async function dequeue(engine: Engine): Promise<string | undefined> {
  const [delivery] = await engine.queues.dequeue({ ...queue, owner: "c", waitSeconds: -1 });
  return delivery?.messageId;
}

/** What is delivered within two seconds. */
async function soon(machine: VirtualMachine, engine: Engine, withState = false) {
  const request = { ...queue, owner: "c", waitSeconds: 1, withState };
  const taken = engine.queues.dequeue(request).catch((): readonly Delivery[] => []);
  await machine.advance(2 * second);
  return taken;
}

async function comes(engine: Engine): Promise<boolean> {
  return (await dequeue(engine).catch(() => undefined)) !== undefined;
}

const steps: [string, number][] = [
  ["3 s forward", 3 * second],
  ["10 minutes forward", 10 * minute],
  ["a day forward", day],
  ["3 s back", -3 * second],
  ["10 minutes back", -10 * minute],
  ["a day back", -day],
];

test("a lease from before a step back lasts at most one more TTL, and only once", async () => {
  const machine = new VirtualMachine(new ScriptedStore({ exclusive: true }));
  await acquire(await machine.start(), "holder", 600);
  machine.setWall(-5 * minute);
  const engine = await machine.start();
  for (let minutes = 1; minutes < 10; minutes += 1) {
    await machine.advance(minute);
    expect(await isHeld(engine)).toBe(true);
  }
  // The clock caught up after five minutes, and the lease has looked new since.
  await machine.advance(6 * minute + 2 * second);
  await acquire(engine, "next");
});

describe.each([
  ["exclusive store", true],
  ["shared store", false],
])("on an %s", (_name, exclusive) => {
  const machineOf = () => new VirtualMachine(new ScriptedStore({ exclusive }));

  describe.each(steps)("a wall clock set %s", (_step, aheadMs) => {
    test.each([
      ["in a running server", false],
      ["before a server starts again", true],
    ])("neither ends a lease nor prolongs it, %s", async (_when, restarts) => {
      const machine = machineOf();
      let engine = await machine.start();
      await acquire(engine, "holder");
      machine.setWall(aheadMs);
      if (restarts) engine = await machine.start();
      await machine.advance(55 * second);
      expect(await isHeld(engine)).toBe(true);
      if (restarts) engine = await machine.start();
      expect(await isHeld(engine)).toBe(true);
      await machine.advance(7 * second);
      await acquire(engine, "next");
    });

    test("lets a renewed lease last as long as it was renewed for", async () => {
      const machine = machineOf();
      const engine = await machine.start();
      const lease = await acquire(engine, "holder");
      machine.setWall(aheadMs);
      await machine.advance(30 * second);
      await engine.keepAlive({ ...lease, ttlSeconds: 60 });
      const next = await machine.start();
      await machine.advance(55 * second);
      expect(await isHeld(next)).toBe(true);
      await machine.advance(7 * second);
      expect(await isHeld(next)).toBe(false);
    });

    test("makes no message late", async () => {
      const machine = machineOf();
      const engine = await machine.start();
      await enqueue(engine, 60);
      machine.setWall(aheadMs);
      await machine.advance(62 * second);
      expect(await comes(engine)).toBe(true);
      await enqueue(engine, 60);
      const next = await machine.start();
      await machine.advance(62 * second);
      expect(await comes(next)).toBe(true);
    });

    test.each([
      ["in a running server", false],
      ["before a server starts again", true],
    ])("does not shorten a message's TTL, %s", async (_when, restarts) => {
      const machine = machineOf();
      let engine = await machine.start();
      await engine.queues.enqueue({ ...queue, ttlSeconds: 60 }, Buffer.from("m"));
      machine.setWall(aheadMs);
      if (restarts) engine = await machine.start();
      await machine.advance(30 * second);
      expect(await soon(machine, engine)).toHaveLength(1);
    });

    // Processes on a shared store cannot all step back together.
    test.runIf(exclusive || aheadMs > 0)("shows in the times of what is written next", async () => {
      const machine = machineOf();
      await acquire(await machine.start(), "holder", 5);
      machine.setWall(aheadMs);
      await machine.advance(6 * second);
      const { expiresAtUnix } = await acquire(await machine.start(), "next");
      const byWallMs = machine.wallMs() + minute;
      expect(Math.abs(expiresAtUnix * 1000 - byWallMs)).toBeLessThanOrEqual(4 * second);
    });
  });

  test.each([
    ["is right", 0],
    ["is a day behind", -day],
    ["is a day ahead", day],
    ["starts in 1970", -1_700_000_000_000],
  ])("after a reboot a holder elsewhere keeps its lease when the clock %s", async (_is, ahead) => {
    const machine = machineOf();
    await acquire(await machine.start(), "elsewhere");
    await machine.reboot(20 * second, ahead);
    await machine.advance(10 * second);
    const engine = await machine.start();
    expect(await isHeld(engine)).toBe(true);
    machine.setWall(0);
    await machine.advance(25 * second);
    expect(await isHeld(engine)).toBe(true);
    await machine.advance(minute);
    expect(await isHeld(engine)).toBe(false);
  });

  test("a message that was due while the machine was off comes at once", async () => {
    const machine = machineOf();
    await enqueue(await machine.start(), 3600);
    await machine.reboot(3 * day);
    await machine.advance(10 * second);
    expect(await comes(await machine.start())).toBe(true);
  });

  test("a message is delivered when a wrong clock is corrected", async () => {
    const machine = machineOf();
    await enqueue(await machine.start(), 6 * 3600);
    await machine.reboot(8 * hour, -day);
    const engine = await machine.start();
    const daemon = await acquire(engine, "daemon");
    await machine.advance(minute / 2);
    expect(await comes(engine)).toBe(false);
    machine.setWall(0);
    expect(await comes(engine)).toBe(true);
    await engine.keepAlive({ ...daemon, ttlSeconds: 60 });
  });

  test("the state of a message stays with its holder when the clock was set", async () => {
    const machine = machineOf();
    const engine = await machine.start();
    await enqueue(engine, 0);
    const [first] = await soon(machine, engine, true);
    machine.setWall(hour);
    // The message is given back, its state is not.
    const message = { ...(first as Delivery), stateLeaseId: undefined };
    await engine.queues.nack({ ...message, intent: "defer" });
    expect(await soon(machine, engine, true)).toEqual([]);
    await machine.advance(minute);
    expect(await soon(machine, engine, true)).toHaveLength(1);
  });

  test("one clock step does not extend a TTL twice", async () => {
    const machine = machineOf();
    const engine = await machine.start();
    await engine.queues.enqueue({ ...queue, ttlSeconds: 120 }, Buffer.from("m"));
    machine.setWall(hour);
    for (let time = 0; time < 3; time += 1) {
      const [delivery] = await soon(machine, engine);
      await engine.queues.nack({ ...(delivery as Delivery), intent: "defer" });
    }
    await machine.advance(3 * minute);
    expect(await comes(engine)).toBe(false);
  });

  test("messages stay in order when the clock was a day ahead before a reboot", async () => {
    const machine = machineOf();
    machine.setWall(day);
    const first = await enqueue(await machine.start(), 0);
    await machine.reboot(minute);
    const engine = await machine.start();
    const second = await enqueue(engine, 0);
    expect([await dequeue(engine), await dequeue(engine)]).toEqual([first, second]);
  });

  test("messages written by an unsaved clock that was ahead are not delayed", async () => {
    const machine = machineOf();
    machine.setWall(day);
    const first = await machine.start();
    await enqueue(first, 0);
    await enqueue(first, 60);
    await machine.store.apply([{ kind: "delete", name: storeTimeName, when: { kind: "any" } }]);
    machine.setWall(0);
    const engine = await machine.start();
    expect(await comes(engine)).toBe(true);
    expect(await comes(engine)).toBe(false);
    await machine.advance(61 * second);
    expect(await comes(engine)).toBe(true);
  });

  test("a lease written by an unsaved clock expires after its TTL", async () => {
    const machine = machineOf();
    machine.setWall(day);
    await acquire(await machine.start(), "gone", 30);
    await machine.store.apply([{ kind: "delete", name: storeTimeName, when: { kind: "any" } }]);
    machine.setWall(0);
    const engine = await machine.start();
    expect((await engine.status({ key: "k" })).remainingMs).toBeLessThanOrEqual(30 * second);
    expect(await isHeld(engine)).toBe(true);
    await machine.advance(31 * second);
    expect(await isHeld(engine)).toBe(false);
  });
});
