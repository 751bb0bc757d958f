/** Kept outcomes with several processes, lost responses, full batches, time and restores. */
import { expect, test } from "vitest";
import { ackBatchMax } from "../../../src/api/message-batch.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const payload = Buffer.from("x");
const asked = { queue, owner: "w", waitSeconds: -1 };
const gone = { code: "outcome_not_found" };

function processes(exclusive = false) {
  const clock = new ManualClock();
  const store = new ScriptedStore({ exclusive });
  const start = () => testEngine({ store, clock, random: systemRandom() }).engine;
  const worker = start();
  const operator = exclusive ? worker : start();
  const keep = (keepSeconds: number) => operator.queues.configure({ queue, keepSeconds });
  const stored = () => [...store.objects.keys()].filter((name) => name.startsWith("qo/"));
  return { clock, store, worker, operator, keep, stored };
}

async function take({ queues }: Engine, options: object = {}): Promise<Delivery> {
  await queues.enqueue({ queue, ...options }, payload);
  return (await queues.dequeue(asked))[0] as Delivery;
}

async function finished({ queues }: Engine, { messageId }: { messageId: string }, waitSeconds = 0) {
  return (await queues.outcome({ queue, messageId, waitSeconds })).finished;
}

const deliveries: Record<string, (engine: Engine) => Promise<() => Promise<Delivery | undefined>>> =
  {
    "a dequeue": async (engine) => () => take(engine),
    async "an ack that takes the next message"({ queues }) {
      await queues.enqueueMany({ queue, messages: [{ payload }, { payload }] });
      const first = (await (await queues.subscribe(asked))[Symbol.asyncIterator]().next()).value;
      const messages = [{ ...first, next: true }];
      return async () => (await queues.ackMany({ queue, messages })).next[0]?.delivery;
    },
    async "an enqueue for a waiting consumer"({ queues }) {
      const waiting = queues.dequeue({ ...asked, waitSeconds: 60 });
      await settled();
      return () => queues.enqueue({ queue }, payload).then(async () => (await waiting)[0]);
    },
  };

test.each(Object.entries(deliveries))("%s obeys another process's setting", async (_, prepare) => {
  const { worker, keep } = processes();
  const deliver = await prepare(worker);
  await keep(60);
  expect((await deliver())?.keepsResult).toBe(true);
  // Once the setting is known, the delivery takes no more writes than without it.
  const writes = async (keepSeconds: number): Promise<number> => {
    const fresh = processes();
    await fresh.keep(keepSeconds);
    await fresh.worker.queues.ack(identityOf(await take(fresh.worker)));
    const next = await prepare(fresh.worker);
    const before = fresh.store.applies;
    await next();
    return fresh.store.applies - before;
  };
  expect(await writes(60)).toBe(await writes(0));
});

test.each([true, false])("an ack obeys the setting of its time; exclusive: %s", async (sole) => {
  const { worker, keep, stored } = processes(sole);
  const first = await take(worker);
  const second = await take(worker);
  await keep(60);
  await worker.queues.ack(identityOf(first));
  await keep(0);
  await worker.queues.ack(identityOf(second));
  expect(stored()).toEqual([`qo/default/jobs/${first.messageId}`]);
});

test.each([true, false])("without the setting, no job reads it; exclusive: %s", async (sole) => {
  const { clock, store, worker } = processes(sole);
  await worker.queues.ack(identityOf(await take(worker)));
  const names: string[] = [];
  const get = store.objects.get.bind(store.objects);
  const apply = store.apply.bind(store);
  const isApplying = { now: false };
  store.objects.get = (name) => {
    if (!isApplying.now) names.push(name);
    return get(name);
  };
  store.apply = (batch) => {
    isApplying.now = true;
    return apply(batch).finally(() => Object.assign(isApplying, { now: false }));
  };
  const before = store.applies;
  const delivery = await take(worker);
  await clock.advance(10_000);
  await worker.queues.ack(identityOf(delivery));
  expect([names.filter((name) => name.startsWith("qk/")), store.applies - before]).toEqual([[], 3]);
});

test("the acks of one process do not wait for each other to read the setting", async () => {
  const { store, worker, keep, stored } = processes();
  await keep(60);
  const slow = await take(worker);
  const quick = await take(worker);
  store.scripts.push({ kind: "wait", until: new Promise(() => {}) });
  void worker.queues.ack(identityOf(slow));
  await settled();
  void worker.queues.ack(identityOf(quick));
  await settled();
  expect(stored()).toEqual([`qo/default/jobs/${quick.messageId}`]);
});

test.each(["lose-response", "lose-request", "land-late"] as const)(
  "an ack after %s",
  async (kind) => {
    const { store, worker, keep } = processes();
    await keep(60);
    const delivery = await take(worker);
    store.scripts.push({ kind });
    await worker.queues.ack({ ...identityOf(delivery), result: 7 });
    expect(await finished(worker, delivery)).toMatchObject({ state: "done", result: 7 });
  },
);

