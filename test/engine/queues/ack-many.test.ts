/** A batch of acks, and the next messages that it delivers. */
import { expect, test } from "vitest";
import type { Delivery, DequeueRequest, EnqueueRequest } from "../../../src/api/queues.ts";
import type { StoreCapabilities } from "../../../src/ports/store.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const textOf = ({ payload }: Delivery): string => Buffer.from(payload as Uint8Array).toString();

async function queueWith(texts: string, capabilities: Partial<StoreCapabilities> = {}) {
  const { engine, store, clock } = testEngine({ store: new ScriptedStore(capabilities) });
  const { queues } = engine;
  const put = (text: string, o: EnqueueRequest = {}) =>
    queues.enqueue({ queue: "q", ...o }, Buffer.from(text));
  for (const text of texts) await put(text);
  const worker = async (o: DequeueRequest = {}) => {
    const items = (await queues.subscribe({ queue: "q", owner: "w", ...o }))[
      Symbol.asyncIterator
    ]();
    const read = async (): Promise<Delivery> => (await items.next()).value;
    return { ...(await read()), read };
  };
  const ack = async (held: readonly Delivery[], signal?: AbortSignal) => {
    const messages = held.map((one) => ({ ...one, next: true }));
    const { next } = await queues.ackMany({ queue: "q", messages }, { signal });
    return next.map(({ delivery }) => delivery);
  };
  const counts = async () => (await queues.list({})).queues[0];
  return { queues, store, clock, put, worker, ack, counts };
}

test("one write acks and delivers, and the streams take nothing more", async () => {
  const { store, clock, worker, ack, counts } = await queueWith("abcde");
  const held = [await worker(), await worker()];
  for (const { read } of held) void read();
  const before = store.applies;
  expect((await ack(held)).map(textOf)).toEqual(["c", "d"]);
  await clock.advance(1_000);
  expect([store.applies - before, await counts()]).toMatchObject([1, { ready: 1, inFlight: 2 }]);
});

test.each(["lose-response", "lose-request", "land-late"] as const)(
  "the deliveries hold after the store's %s",
  async (kind) => {
    const { store, worker, ack } = await queueWith("abc");
    const held = await worker();
    store.scripts.push({ kind });
    expect((await ack(await ack([held]))).map(textOf)).toEqual(["c"]);
  },
);

test("the next message of a group keeps its place", async () => {
  const { put, worker, ack } = await queueWith("");
  for (const text of "ab") await put(text, { group: "g" });
  await put("c");
  expect((await ack([await worker()])).map(textOf)).toEqual(["b"]);
});

test("a large payload comes on the stream, and is not overtaken", async () => {
  const { put, worker, ack } = await queueWith("a");
  for (const text of ["x".repeat(9_000), "c"]) await put(text);
  const held = await worker();
  expect([await ack([held]), (await held.read()).payloadBytes]).toEqual([[], 9_000]);
});

test("a pause, a wider window or a caller that has gone gets no message", async () => {
  const { queues, worker, ack, counts } = await queueWith("abcd");
  expect(await ack([await worker({ pageSize: 2 })])).toEqual([]);
  expect(await ack([await worker()], AbortSignal.abort())).toEqual([]);
  const held = await worker();
  await queues.configure({ queue: "q", paused: true });
  expect([await ack([held]), await counts()]).toMatchObject([[], { ready: 1, inFlight: 0 }]);
});

test("an enqueue delivers to a worker whose ack is being written", async () => {
  const { store, clock, put, worker, ack } = await queueWith("a");
  const held = await worker();
  const { promise: until, resolve } = Promise.withResolvers<void>();
  store.scripts.push({ kind: "wait", until });
  const before = store.applies;
  const acking = ack([held]);
  await clock.advance(1);
  await put("b");
  resolve();
  expect([(await acking).map(textOf), store.applies - before]).toEqual([["b"], 2]);
});

test("an ack without a read still sees what another process has done", async () => {
  const { store, worker, ack } = await queueWith("ab", { exclusive: false, cheapConflicts: true });
  const first = await worker();
  const second = await worker();
  const before = store.gets;
  await ack([first]);
  expect(store.gets).toBe(before);
  await testEngine({ store }).engine.queues.nack(second);
  await expect(ack([second])).rejects.toMatchObject({ code: "queue_message_lease_mismatch" });
});

test("a message twice, or in a transaction, is refused", async () => {
  const { worker, ack, counts } = await queueWith("abc");
  const plain = await worker();
  const joined = await worker({ txnId: "9m4e2mr0ui3e8a215n4g" });
  await expect(ack([plain, plain])).rejects.toThrow("only once");
  await expect(ack([plain, joined])).rejects.toThrow(/messages\[1\]: .* in a transaction/);
  await expect(ack(Array(65).fill(plain))).rejects.toThrow("at most 64");
  expect(await counts()).toMatchObject({ ready: 1, inFlight: 2 });
});

test("the error of a batch names the position of the message that is at fault", async () => {
  const { clock, worker, ack } = await queueWith("ab");
  const long = await worker();
  const short = await worker({ visibilityTimeoutSeconds: 1 });
  const at = (code: string) => ({ code, detail: expect.stringMatching(/^messages\[1\]: /) });
  for (const wrong of [{ messageId: "none" }, { leaseId: "other" }]) {
    const refused = ack([long, { ...short, ...wrong }]);
    await expect(refused).rejects.toMatchObject(at("queue_message_lease_mismatch"));
  }
  await clock.advance(2_000);
  await expect(ack([long, short])).rejects.toMatchObject(at("lease_expired"));
});

test("on a shared store, more workers than a page has messages all get their next", async () => {
  const { store, put } = await queueWith("", { exclusive: false });
  for (let count = 0; count < 60; count += 1) await put("x");
  const { queues } = testEngine({ store, queues: { pageSize: 4 } }).engine;
  const messages = [];
  for (let count = 0; count < 16; count += 1) {
    const stream = await queues.subscribe({ queue: "q", owner: "w" });
    messages.push({ ...(await stream[Symbol.asyncIterator]().next()).value, next: true });
  }
  await queues.stats({ queue: "q" });
  expect((await queues.ackMany({ queue: "q", messages })).next).toHaveLength(16);
});

test("a delivery that is never sent does not count, and its message keeps its place", async () => {
  const { clock, put, worker, ack } = await queueWith("a");
  await put("b", { maxDeliveries: 1 });
  await put("c");
  const held = await worker();
  await clock.advance(10);
  await ack([held], AbortSignal.abort());
  const next = await held.read();
  expect([textOf(next), next.attempts]).toEqual(["b", 1]);
});
