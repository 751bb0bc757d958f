/** Pause, rate, cancel and purge on the manual clock, mostly with two processes on one store. */
import { expect, test } from "vitest";
import { pagesOf } from "../../../src/api/call.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { pause } from "../../../src/ports/clock.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const txnId = "00000000000000000tg0";

function twoProcesses(exclusive = false) {
  const clock = new ManualClock();
  const store = new ScriptedStore({ exclusive });
  const start = () => testEngine({ store, clock, random: systemRandom() }).engine;
  const one = start();
  const configure = (change: object) => one.queues.configure({ queue, ...change });
  return { clock, store, one, other: exclusive ? one : start(), start, configure };
}

async function put(engine: Engine, count: number, request: object = {}) {
  const sent = Array.from({ length: count }, () =>
    engine.queues.enqueue({ queue, ...request }, Buffer.from("x")),
  );
  return (await Promise.all(sent)).map(({ messageId }) => messageId);
}

async function take(engine: Engine, request: object = {}) {
  const [delivery] = await engine.queues.dequeue({
    queue,
    owner: "w",
    waitSeconds: -1,
    ...request,
  });
  if (delivery === undefined) throw new Error("an empty page");
  return delivery;
}

test("a pause reaches a process with ready messages, and a resume one that waits", async () => {
  const { clock, one, other, start, configure } = twoProcesses();
  await put(one, 3);
  await take(other);
  await configure({ paused: true });
  for (const engine of [other, start()]) await expect(take(engine)).rejects.toThrow("is paused");
  const waiting = take(other, { waitSeconds: 10 });
  await settled();
  await configure({ paused: false });
  await clock.advance(4_000);
  expect((await waiting).attempts).toBe(1);
});

test.each([true, false])("no period has more than the rate; exclusive: %s", async (exclusive) => {
  const { clock, one, other, configure } = twoProcesses(exclusive);
  await put(one, 60);
  await configure({ rate: "5/s" });
  const times: number[] = [];
  const work = async (engine: Engine) => {
    for (;;) {
      const page = await engine.queues.dequeue({ queue, owner: "w", waitSeconds: 5 });
      times.push(...page.map(() => clock.wallMs()));
    }
  };
  for (const engine of [one, other, one, other]) work(engine).catch(() => {});
  await settled();
  await clock.advance(10_000);
  expect(times).toHaveLength(50);
  for (const [at, time] of times.slice(5).entries()) {
    expect(time - (times[at] ?? 0)).toBeGreaterThanOrEqual(1_000);
  }
});

test.each([
  ["100", "the period is missing"],
  ["0/s", "0 is no number"],
  ["10/min", "min is no period"],
])("the rate %s is refused with the wrong part and an example", async (rate, text) => {
  const { one, store } = twoProcesses();
  await expect(one.queues.configure({ queue, rate })).rejects.toThrow(new RegExp(`${text}.*100/m`));
  expect(store.applies).toBe(0);
});

test("a damaged record pauses its queue until it is resumed", async () => {
  const { one, store, start, configure } = twoProcesses();
  await put(one, 1);
  await configure({ rate: "1/s" });
  const name = "qs/default/jobs/";
  const stored = store.objects.get(name);
  if (stored) store.objects.set(name, { ...stored, bytes: stored.bytes.slice(0, -1) });
  await expect(take(start())).rejects.toThrow("is paused");
  await configure({ paused: false });
  expect(store.objects.has(name)).toBe(false);
  await take(start());
});

test("a pause, a rate and a cancel survive backup and restore", async () => {
  const { one, configure } = twoProcesses(true);
  const [, messageId] = await put(one, 3, { group: "g" });
  await one.queues.cancel({ queue, messageId });
  await configure({ paused: true, rate: "7/m" });
  const { engine } = await restored(await backupOf(one), 3_600_000);
  expect((await engine.queues.list({})).queues).toMatchObject([{ paused: true, rate: "7/m" }]);
  expect((await engine.observation.messages({ queue })).messages).toHaveLength(2);
});

test.each([{}, { txnId }])(
  "a group waits for the lease of a cancelled message: %o",
  async (txn) => {
    const { clock, one, other } = twoProcesses();
    const [messageId, next] = await put(one, 2, { group: "g" });
    await other.queues.stats({ queue });
    await take(one, { visibilityTimeoutSeconds: 20, ...txn });
    await one.queues.cancel({ queue, messageId });
    await clock.advance(19_000);
    for (const engine of [one, other]) await expect(take(engine)).rejects.toThrow("nothing");
    const waiting = take(other, { waitSeconds: 10 });
    await settled();
    await clock.advance(5_000);
    expect((await waiting).messageId).toBe(next);
  },
);

test.each([true, false])(
  "a message cancelled within its group is not counted, and the group goes on; exclusive: %s",
  async (exclusive) => {
    const { one, other } = twoProcesses(exclusive);
    const ids = await put(one, 5, { group: "g" });
    const first = await take(one);
    for (const messageId of ids.slice(1, 4)) await other.queues.cancel({ queue, messageId });
    expect((await one.queues.list({})).queues).toMatchObject([{ inFlight: 1, delayed: 1 }]);
    await one.queues.ack(identityOf(first));
    expect((await take(one, { waitSeconds: 5 })).messageId).toBe(ids[4]);
  },
);

