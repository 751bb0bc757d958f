/** Without a server, a message of higher priority passes a backlog of many pages. */
import { setImmediate } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import { clientOver } from "../../../src/client/client.ts";
import { priorityMarkName } from "../../../src/engine/queues/groups-and-dedupe.ts";
import type { QueueId } from "../../../src/engine/queues/message.ts";
import type { Lockd } from "../../../src/index.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { type Store, StoreFailure } from "../../../src/ports/store.ts";
import { storeWith } from "../../../src/storage/decorators/store-with.ts";
import { MemoryBackend, MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { StepClock } from "../../conformance/modes/modes.ts";
import type { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const name = priorityMarkName({ namespace: "default", queue } as QueueId);
const urgent = { priority: 1 };
const when = { kind: "any" } as const;
const budget = { opsMax: 1_000, signal: undefined };
const schedule = { cron: "* * * * *", queue, payload: "urgent", ...urgent };

async function backlog() {
  const backend = new MemoryBackend();
  const store = new MemoryStore({ backend });
  const clock = new StepClock();
  /** Another process. It learns of no write until `reportChange` is called. */
  const start = (overrides: Partial<Store> = {}) => {
    clock.nowMs += 1;
    let onChange = (): void => {};
    const watch: Store["watch"] = (listener) => {
      onChange = listener;
      return { close() {} };
    };
    const { engine } = testEngine({
      store: storeWith(new MemoryStore({ backend }), { watch, ...overrides }) as ScriptedStore,
      clock,
      random: systemRandom(() => clock.nowMs),
      queues: { pageSize: 4 },
    });
    const lockd = clientOver(() => engine, { clock });
    onTestFinished(() => lockd.close());
    const take = () => lockd.dequeue(queue, { owner: "w", waitMs: 0 });
    const next = async () => (await take())?.payload.text();
    return { engine, lockd, take, next, reportChange: () => onChange() };
  };
  const messages = Array.from({ length: 80 }, (_, at) => ({ payload: `${at}`, unique: `${at}` }));
  await start().lockd.enqueueMany(queue, messages);
  const removeMark = () => store.apply([{ kind: "delete", name, when }]);
  return { store, clock, start, removeMark };
}

test.each<[string, (lockd: Lockd) => Promise<unknown>]>([
  ["an enqueue", (lockd) => lockd.enqueue(queue, "urgent", urgent)],
  ["a batch", (lockd) => lockd.enqueueMany(queue, Array(250).fill({ payload: "urgent" }), urgent)],
  [
    "a replace",
    (lockd) => lockd.enqueue(queue, "urgent", { ...urgent, unique: "70", replace: true }),
  ],
  ["a transaction", (lockd) => lockd.transaction((tx) => tx.enqueue(queue, "urgent", urgent))],
  ["a schedule", (lockd) => lockd.schedules.add("tick", schedule)],
])("the first priority comes from %s", async (_title, send) => {
  const { start, clock } = await backlog();
  await send(start().lockd);
  clock.nowMs += 60_000;
  expect(await start().next()).toBe("urgent");
});

test("a scan that another process's write has started does not cut a page short", async () => {
  const { start, store } = await backlog();
  let isBusy = true;
  const { engine, lockd, reportChange } = start({
    async scan(prefix, options) {
      await setImmediate();
      if (isBusy) reportChange();
      return store.scan(prefix, options);
    },
  });
  for (const priority of [0, 2, 1]) await lockd.enqueue("few", "x", { priority });
  const request = { queue: "few", owner: "w", waitSeconds: -1, pageSize: 3 };
  const page = await engine.queues.dequeue(request);
  isBusy = false;
  expect(page).toHaveLength(3);
});

describe("what an earlier release has stored without a mark", () => {
  test.each(["add", "run", "sweep"])("a schedule is marked by %s", async (how) => {
    const { start, clock, removeMark } = await backlog();
    await start().lockd.schedules.add("tick", schedule);
    await removeMark();
    const { lockd, engine } = start();
    if (how === "add") await lockd.schedules.add("tick", schedule);
    else await (how === "run" ? lockd.schedules.run("tick") : engine.sweep(budget));
    clock.nowMs += 60_000;
    expect(await start().next()).toBe("urgent");
  });

  test.each([undefined, "g"])(
    "a dead letter of group %s is marked by its redrive",
    async (group) => {
      const { start, removeMark } = await backlog();
      await start().lockd.enqueue(queue, "urgent", { ...urgent, group, maxAttempts: 1 });
      await (await start().take())?.nack();
      await removeMark();
      expect(await start().lockd.queues.redrive(queue, { all: true })).toBe(1);
      expect(await start().next()).toBe("urgent");
    },
  );
});

test("the mark outlasts a purge and a sweep, so a producer need not write it again", async () => {
  const { start, store, clock } = await backlog();
  const { lockd, engine } = start();
  await lockd.enqueue(queue, "urgent", urgent);
  const mark = (await store.get(name)) ?? expect.fail("no mark");
  await lockd.queues.purgeMessages(queue);
  clock.nowMs += 400 * 86_400_000;
  await engine.sweep(budget);
  await lockd.enqueue(queue, "urgent", urgent);
  expect(await store.get(name)).toEqual(mark);
});

test("a damaged mark counts as present, and fails no enqueue", async () => {
  const { start, store } = await backlog();
  for (const payload of ["first", "second"]) {
    await start().lockd.enqueue(queue, payload, urgent);
    await store.apply([{ kind: "put", name, when, bytes: Buffer.from("rubbish") }]);
  }
  expect(await start().next()).toBe("first");
  const get: Store["get"] = (one) =>
    one === name ? Promise.reject(new StoreFailure("corrupt", "undecryptable")) : store.get(one);
  expect(await start({ get }).next()).toBe("second");
});

test.each(["250 ms", "a reported change"])("a dequeue loop notices after %s", async (how) => {
  const { start, clock } = await backlog();
  const loop = start();
  for (const expected of ["0", "1"]) {
    expect(await loop.next()).toBe(expected);
    await start().lockd.enqueue(queue, "urgent", urgent);
    if (how === "250 ms") clock.nowMs += 250;
    else loop.reportChange();
    expect(await loop.next()).toBe("urgent");
  }
});

test("an ack does not wait for a long scan, and its subscription gets the urgent job", async () => {
  const { start, store, clock } = await backlog();
  let gate: PromiseWithResolvers<void> | undefined;
  const { queues } = start({
    capabilities: { ...store.capabilities, watch: false },
    scan: async (...given) => (await gate?.promise) ?? store.scan(...given),
  }).engine;
  const stream = await queues.subscribe({ queue, owner: "w", pageSize: 1 });
  const deliveries = stream[Symbol.asyncIterator]();
  const first = (await deliveries.next()).value as Delivery;
  const { messageId } = await start().lockd.enqueue(queue, "urgent", urgent);
  clock.nowMs += 250;
  gate = Promise.withResolvers();
  expect((await queues.ackMany({ queue, messages: [{ ...first, next: true }] })).next).toEqual([]);
  const second = deliveries.next();
  gate.resolve();
  expect((await second).value).toMatchObject({ messageId });
  await stream.close();
});

test("without priorities, a page of dequeues costs one scan and one read of the mark", async () => {
  const { start, store } = await backlog();
  const reads = { scans: 0, marks: 0 };
  const { next } = start({
    scan(prefix, options) {
      if (prefix.startsWith("m/")) reads.scans += 1;
      return store.scan(prefix, options);
    },
    get(one) {
      if (one === name) reads.marks += 1;
      return store.get(one);
    },
  });
  for (const expected of "0123") expect(await next()).toBe(expected);
  expect(reads).toEqual({ scans: 1, marks: 1 });
});

test("a process that takes its own messages does not starve those of others", async () => {
  const { start, clock } = await backlog();
  const { lockd, next } = start();
  await lockd.queues.purgeMessages(queue);
  expect(await next()).toBeUndefined();
  await start().lockd.enqueue(queue, "other");
  clock.nowMs += 250;
  await lockd.enqueue(queue, "own");
  expect(await next()).toBe("other");
});
