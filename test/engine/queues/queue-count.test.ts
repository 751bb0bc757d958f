/** On a shared store, `queue ls` and `stats` give exact counts or mark them as lower bounds. */
import { expect, test } from "vitest";
import { queueCountScanMax } from "../../../src/engine/queues/inspect.ts";
import type { NamePage, PageOptions } from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";

/** A queue whose scans stop after two ready messages. */
function fixture(store = new ScriptedStore({ exclusive: false })) {
  const { engine, clock } = testEngine({ store, queues: { pageSize: 2 } });
  const put = (more: object = {}) =>
    engine.queues.enqueue({ queue, ...more }, Buffer.from("x")).then(({ messageId }) => messageId);
  return { store, clock, put, queues: engine.queues };
}

async function summary({ queues }: ReturnType<typeof fixture>) {
  const { queues: rows } = await queues.list({ queue });
  return rows[0];
}

test("all messages are counted, not only those that a scan has loaded", async () => {
  const given = fixture();
  for (let at = 0; at < 300; at += 1) await given.put();
  const held = await given.queues.dequeue({ queue, owner: "w", waitSeconds: -1, pageSize: 2 });
  for (let at = 0; at < 4; at += 1) await given.put({ delaySeconds: 60 });
  // Of a group one is ready, the others wait behind it.
  for (let at = 0; at < 3; at += 1) await given.put({ group: "g" });
  const [first] = held;
  if (first === undefined) throw new Error("nothing there");
  await given.queues.nack({ ...identityOf(first), delaySeconds: 30 });
  // A staged message is not counted.
  await given.put({ txnId: "0000000000000000000g" });
  expect(await summary(given)).toMatchObject({
    namespace: "default",
    queue,
    ready: 299,
    delayed: 7,
    inFlight: 1,
    dead: 0,
    oldestAgeSeconds: 0,
    workers: 1,
  });
  expect(await given.queues.stats({ queue })).toMatchObject({ pendingCandidates: 299 });
});

test("counts reflect other processes' writes, whatever was in memory", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const here = fixture(store);
  const there = fixture(store);
  for (let at = 0; at < 20; at += 1) await here.put();
  expect(await summary(here)).toMatchObject({ ready: 20 });
  const taken = await there.queues.dequeue({ queue, owner: "w", waitSeconds: -1, pageSize: 2 });
  for (const delivery of taken) await there.queues.ack(identityOf(delivery));
  for (let at = 0; at < 5; at += 1) await there.put();
  expect(await summary(here)).toMatchObject({ ready: 23, inFlight: 0 });
});

test("a damaged message is not counted and hides no other", async () => {
  const given = fixture();
  const [bad = ""] = await Promise.all([given.put(), given.put(), given.put(), given.put()]);
  const name = `m/default/${queue}/${bad}`;
  const stored = given.store.objects.get(name);
  if (stored === undefined) throw new Error("not stored");
  given.store.objects.set(name, { ...stored, bytes: stored.bytes.slice(0, -1) });
  expect(await summary(fixture(given.store))).toMatchObject({ ready: 3 });
});

/** A store with an endless list of dead letters. */
class EndlessLetters extends ScriptedStore {
  names = 0;

  override async list(prefix: string, options: PageOptions): Promise<NamePage> {
    if (!prefix.startsWith(`x/default/${queue}/`)) return super.list(prefix, options);
    const from = this.names;
    this.names += options.limit;
    const names = Array.from({ length: options.limit }, (_, at) => `${prefix}${from + at}`);
    return { names, more: true };
  }
}

test("beyond the scan limit the count of dead letters is a lower bound", async () => {
  const store = new EndlessLetters({ exclusive: false });
  const given = fixture(store);
  await given.put();
  const dead = queueCountScanMax;
  expect(await summary(given)).toMatchObject({ ready: 1, dead, atLeast: ["dead"] });
  expect(store.names).toBe(queueCountScanMax);
});

/** A store with an endless list of ready messages. */
class EndlessMessages extends ScriptedStore {
  scanned = 0;

  override async scan(prefix: string, options: PageOptions) {
    const page = await super.scan(prefix, { limit: 1 });
    const [one] = page.objects;
    if (one === undefined || !prefix.startsWith("m/")) return page;
    const objects = Array.from({ length: options.limit }, () => {
      this.scanned += 1;
      const id = `00000000-0000-7000-8000-${String(this.scanned).padStart(12, "0")}`;
      return { ...one, name: `${prefix}${id}` };
    });
    return { objects, more: true };
  }
}

test("beyond the scan limit message counts are lower bounds, in list and stats", async () => {
  const store = new EndlessMessages({ exclusive: false });
  const given = fixture(store);
  await given.put();
  const ready = queueCountScanMax;
  expect(await summary(given)).toMatchObject({ ready, dead: 0, atLeast: ["messages"] });
  // The queue's own scan adds a few.
  expect(store.scanned).toBeLessThan(queueCountScanMax + 10);
  const stats = await given.queues.stats({ queue });
  expect(stats).toMatchObject({ pendingCandidates: ready, pendingAtLeast: true });
});

test("a queue is listed if its count is cut short before the first message", async () => {
  const store = new EndlessMessages({ exclusive: false });
  const given = fixture(store);
  await given.put();
  const scan = store.scan.bind(store);
  // The count has larger pages than the queue's own scan, and finds no message in them.
  store.scan = async (prefix, options) => {
    const page = await scan(prefix, options);
    if (options.limit <= 2) return page;
    return { ...page, objects: page.objects.map((one) => ({ ...one, name: `${one.name}/x` })) };
  };
  expect(await summary(given)).toMatchObject({ ready: 0, atLeast: ["messages"] });
});

test("a sole writer counts from memory, without scanning", async () => {
  const store = new ScriptedStore();
  const given = fixture(store);
  for (let at = 0; at < 20; at += 1) await given.put();
  await given.queues.stats({ queue });
  let scans = 0;
  const scan = store.scan.bind(store);
  store.scan = async (prefix, options) => {
    scans += 1;
    return scan(prefix, options);
  };
  expect(await given.queues.stats({ queue })).toMatchObject({ pendingCandidates: 20 });
  expect(scans).toBe(0);
});

test("a message that has become due meanwhile is counted as ready", async () => {
  const given = fixture(new ScriptedStore());
  await given.put({ delaySeconds: 5 });
  expect(await summary(given)).toMatchObject({ ready: 0, delayed: 1 });
  await given.clock.advance(6_000);
  expect(await summary(given)).toMatchObject({ ready: 1, delayed: 0 });
});

test("a queue whose jobs have all failed in another process has no oldest age", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const here = fixture(store);
  const there = fixture(store);
  for (let at = 0; at < 6; at += 1) await here.put();
  for (let at = 0; at < 6; at += 1) {
    // This scan learns of ready messages beyond the first page, where the next scan will stop.
    if (at === 2) expect(await summary(here)).toMatchObject({ ready: 4, oldestAgeSeconds: 0 });
    const [taken] = await there.queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
    if (taken) await there.queues.nack({ ...identityOf(taken), delaySeconds: 60 });
  }
  expect(await summary(here)).toMatchObject({ ready: 0, delayed: 6, oldestAgeSeconds: undefined });
  expect(await here.queues.stats({ queue })).toMatchObject({ available: false });
});
