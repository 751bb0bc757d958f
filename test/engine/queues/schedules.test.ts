import { expect, test } from "vitest";
import { parsePassThrough, printJson } from "../../../src/api/json-text.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { MemoryBackend, MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { refusal } from "../../conformance/lockd-suite.ts";
import { identityOf, textOf } from "../../conformance/queue-fixture.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import type { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const hourMs = 3_600_000;
const queue = "jobs";
const hourly = { name: "tick", cron: "0 * * * *", queue, payload: "work" };

/** The first occurrence is at hour 1. */
async function scheduled(request = {}) {
  const { engine, clock, store } = testEngine();
  const added = await engine.schedules.add({ ...hourly, ...request });
  const startMs = added.nextAtUnix * 1000 - hourMs;
  const until = (hour: number) => clock.advance(startMs + hour * hourMs - clock.wallMs());
  const hourOf = ({ attributes }: Delivery) =>
    (Date.parse(attributes.lockd_scheduled_at as string) - startMs) / hourMs;
  /** Acks all ready messages, and returns the hours that they stand for. */
  const drain = async (from: Engine = engine): Promise<number[]> => {
    const page = await take(from).catch(() => []);
    for (const one of page) await from.queues.ack(identityOf(one));
    return page.map(hourOf);
  };
  return { engine, clock, store, added, until, drain };
}

function take({ queues }: Engine, request = {}): Promise<readonly Delivery[]> {
  return queues.dequeue({ queue, owner: "w", waitSeconds: -1, pageSize: 10, ...request });
}

test("a waiting consumer gets an occurrence at its time, with its name and options", async () => {
  const { engine, until, added } = await scheduled({ maxAttempts: 2 });
  const waiting = take(engine, { waitSeconds: 0, pageSize: 1 });
  await until(1);
  const [delivery] = (await waiting) as [Delivery];
  expect(delivery).toMatchObject({ messageId: added.nextMessageId, attempts: 1, maxAttempts: 2 });
  expect(delivery.attributes).toEqual({
    lockd_schedule: "tick",
    lockd_scheduled_at: new Date(added.nextAtUnix * 1000).toISOString().replace(".000", ""),
  });
  expect(await textOf(delivery)).toBe("work");
});

test("one message stands for all missed occurrences, and its age shows the delay", async () => {
  const { engine, until, drain } = await scheduled();
  await until(0.99);
  expect(await drain()).toEqual([]);
  await until(5.5);
  expect(await engine.queues.stats({ queue })).toMatchObject({ headAgeSeconds: 4.5 * 3600 });
  expect([await drain(), await drain()]).toEqual([[1], []]);
  await until(6);
  expect(await drain()).toEqual([6]);
});

test("a schedule outlives a dead letter and a crashed consumer", async () => {
  const { engine, until, drain } = await scheduled({ maxAttempts: 1 });
  await until(1);
  const [failed] = (await take(engine)) as [Delivery];
  await engine.queues.nack(identityOf(failed));
  await until(2);
  expect(await take(engine)).toHaveLength(1);
  await until(3);
  expect(await engine.queues.redrive({ queue, all: true })).toMatchObject({ changed: 1 });
  expect((await drain()).sort()).toEqual([1, 2, 3]);
  await until(4);
  expect(await drain()).toEqual([4]);
});

test("a rolled back delivery returns its occurrence, and adds no second successor", async () => {
  const { engine, until, drain } = await scheduled();
  await until(1);
  const [delivery] = (await take(engine, { txnId: systemRandom().xid() })) as [Delivery];
  await engine.queues.nack({ ...identityOf(delivery), intent: "defer" });
  await until(2);
  expect(await drain()).toEqual([1, 2]);
});

test("a cancel skips one occurrence, a purge drops a due one, a pause holds them", async () => {
  const { engine, until, drain, added } = await scheduled();
  await engine.queues.cancel({ queue, messageId: added.nextMessageId });
  expect(await engine.queues.purgeMessages({ queue })).toMatchObject({ purged: 0 });
  await until(1.5);
  expect(await drain()).toEqual([]);
  await until(2.5);
  expect(await engine.queues.purgeMessages({ queue })).toMatchObject({ purged: 1 });
  await engine.queues.configure({ queue, paused: true });
  await until(5.5);
  expect(await drain()).toEqual([]);
  await engine.queues.configure({ queue, paused: false });
  expect([await drain(), await drain()]).toEqual([[3], []]);
});

test("adding again changes nothing; replacing and removing keep what is due", async () => {
  const { engine, until, drain, added } = await scheduled();
  await until(1.5);
  const again = await engine.schedules.add({ ...hourly, cron: " 0  * * * *\r\n" });
  expect(again).toEqual({ ...added, outcome: "unchanged" });
  await engine.schedules.add({ ...hourly, payload: "new" });
  await until(2.5);
  await engine.schedules.remove(hourly);
  await until(9);
  expect(await drain()).toEqual([1, 2]);
  expect((await engine.queues.list({})).queues).toEqual([]);
});

