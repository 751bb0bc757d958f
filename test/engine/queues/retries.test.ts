/** The count of retries, `retry` and a cancel by key, on the manual clock and a scripted store. */
import { expect, test } from "vitest";
import { pagesOf } from "../../../src/api/call.ts";
import type { EnqueueRequest, NackRequest } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const unique = "cart";
const minute = { delaySeconds: 60 };

function setUp(exclusive: boolean) {
  const clock = new ManualClock();
  const store = new ScriptedStore({ exclusive });
  const start = () => testEngine({ store, clock, random: systemRandom() }).engine;
  return { clock, store, engine: start(), start };
}

async function put({ queues }: Engine, request: Partial<EnqueueRequest> = {}): Promise<string> {
  return (await queues.enqueue({ queue, ...request }, Buffer.from("x"))).messageId;
}

/** Nacks all ready messages. @returns how many */
async function nackAll({ queues }: Engine, nack: Partial<NackRequest>): Promise<number> {
  const count = (await queues.list({ queue })).queues[0]?.ready ?? 0;
  for (let done = 0; done < count; done += 1) {
    const [delivery] = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
    if (delivery !== undefined) await queues.nack({ ...identityOf(delivery), ...nack });
  }
  return count;
}

async function counts({ queues }: Engine) {
  return (await queues.list({ queue })).queues[0];
}

test.each([true, false])("the count follows the clock and a restart (%s)", async (exclusive) => {
  const { clock, engine, start } = setUp(exclusive);
  await put(engine);
  await nackAll(engine, { intent: "defer" });
  await nackAll(engine, minute);
  expect(await counts(engine)).toMatchObject({ delayed: 1, retrying: 1 });
  const next = start();
  expect(await counts(next)).toMatchObject({ delayed: 1, retrying: 1 });
  await clock.advance(60_000);
  expect(await counts(next)).toMatchObject({ ready: 1, retrying: 0 });
  await next.queues.dequeue({ queue, owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 5 });
  expect(await counts(next)).toMatchObject({ inFlight: 1, retrying: 0 });
  await clock.advance(6_000);
  expect(await counts(next)).toMatchObject({ ready: 1, retrying: 0 });
});

test("a replaced, a cancelled and a dead message wait for no retry", async () => {
  const { engine } = setUp(true);
  await put(engine, { unique });
  await put(engine, { maxAttempts: 1 });
  const cancelled = await put(engine);
  await nackAll(engine, minute);
  expect(await counts(engine)).toMatchObject({ delayed: 2, retrying: 2, dead: 1 });
  await put(engine, { unique, replace: true, ...minute });
  await engine.queues.cancel({ queue, messageId: cancelled });
  expect(await counts(engine)).toMatchObject({ delayed: 1, retrying: 0 });
});

test("a retry says that a message has expired during its delay", async () => {
  const { clock, engine } = setUp(true);
  const messageId = await put(engine, { ttlSeconds: 10 });
  await nackAll(engine, minute);
  await clock.advance(11_000);
  expect(await engine.queues.retry({ queue, messageId })).toMatchObject({ obstacle: "expired" });
});

test("a retry of all visits each message once, although they fail again at once", async () => {
  const { clock, engine } = setUp(true);
  await Promise.all(Array.from({ length: 1_100 }, () => put(engine)));
  await nackAll(engine, minute);
  const pages: number[][] = [];
  const read = (cursor?: string) => engine.queues.retry({ queue, all: true, cursor });
  for await (const { retried } of pagesOf(read)) {
    await clock.advance(1);
    await put(engine);
    pages.push([retried, await nackAll(engine, minute)]);
  }
  expect(pages).toEqual([
    [1_000, 1_001],
    [100, 101],
  ]);
});

test("a retry reaches a consumer that waits in another process", async () => {
  const { clock, engine, start } = setUp(false);
  await put(engine);
  await nackAll(engine, { delaySeconds: 3_600 });
  // Within one millisecond, the ids of two processes do not say which came first.
  await clock.advance(1);
  const waiting = engine.queues.dequeue({ queue, owner: "w", waitSeconds: 30 });
  await settled();
  await start().queues.retry({ queue, all: true });
  await clock.advance(10_000);
  expect(await waiting).toMatchObject([{ attempts: 2 }]);
});

test("a retry of all leaves a message with the consumer that has just taken it", async () => {
  const { clock, store, engine, start } = setUp(false);
  const messageId = await put(engine);
  await nackAll(engine, minute);
  await clock.advance(1);
  const rival = async () => {
    const { queues } = start();
    await queues.retry({ queue, messageId });
    await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
  };
  store.scripts.push({ kind: "after", rival });
  expect(await engine.queues.retry({ queue, all: true })).toMatchObject({ retried: 0 });
  expect(await counts(start())).toMatchObject({ inFlight: 1, ready: 0 });
});

test("the next occurrence of a schedule keeps its time", async () => {
  const { engine } = setUp(true);
  const added = await engine.schedules.add({ name: "daily", cron: "@daily", queue });
  const retried = engine.queues.retry({ queue, messageId: added.nextMessageId });
  await expect(retried).rejects.toThrow("lockd schedule run daily");
  expect(await counts(engine)).toMatchObject({ delayed: 1 });
});

test("a cancel by key whose write gets no response leaves a newer job alone", async () => {
  const { clock, store, engine, start } = setUp(false);
  await put(engine, { unique });
  const { promise: until, resolve } = Promise.withResolvers<void>();
  store.scripts.push({ kind: "respond-late", until, isLost: true });
  const cancelled = engine.queues.cancel({ queue, unique }).catch((error: unknown) => error);
  await settled();
  const newer = await put(start(), { unique });
  resolve();
  await clock.advance(10_000);
  expect(await cancelled).toMatchObject({ outcomeUnknown: true });
  const { messages } = await engine.observation.messages({ queue });
  expect(messages).toMatchObject([{ messageId: newer }]);
});

test("a cancel by key finds the message to which a replace has just moved the key", async () => {
  const { store, engine, start } = setUp(false);
  await put(engine, { unique });
  let moved = "";
  const rival = async () => {
    moved = await put(start(), { unique, replace: true, group: "other" });
  };
  store.scripts.push({ kind: "after", rival });
  const result = await engine.queues.cancel({ queue, unique });
  expect(result).toEqual({ state: "ready", messageId: moved });
  expect(await counts(engine)).toBeUndefined();
});

test("a cancel by key that fails names the successor that it has removed", async () => {
  const { engine } = setUp(true);
  const txnId = systemRandom().xid();
  await put(engine, { unique });
  await engine.queues.dequeue({ queue, owner: "w", waitSeconds: -1, txnId });
  await engine.transactions.decide({ txnId, state: "pending", decider: "shop" });
  const successor = await put(engine, { unique, replace: true });
  await expect(engine.queues.cancel({ queue, unique })).rejects.toMatchObject({
    code: "txn_prepared",
    detail: expect.stringContaining(`its successor ${successor} was cancelled`),
  });
});
