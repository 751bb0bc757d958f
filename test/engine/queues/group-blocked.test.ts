/** Messages that no longer exist, or never did, must not block a group or open a window. */
import { expect, test } from "vitest";
import type { ApplyResult, WriteBatch } from "../../../src/ports/store.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { type TestEngine, testEngine } from "../../support/test-engine.ts";

const queue = "jobs";

async function take({ engine }: TestEngine, request = {}) {
  const ask = { queue, owner: "w", waitSeconds: -1, ...request };
  const [delivery] = await engine.queues.dequeue(ask);
  if (delivery === undefined) throw new Error("nothing there");
  return delivery;
}

function put({ engine }: TestEngine, text: string, request = {}) {
  return engine.queues.enqueue({ queue, ...request }, Buffer.from(text));
}

test("a failed enqueue whose TTL has expired does not block its group", async () => {
  const store = new ScriptedStore();
  const fixture = testEngine({ store });
  await put(fixture, "first", { group: "g" });
  await fixture.engine.queues.ack(identityOf(await take(fixture)));
  const apply = store.apply.bind(store);
  store.apply = async (plan: WriteBatch): Promise<ApplyResult> => {
    if (!plan.some(({ name }) => name.startsWith("g/"))) return apply(plan);
    throw new StoreFailure("unavailable", "its producer gets no further");
  };
  await expect(put(fixture, "half", { group: "g", ttlSeconds: 2 })).rejects.toThrow();
  store.apply = apply;
  await put(fixture, "next", { group: "g" });
  await fixture.clock.advance(5_000);
  const next = take(fixture, { waitSeconds: 5 });
  await fixture.clock.advance(1_000);
  expect(Buffer.from((await next).payload as Uint8Array).toString()).toBe("next");
});

test("a message deleted by an ack with unknown outcome does not block its group", async () => {
  const fixture = testEngine();
  const { clock, store, engine } = fixture;
  await put(fixture, "first", { group: "g", maxDeliveries: 1 });
  await put(fixture, "next", { group: "g" });
  const first = await take(fixture, { visibilityTimeoutSeconds: 2 });
  store.scripts.push({ kind: "lose-response" });
  const get = store.get.bind(store);
  store.get = async (name) => {
    await clock.advance(5_000);
    return get(name);
  };
  await expect(engine.queues.ack(identityOf(first))).rejects.toMatchObject({
    outcomeUnknown: true,
  });
  store.get = get;
  const next = take(fixture, { waitSeconds: 5 });
  await clock.advance(1_000);
  expect(Buffer.from((await next).payload as Uint8Array).toString()).toBe("next");
});

test("an enqueue notification after the delivery does not open the window", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const fixture = testEngine({ store });
  const answered = Promise.withResolvers<void>();
  const apply = store.apply.bind(store);
  store.apply = async (plan: WriteBatch): Promise<ApplyResult> => {
    store.apply = apply;
    const result = await apply(plan);
    await answered.promise;
    return result;
  };
  const slow = put(fixture, "first");
  await settled();
  const request = { queue, owner: "w", pageSize: 1, waitSeconds: 0 };
  const stream = await fixture.engine.queues.subscribe(request);
  const deliveries = stream[Symbol.asyncIterator]();
  expect((await deliveries.next()).done).toBe(false);
  answered.resolve();
  await slow;
  await put(fixture, "second");
  let isSecond = false;
  void deliveries.next().then(() => {
    isSecond = true;
  });
  await fixture.clock.advance(2_000);
  expect(isSecond).toBe(false);
  await stream.close();
});

test("a message acked before its enqueue returned does not block its group", async () => {
  const fixture = testEngine();
  const { clock, store } = fixture;
  const answer = Promise.withResolvers<void>();
  const apply = store.apply.bind(store);
  store.apply = async (plan: WriteBatch): Promise<ApplyResult> => {
    const result = await apply(plan);
    store.apply = apply;
    await answer.promise;
    return result;
  };
  const late = put(fixture, "first", { group: "g", ttlSeconds: 2 });
  await settled();
  // The consumer finds the message by scanning the store.
  await fixture.engine.queues.ack(identityOf(await take(fixture)));
  answer.resolve();
  await late;
  await clock.advance(3_000);
  await put(fixture, "next", { group: "g" });
  const next = take(fixture, { waitSeconds: 5 });
  await clock.advance(6_000);
  expect(Buffer.from((await next).payload as Uint8Array).toString()).toBe("next");
});