test("processes that race, one with a slow clock, send an occurrence once", async () => {
  const backend = new MemoryBackend();
  const open = (clock: ManualClock) => {
    const store = new MemoryStore({ backend }) as unknown as ScriptedStore;
    return testEngine({ store, clock, random: systemRandom() }).engine;
  };
  const clock = new ManualClock();
  const slow = open(new ManualClock());
  const engines = [1, 2, 3, 4].map(() => open(clock));
  const { nextAtUnix } = await slow.schedules.add(hourly);
  await clock.advance(nextAtUnix * 1000 - clock.wallMs());
  const outcomes = await Promise.all(engines.map((engine) => refusal(take(engine))));
  expect(outcomes.sort()).toEqual(["", "waiting", "waiting", "waiting"]);
  const replaced = await slow.schedules.add({ ...hourly, payload: "new" });
  expect(replaced.nextAtUnix).toBe(nextAtUnix + 3600);
  expect((await slow.queues.list({})).queues).toMatchObject([{ delayed: 1, inFlight: 1 }]);
  await Promise.all([slow, ...engines].map((engine) => engine.close()));
});

test("a restore keeps the times of a schedule, and sends one message for the gap", async () => {
  const { engine, drain, added } = await scheduled();
  const copy = await restored(await backupOf(engine, ["default"]), 0);
  const late = await restored(await backupOf(engine), 30 * hourMs);
  expect(await copy.engine.schedules.list({})).toEqual(await engine.schedules.list({}));
  expect([await drain(copy.engine), await drain(late.engine)]).toEqual([[], [1]]);
  const [next] = (await late.engine.schedules.list({})).schedules;
  expect(next?.nextAtUnix).toBe(added.nextAtUnix + 30 * 3600);
});

test("only the next occurrence has the format that releases before 0.3.0 refuse", async () => {
  const { engine, store, until } = await scheduled();
  await until(1);
  await take(engine);
  const { objects } = await store.scan("m/", { limit: 9 });
  expect(objects.map(({ bytes }) => bytes[2])).toEqual([1, 2]);
});

test("a long list comes in pages", async () => {
  const { engine } = await scheduled();
  for (let at = 0; at < 100; at += 1) await engine.schedules.add({ ...hourly, name: `s${at}` });
  const { schedules, cursor } = await engine.schedules.list({});
  expect(schedules).toHaveLength(100);
  const rest = await engine.schedules.list({ cursor });
  expect(rest).toMatchObject({ schedules: [{ name: "tick" }], cursor: undefined });
});

