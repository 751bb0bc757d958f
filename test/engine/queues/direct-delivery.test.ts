/** An enqueue delivers to a waiting consumer in its own write, where that keeps the order. */
import { expect, test } from "vitest";
import type { Delivery, EnqueueRequest } from "../../../src/api/queues.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

function emptyQueue(exclusive = true) {
  const { engine, store, clock } = testEngine({ store: new ScriptedStore({ exclusive }) });
  const { queues } = engine;
  const got: Delivery[] = [];
  const wait = async (): Promise<void> => {
    void queues.dequeue({ queue: "q", owner: "w" }).then((page) => got.push(...page));
    await clock.advance(1_000);
  };
  const put = async (o: EnqueueRequest = {}) => {
    const result = await queues.enqueue({ queue: "q", ...o }, Buffer.from("m"));
    await clock.advance(1);
    return result;
  };
  return { queues, store, clock, got, wait, put };
}

test.each([true, false])("it takes one write (exclusive: %s)", async (exclusive) => {
  const { store, got, wait, put } = emptyQueue(exclusive);
  await wait();
  const before = store.applies;
  const { messageId, attempts } = await put();
  expect([attempts, store.applies - before]).toEqual([0, 1]);
  expect(got).toMatchObject([{ messageId, attempts: 1, fencingToken: 1 }]);
});

test("the consumer gets the lease of the attempt that was applied", async () => {
  const { queues, store, got, wait, put } = emptyQueue();
  await wait();
  store.scripts.push({ kind: "lose-request" }, { kind: "lose-response" });
  await put({ dedupeKey: "k" });
  expect(await queues.ack({ ...got[0] })).toMatchObject({ acked: true });
});

test("the consumer waits on after a failed write, a delay and a duplicate", async () => {
  const { store, got, wait, put } = emptyQueue();
  await wait();
  store.scripts.push({ kind: "fail", failure: new StoreFailure("full", "no space") });
  await expect(put()).rejects.toMatchObject({ code: "store_full" });
  await put({ dedupeKey: "k", delaySeconds: 60 });
  await put({ dedupeKey: "k" });
  const { messageId } = await put();
  expect(got).toMatchObject([{ messageId }]);
});

test("a message does not overtake one that is still being written", async () => {
  const { store, clock, got, wait, put } = emptyQueue();
  const { promise: until, resolve } = Promise.withResolvers<void>();
  store.scripts.push({ kind: "wait", until }, { kind: "wait", until });
  const first = put();
  await wait();
  const second = put();
  await clock.advance(1);
  resolve();
  const [{ messageId }] = await Promise.all([first, second]);
  expect(got).toMatchObject([{ messageId }]);
});

test("a pause by another process holds", async () => {
  const { store, got, wait, put } = emptyQueue(false);
  await wait();
  const other = testEngine({ store });
  const pausing = other.engine.queues.configure({ queue: "q", paused: true });
  await Promise.all([pausing, other.clock.advance(1_000)]);
  await put();
  expect(got).toEqual([]);
});
