/** Without a server, a long queue is read once, and after that only what has been written. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { BatchMessage } from "../../../src/api/message-batch.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import type { Store } from "../../../src/ports/store.ts";
import { storeWith } from "../../../src/storage/decorators/store-with.ts";
import { MemoryBackend, MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { openStore } from "../../../src/storage/open.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryBlobs } from "../../support/memory-blobs.ts";
import type { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const payload = Buffer.from("x");
const tomorrow = { delayMs: 86_400_000 };
const backlog = 60;

/** Each makes a store, and returns how a process opens it. */
const stores = {
  async memory() {
    const backend = new MemoryBackend();
    return async () => new MemoryStore({ backend });
  },
  async disk() {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-long-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    return () => openStore(`disk://${directory}`, { accessMode: "multi-process" });
  },
  async log() {
    const log = { ports: { blobs: new MemoryBlobs(Date.now) } };
    return () => openStore("aws://unused", { accessMode: "multi-process", log });
  },
};

/** A process whose pages have four records, and which counts the records that it reads. */
function processOn(inner: Store, clock: ManualClock) {
  const cost = { records: 0, commits: 0 };
  const store = storeWith(inner, {
    watch: () => ({ close() {} }),
    async scan(...given) {
      const page = await inner.scan(...given);
      cost.records += page.objects.length;
      return page;
    },
    getMany(names) {
      cost.records += names.length;
      return inner.getMany(names);
    },
    apply(batch) {
      cost.commits += 1;
      return inner.apply(batch);
    },
  });
  const options = { store: store as ScriptedStore, clock, random: systemRandom() };
  const { engine } = testEngine({ ...options, queues: { pageSize: 4 } });
  onTestFinished(() => engine.close());
  const { queues } = engine;
  const put = async (count: number, options: (at: number) => Partial<BatchMessage>) => {
    const messages = Array.from({ length: count }, (_, at) => ({ payload, ...options(at) }));
    return (await queues.enqueueMany({ queue, messages })).messages.map((one) => one.messageId);
  };
  const take = (): Promise<Delivery | undefined> =>
    queues.dequeue({ queue, owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 60 }).then(
      ([delivery]) => delivery,
      (error) => void expect(error).toMatchObject({ code: "waiting" }),
    );
  const held = async (): Promise<Delivery> => (await take()) ?? expect.fail("nothing is ready");
  return { store, cost, queues, put, take, held };
}

/** `here` has read a queue of delayed messages, which `there` has written. */
async function fixture(kind: keyof typeof stores = "memory") {
  const open = await stores[kind]();
  const clock = new ManualClock();
  const here = processOn(await open(), clock);
  const there = processOn(await open(), clock);
  const delayed = await there.put(backlog, () => tomorrow);
  expect(await here.take()).toBeUndefined();
  here.cost.records = 0;
  return { open, clock, here, there, delayed };
}

describe.each(["memory", "disk", "log"] as const)("%s", (kind) => {
  test("a dequeue reads only the messages that were written since the last one", async () => {
    const { here, there } = await fixture(kind);
    await there.queues.enqueue({ queue: "other" }, payload);
    await here.queues.enqueue({ queue: "other" }, payload);
    expect(await here.take()).toBeUndefined();
    expect(here.cost.records).toBe(0);
    await there.put(1, () => tomorrow);
    const [ready] = await there.put(1, () => ({}));
    expect((await here.held()).messageId).toBe(ready);
    expect(here.cost.records).toBe(2);
  });

  test("a nack, an ack and a cancel in another process are noticed", async () => {
    const { here, there } = await fixture(kind);
    const [first, , third] = await there.put(3, () => ({ group: "g" }));
    const nacked = await there.held();
    expect(await here.take()).toBeUndefined();
    await there.queues.nack(identityOf(nacked));
    const again = await here.held();
    expect(again.messageId).toBe(first);
    await here.queues.ack(identityOf(again));
    const second = await there.held();
    expect(await here.take()).toBeUndefined();
    await there.queues.ack(identityOf(second));
    expect((await here.held()).messageId).toBe(third);
    const [messageId = "", behind] = await there.put(2, (at) => ({
      group: "h",
      ...(at === 0 && tomorrow),
    }));
    expect(await here.take()).toBeUndefined();
    await there.queues.cancel({ queue, messageId });
    expect((await here.held()).messageId).toBe(behind);
    expect(here.cost.records).toBeLessThan(backlog);
  });

  test("a job in a group takes one commit, and no read of the backlog", async () => {
    const { here, there } = await fixture(kind);
    const ids = await there.put(backlog, (at) => ({ group: `g${Math.floor(at / 3) % 2}` }));
    const stream = await here.queues.subscribe({ queue, owner: "w", pageSize: 1 });
    let delivery = (await stream[Symbol.asyncIterator]().next()).value as Delivery | undefined;
    Object.assign(here.cost, { records: 0, commits: 0 });
    for (const id of ids.slice(0, 10)) {
      if (delivery === undefined) expect.fail("the ack has brought no message");
      expect(delivery.messageId).toBe(id);
      const messages = [{ ...delivery, next: true }];
      delivery = (await here.queues.ackMany({ queue, messages })).next[0]?.delivery;
      await here.queues.stats({ queue });
    }
    expect(here.cost.commits).toBe(10);
    expect(here.cost.records).toBeLessThan(backlog);
    await stream.close();
  });
});