test("full batches of acks and of a purge fit, although each job has a state", async () => {
  const { worker, keep, stored } = processes(true);
  const { queues } = worker;
  await keep(60);
  await queues.enqueueMany({ queue, messages: Array(250).fill({ payload }) });
  const held: Delivery[] = [];
  while (held.length < 250) held.push(...(await queues.dequeue({ ...asked, withState: true })));
  for (const one of held) await queues.nack({ ...identityOf(one), intent: "defer" });
  const messages = [];
  while (messages.length < ackBatchMax) {
    const { value } = await (await queues.subscribe(asked))[Symbol.asyncIterator]().next();
    messages.push({ ...value, next: true, result: "x".repeat(8_000) });
  }
  expect((await queues.ackMany({ queue, messages })).next).toHaveLength(ackBatchMax);
  const { purged } = await queues.purgeMessages({ queue });
  expect([purged, stored().length]).toEqual([250 - 2 * ackBatchMax, 250 - ackBatchMax]);
});

test("an outcome keeps its remaining time through a restore, and is then swept", async () => {
  const { clock, worker, keep } = processes(true);
  await keep(60);
  const delivery = await take(worker);
  await worker.queues.ack(identityOf(delivery));
  await clock.advance(20_000);
  const copy = await restored(await backupOf(worker, ["default"]), 3_600_000);
  const sweep = async () =>
    (await copy.engine.sweep({ opsMax: 100, signal: undefined })).orphansDeleted;
  await copy.clock.advance(39_000);
  expect([await sweep(), (await finished(copy.engine, delivery))?.state]).toEqual([0, "done"]);
  await copy.clock.advance(1_000);
  await expect(finished(copy.engine, delivery)).rejects.toMatchObject(gone);
  expect(await sweep()).toBe(1);
  expect((await take(copy.engine)).keepsResult).toBe(true);
});

test("an outcome keeps its remaining time through a clock step", async () => {
  const { clock, worker, keep, stored } = processes(true);
  await keep(60);
  const delivery = await take(worker);
  await worker.queues.ack(identityOf(delivery));
  await clock.advance(20_000);
  const step = { atMs: clock.wallMs(), byMs: 3_600_000 };
  await clock.advance(step.byMs);
  Object.assign(clock, { steps: [step] });
  await worker.sweep({ opsMax: 100, signal: undefined });
  expect([stored().length, (await finished(worker, delivery))?.state]).toEqual([1, "done"]);
  await clock.advance(40_000);
  await expect(finished(worker, delivery)).rejects.toMatchObject(gone);
});

test("an expired message and the occurrence of a removed schedule leave none", async () => {
  const { clock, worker, keep, stored } = processes(true);
  await keep(60);
  const expiring = await worker.queues.enqueue({ queue, ttlSeconds: 1 }, payload);
  const waiting = expect(finished(worker, expiring, 2)).rejects.toMatchObject(gone);
  await worker.schedules.add({ name: "s", queue, cron: "0 0 1 1 *" });
  await worker.schedules.remove({ name: "s" });
  await clock.advance(2_000);
  await waiting;
  await worker.sweep({ opsMax: 100, signal: undefined });
  expect(stored()).toEqual([]);
});

test("a job that is redriven between the reads of its records is not gone", async () => {
  const { store, worker, operator } = processes();
  const delivery = await take(worker, { maxAttempts: 1 });
  await worker.queues.nack(identityOf(delivery));
  const getMany = store.getMany.bind(store);
  store.getMany = async (names) => {
    store.getMany = getMany;
    const first = await getMany(names.slice(0, 1));
    await worker.queues.redrive({ queue, all: true });
    return [...first, ...(await getMany(names.slice(1)))];
  };
  expect(await finished(operator, delivery)).toBeUndefined();
});

test("a wait notices another process's ack; a damaged setting stops no job", async () => {
  const { clock, store, worker, operator, keep } = processes();
  await keep(60);
  const delivery = await take(worker);
  const states: unknown[] = [];
  void finished(operator, delivery, 30).then((job) => states.push(job?.state));
  await settled();
  await worker.queues.ack(identityOf(delivery));
  await clock.advance(500);
  expect(states).toEqual(["done"]);
  const [name, setting] = [...store.objects].find(([one]) => one.startsWith("qk/")) ?? [];
  if (name && setting) store.objects.set(name, { ...setting, bytes: setting.bytes.slice(0, -1) });
  const next = await take(worker);
  await worker.queues.ack(identityOf(next));
  await keep(60);
  expect([next.keepsResult, (await take(worker)).keepsResult]).toEqual([undefined, true]);
});

test("a purge of outcomes works in pages, and spares jobs that finish after it began", async () => {
  const { worker, operator, clock, store, keep, stored } = processes();
  await keep(3_600);
  const messages = Array.from({ length: 150 }, () => ({ payload }));
  for (const _ of [1, 2]) await worker.queues.enqueueMany({ queue, messages });
  await worker.queues.purgeMessages({ queue });
  const damaged = stored()[0] as string;
  store.objects.set(damaged, { ...store.objects.get(damaged), bytes: payload } as never);
  const running = await take(worker);
  const waiting = finished(operator, running, 30);
  const first = await operator.queues.purgeOutcomes({ queue });
  await clock.advance(1);
  await worker.queues.ack({ ...identityOf(running), result: 7 });
  const second = await operator.queues.purgeOutcomes({ queue, cursor: first.cursor });
  expect([first.purged + second.purged, second.cursor]).toEqual([300, undefined]);
  await clock.advance(1_000);
  expect([(await waiting)?.state, stored().length]).toEqual(["done", 1]);
  const wrong = operator.queues.purgeOutcomes({ queue, cursor: "first" });
  await expect(wrong).rejects.toMatchObject({ code: "invalid_queue_option" });
});