test("an occurrence has the schedule's attributes and visibility timeout", async () => {
  const attributes = parsePassThrough('{"id":12345678901234567890}');
  const { engine, until } = await scheduled({ attributes, visibilityMs: 90_000 });
  await until(1);
  const [delivery] = (await take(engine)) as [Delivery];
  expect(printJson(delivery.attributes)).toMatch(/^{"id":12345678901234567890,"lockd_schedule":/);
  expect(delivery.visibilityTimeoutSeconds).toBe(90);
});

test("an occurrence joins its group when it is due, and blocks nothing before", async () => {
  const { engine, until, drain } = await scheduled({ group: "g" });
  await engine.queues.enqueue({ queue, group: "g" }, Buffer.from("other"));
  await until(0.9);
  const [other] = (await take(engine, { visibilityTimeoutSeconds: 1_000 })) as [Delivery];
  await until(1.1);
  expect(await drain()).toEqual([]);
  await engine.queues.ack(identityOf(other));
  const [first] = (await take(engine)) as [Delivery];
  await engine.queues.nack({ ...identityOf(first), delaySeconds: 3_600 });
  await until(2);
  expect(await drain()).toEqual([]);
  await until(2.2);
  expect([await drain(), await drain(), await drain()]).toEqual([[1], [2], []]);
});

test("a TTL counts from the occurrence, and the first one that has not expired runs", async () => {
  const { engine, until, drain, added } = await scheduled({ ttlMs: hourMs / 4 });
  await until(1.25);
  expect(await drain()).toEqual([]);
  const [skipped] = (await engine.schedules.list({})).schedules;
  expect(skipped).toMatchObject({ lastSkippedAtUnix: added.nextAtUnix, lastAtUnix: undefined });
  await until(5.2);
  expect([await drain(), await drain()]).toEqual([[5], []]);
  await until(6.2);
  const [failed] = (await take(engine)) as [Delivery];
  await engine.queues.nack({ ...identityOf(failed), delaySeconds: 300 });
  await until(6.9);
  expect(await drain()).toEqual([]);
  await until(7);
  expect(await drain()).toEqual([7]);
});

test.each([
  ["another consumer comes meanwhile", true],
  ["its consumer is the only one", false],
])("no occurrence runs that fell due during the last job, if %s", async (_, isPolled) => {
  const { engine, until, drain } = await scheduled({ noOverlap: true });
  await until(1);
  const [failed] = (await take(engine)) as [Delivery];
  await engine.queues.nack({ ...identityOf(failed), delaySeconds: 1.9 * 3_600 });
  await until(2.5);
  if (isPolled) expect(await drain()).toEqual([]);
  await until(2.9);
  const [retried] = (await take(engine, { visibilityTimeoutSeconds: 1_000 })) as [Delivery];
  expect(retried.messageId).toBe(failed.messageId);
  await until(3.1);
  await engine.queues.ack(identityOf(retried));
  expect(await drain()).toEqual([]);
  await until(4);
  expect(await drain()).toEqual([4]);
});

test("after a long job and then downtime, the first occurrence after that job runs", async () => {
  const { engine, until, drain } = await scheduled({ noOverlap: true, maxAttempts: 1 });
  await until(1.9);
  const [job] = (await take(engine, { visibilityTimeoutSeconds: 1_000 })) as [Delivery];
  await until(2.1);
  await engine.queues.nack(identityOf(job));
  expect((await engine.schedules.list({})).schedules).toMatchObject([{ lastState: "dead" }]);
  await until(7.5);
  expect([await drain(), await drain()]).toEqual([[3], []]);
});

test("a job that has expired unseen holds up no later occurrence", async () => {
  const { engine, until, drain } = await scheduled({ noOverlap: true, ttlMs: hourMs / 2 });
  await until(0.1);
  await engine.schedules.run(hourly);
  await until(1.1);
  expect(await drain()).toEqual([1]);
});

test("run adds a message now, once for a key, and under the rule against overlap", async () => {
  const { engine, until, drain, added } = await scheduled({ noOverlap: true });
  const run = (idempotencyKey?: string) => engine.schedules.run({ name: "tick", idempotencyKey });
  const state = async () => (await engine.schedules.list({})).schedules[0]?.lastState;
  await until(0.5);
  const first = await run("k");
  expect([first.outcome, await state(), await run("k")]).toEqual(["added", "ready", first]);
  expect(await run()).toEqual({ ...first, outcome: "skipped" });
  // A replaced schedule remembers its last job.
  await engine.schedules.add({ ...hourly, noOverlap: true, payload: "new" });
  await until(1.5);
  expect([await drain(), await state()]).toEqual([[0.5], "finished"]);
  await until(2.5);
  const [waiting] = (await engine.schedules.list({})).schedules;
  expect(waiting?.lastSkippedAtUnix).toBe(added.nextAtUnix);
  expect(await run()).toMatchObject({ outcome: "skipped", messageId: waiting?.nextMessageId });
  expect(await drain()).toEqual([2]);
});

test("removing a schedule applies its rules to the occurrence that is due", async () => {
  const { engine, until, drain } = await scheduled({ ttlMs: hourMs / 2 });
  await until(1.25);
  await engine.schedules.remove(hourly);
  expect((await engine.queues.list({})).queues).toMatchObject([{ ready: 1 }]);
  await until(1.5);
  expect(await drain()).toEqual([]);
});

test("only a schedule with options that 0.3.0 lacks has the format that it refuses", async () => {
  const { engine, store } = await scheduled({ attributes: {}, ttlMs: 0, noOverlap: false });
  await engine.schedules.run(hourly);
  await engine.schedules.add({ ...hourly, name: "with-group", group: "g" });
  const { objects } = await store.scan("s/", { limit: 9 });
  expect(objects.map(({ bytes }) => bytes[2])).toEqual([1, 2]);
});

test("a job that waits in the schedule's former queue holds up no occurrence", async () => {
  const { engine, until, drain } = await scheduled({ noOverlap: true, queue: "mistyped" });
  await until(1.5);
  await engine.schedules.add({ ...hourly, noOverlap: true });
  expect(await engine.schedules.list({})).toMatchObject({ schedules: [{ lastState: "ready" }] });
  await until(2);
  expect(await drain()).toEqual([2]);
  await engine.schedules.run(hourly);
  await engine.schedules.add({ ...hourly, noOverlap: true, queue: "renamed" });
  expect(await engine.schedules.run(hourly)).toMatchObject({ outcome: "added", queue: "renamed" });
});

test("a job that runs in the schedule's former queue is not overlapped", async () => {
  const { engine, until, drain } = await scheduled({ noOverlap: true, queue: "old" });
  await until(1.9);
  const [job] = await take(engine, { queue: "old", visibilityTimeoutSeconds: 1_000 });
  await engine.schedules.add({ ...hourly, noOverlap: true });
  await until(2.1);
  expect(await engine.schedules.run(hourly)).toMatchObject({ outcome: "skipped", queue: "old" });
  expect(await drain()).toEqual([]);
  await engine.queues.ack(identityOf(job as Delivery));
  await until(3);
  expect(await drain()).toEqual([3]);
});