test("an ack leases the next message of its own group, unless it fails", async () => {
  const { here, there } = await fixture();
  const [, second] = await there.put(2, () => ({ group: "g" }));
  const stream = await here.queues.subscribe({ queue, owner: "w", pageSize: 1 });
  const first = (await stream[Symbol.asyncIterator]().next()).value as Delivery;
  const ack = { queue, messages: [{ ...first, next: true }] };
  const { apply } = here.store;
  here.store.apply = () => Promise.reject(new Error("refused"));
  await expect(here.queues.ackMany(ack)).rejects.toThrow();
  here.store.apply = apply;
  const [counts] = (await here.queues.list({ queue })).queues;
  expect(counts).toMatchObject({ ready: 0, inFlight: 1, delayed: backlog + 1 });
  here.cost.commits = 0;
  expect((await here.queues.ackMany(ack)).next[0]?.delivery.messageId).toBe(second);
  expect(here.cost.commits).toBe(1);
  await stream.close();
});

test("a message whose id sorts before all others is found", async () => {
  const { clock, here, there, open } = await fixture();
  await clock.advance(1_000);
  await there.put(1, () => tomorrow);
  expect(await here.take()).toBeUndefined();
  const [early] = await processOn(await open(), new ManualClock()).put(1, () => ({}));
  expect((await here.held()).messageId).toBe(early);
});

test("polls and counts read no message, and a waiting consumer gets a new one", async () => {
  const { clock, here, there, delayed } = await fixture();
  const waiting = here.queues.dequeue({ queue, owner: "w", waitSeconds: 60 });
  await clock.advance(30_000);
  await there.queues.cancel({ queue, messageId: delayed[0] ?? "" });
  expect((await here.queues.list({ queue })).queues[0]?.delayed).toBe(backlog - 1);
  expect(here.cost.records).toBe(1);
  const [ready] = await there.put(1, () => ({}));
  await clock.advance(3_500);
  expect((await waiting)[0]?.messageId).toBe(ready);
});

test("the queue is scanned when the store cannot tell what was written", async () => {
  const { here, there } = await fixture();
  const [ready] = await there.put(1, () => ({}));
  const since = here.store.writtenSince;
  here.store.writtenSince = async (prefix) => (await since?.(prefix, undefined)) ?? expect.fail();
  expect((await here.held()).messageId).toBe(ready);
});

test("a write that the store has left out is found after five minutes", async () => {
  const { clock, here, there } = await fixture();
  const [ready] = await there.put(1, () => ({}));
  here.store.writtenSince = async () => ({ names: [], cursor: 0 });
  expect(await here.take()).toBeUndefined();
  await clock.advance(5 * 60_000);
  expect((await here.held()).messageId).toBe(ready);
});

test("a failed read loses no written message", async () => {
  const { here, there } = await fixture();
  const [ready] = await there.put(1, () => ({}));
  const { getMany } = here.store;
  here.store.getMany = () => Promise.reject(new Error("refused"));
  await expect(here.queues.stats({ queue })).rejects.toThrow();
  here.store.getMany = getMany;
  expect((await here.held()).messageId).toBe(ready);
});

test("a nack that is reported while this process tries that message is not lost", async () => {
  const { here, there } = await fixture();
  const [ready] = await there.put(1, () => ({}));
  await here.queues.stats({ queue });
  const other = await there.held();
  const { get } = here.store;
  here.store.get = async (name) => {
    const leased = await get(name);
    if (!name.endsWith(`/${ready}`)) return leased;
    here.store.get = get;
    await there.queues.nack(identityOf(other));
    await here.queues.stats({ queue });
    return leased;
  };
  expect((await here.held()).messageId).toBe(ready);
});

test("ready messages behind delayed ones are delivered without reading those again", async () => {
  const { here, there, open, clock } = await fixture();
  const ids = await there.put(backlog, () => ({}));
  const fresh = processOn(await open(), clock);
  for (const id of ids) expect((await fresh.held()).messageId).toBe(id);
  expect(fresh.cost.records).toBeLessThan(4 * backlog);
  expect(await here.take()).toBeUndefined();
});