test("a cancel that loses against a commit fails, and the commit is whole", async () => {
  const { store, one, other } = twoProcesses();
  const [messageId] = await put(one, 1);
  const held = await take(one, { txnId });
  await put(one, 1, { queue: "out", txnId });
  store.scripts.push({ kind: "after", rival: () => one.queues.ack(identityOf(held)) });
  await expect(other.queues.cancel({ queue, messageId })).rejects.toMatchObject({
    code: "txn_conflict",
  });
  expect((await take(other, { queue: "out" })).attempts).toBe(1);
});

test("cancel and purge leave the message of a prepared transaction", async () => {
  const { clock, one } = twoProcesses();
  const [messageId] = await put(one, 1);
  await take(one, { txnId });
  await one.transactions.decide({ txnId, state: "pending", decider: "postgres:1/db" });
  await clock.advance(3_600_000);
  await expect(one.queues.cancel({ queue, messageId })).rejects.toMatchObject({
    code: "txn_prepared",
  });
  expect(await one.queues.purgeMessages({ queue })).toMatchObject({ purged: 0, inFlight: 1 });
});

test("loading a long queue lets other work run", async () => {
  const { clock, store, one } = twoProcesses(true);
  const [id = ""] = await put(one, 1);
  const stored = store.objects.get(`m/default/jobs/${id}`);
  for (let at = 1; stored && at < 9_000; at += 1) {
    store.objects.set(`m/default/jobs/${id.slice(0, -12)}${String(at).padStart(12, "0")}`, stored);
  }
  const scan = store.scan.bind(store);
  store.scan = (prefix, options) => {
    clock.work(1);
    return scan(prefix, options);
  };
  const order: string[] = [];
  clock.schedule(0, () => order.push("other"));
  const listed = one.queues.list({}).finally(() => order.push("loaded"));
  await settled();
  await clock.advance(100);
  expect((await listed).queues).toMatchObject([{ ready: 9_000 }]);
  expect(order).toEqual(["other", "loaded"]);
});

test("a purge deletes a whole group in few writes, and keeps what is sent meanwhile", async () => {
  const { store, one } = twoProcesses(true);
  await put(one, 1_100, { group: "g" });
  const before = store.applies;
  const { cursor, purged } = await one.queues.purgeMessages({ queue });
  expect([purged, store.applies - before]).toEqual([1_000, 8]);
  const [late] = await put(one, 1);
  expect(await one.queues.purgeMessages({ queue, cursor })).toMatchObject({ purged: 100 });
  const left = [...store.objects.keys()].filter((name) => name.startsWith("m/"));
  expect(left).toEqual([`m/default/jobs/${late}`]);
});

test.each([true, false])(
  "pause, cancel and purge race with 16 workers, and lose or repeat nothing; exclusive: %s",
  async (exclusive) => {
    const { clock, store, one, other, configure } = twoProcesses(exclusive);
    const early = [...(await put(one, 500)), ...(await put(one, 100, { group: "g" }))];
    const delivered = [] as string[];
    const acked = new Set<string>();
    const work = async (engine: Engine, pauseMs: number) => {
      for (;;) {
        const delivery = await take(engine, { waitSeconds: 20 });
        delivered.push(delivery.messageId);
        await pause(clock, pauseMs);
        const ack = await engine.queues.ack(identityOf(delivery)).catch(() => undefined);
        if (ack !== undefined) acked.add(delivery.messageId);
      }
    };
    const workers = Array.from({ length: 16 }, (_, at) => work(at % 2 ? one : other, at + 1));
    const ended = Promise.allSettled(workers);
    const cancelled = new Set<string>();
    const cancel = async (messageId: string) => {
      const result = await other.queues.cancel({ queue, messageId }).catch(() => undefined);
      if (result !== undefined) cancelled.add(messageId);
    };
    let purged = 0;
    const purge = async () => {
      const read = (cursor?: string) => one.queues.purgeMessages({ queue, cursor });
      for await (const page of pagesOf(read)) purged += page.purged;
    };
    await settled();
    await Promise.all([clock.advance(20), ...early.filter((_, at) => at % 7 === 0).map(cancel)]);
    await Promise.all([clock.advance(20), purge()]);
    const late = await put(one, 100);
    await configure({ paused: true });
    late.push(...(await put(one, 100)));
    const whilePaused = delivered.length;
    await clock.advance(5_000);
    expect(delivered).toHaveLength(whilePaused);
    await configure({ paused: false });
    await clock.advance(60_000);
    await ended;
    expect(new Set(delivered).size).toBe(delivered.length);
    expect(delivered.filter((id) => acked.has(id) === cancelled.has(id))).toEqual([]);
    expect(late.filter((id) => !acked.has(id))).toEqual([]);
    expect(Math.min(cancelled.size, purged, acked.size - late.length)).toBeGreaterThan(10);
    expect(acked.size + cancelled.size + purged).toBe(early.length + late.length);
    await one.queues.stats({ queue });
    await settled();
    expect([...store.objects.keys()].filter((name) => name.startsWith("m/"))).toEqual([]);
  },
);
