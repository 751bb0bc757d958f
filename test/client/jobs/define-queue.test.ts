import * as v from "valibot";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { type ConsumerGroup, defineQueue, type PayloadSchema } from "../../../src/index.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";
import { advanceUntil, all, queueFixture } from "../queue/queue-fixture.ts";

type Order = { items: { price: number }[] };

const schemas: Record<string, PayloadSchema<Order>> = {
  zod: z.object({ items: z.array(z.object({ price: z.number() })) }),
  valibot: v.object({ items: v.array(v.object({ price: v.number() })) }),
};

const right: Order = { items: [{ price: 1 }] };
const wrong = { items: [{ price: 1 }, { price: "2" }] } as unknown as Order;

function stopAtEnd(group: ConsumerGroup): void {
  onTestFinished(() => group.stop());
}

describe.each(Object.entries(schemas))("a schema of %s", (_, schema) => {
  test("refuses a wrong payload with its path, in every way of sending", async () => {
    const { client, shop } = await databaseFixture();
    const orders = defineQueue<Order>(client, "orders", { schema });
    const refusal = (name: string) => ({
      code: "invalid_payload",
      message: expect.stringContaining(`wrong payload for orders: ${name}.items[1].price: `),
    });
    await expect(orders.enqueue(wrong)).rejects.toMatchObject(refusal("payload"));
    const many = orders.enqueueMany([{ payload: right }, { payload: wrong }]);
    await expect(many).rejects.toMatchObject(refusal("jobs[1].payload"));
    const staged = client.transaction((tx) => orders.in(tx).enqueue(wrong));
    await expect(staged).rejects.toMatchObject(refusal("payload"));
    await expect(orders.in(shop, {} as never).enqueue(wrong)).rejects.toMatchObject(
      refusal("payload"),
    );
    expect(await all(client.queues.list())).toEqual([]);
  });

  test("fails a wrong payload without the handler; what is not JSON dies at once", async () => {
    const { client, clock } = queueFixture();
    const payloads = [JSON.stringify(wrong), "{", Buffer.from([0xff, 0xfe, 0x7b]), null, right];
    for (const payload of payloads) await client.enqueue("orders", payload);
    const seen: Order[] = [];
    const orders = defineQueue<Order>(client, "orders", { schema });
    stopAtEnd(orders.work(({ payload }) => seen.push(payload), { onError() {} }));
    await clock.advance(0);
    expect(seen).toEqual([right]);
    const letters = await all(client.queues.deadLetters("orders"));
    expect(letters).toMatchObject(
      ["not JSON", "not JSON"].map((text) => ({
        attempts: 1,
        lastError: {
          reason: "permanent_failure",
          previous: { message: expect.stringContaining(text) },
        },
      })),
    );
    expect(await all(client.queues.peek("orders"))).toMatchObject(
      ["payload.items[1].price: ", "payload: "].map((text) => ({
        failureAttempts: 1,
        lastError: { code: "invalid_payload", message: expect.stringContaining(text) },
      })),
    );
  });
});

test.each([{}, { transaction: true }])("a newer worker gets a refused job: %o", async (own) => {
  const { client, clock } = queueFixture();
  const newer = defineQueue(client, "q", { schema: z.enum(["mail", "sms"]) });
  const older = defineQueue(client, "q", { schema: z.enum(["mail"]) });
  await newer.enqueueMany([{ payload: "sms" }, { payload: "mail" }], { group: "g" });
  const seen: string[] = [];
  const old = older.work(({ payload }) => seen.push(payload), { ...(own as object), onError() {} });
  await clock.advance(300_000);
  await old.stop();
  stopAtEnd(newer.work(({ payload }) => seen.push(payload)));
  await clock.advance(900_000);
  expect(seen).toEqual(["sms", "mail"]);
});

test("the input is stored, so a transform applies once; the check sees its JSON", async () => {
  const { client, clock } = queueFixture();
  const doubled = defineQueue(client, "q", { schema: z.number().transform((n) => n * 2) });
  await client.queues.setKeep("q", 60_000);
  stopAtEnd(doubled.work(({ payload }) => payload));
  const { messageId } = await doubled.enqueue(3);
  await clock.advance(0);
  expect(await doubled.wait(messageId)).toBe(6);
  const dated = defineQueue(client, "dated", { schema: z.date() });
  await expect(dated.enqueue(new Date())).rejects.toMatchObject({ code: "invalid_payload" });
});

test("every JSON value arrives as it was sent, and so does a file with a BOM", async () => {
  const { client, clock } = queueFixture();
  const queue = defineQueue(client, "q");
  const values = ["text", '{"a":1}', "", 0, false, null, [1], { long: "x".repeat(20_000) }];
  await queue.enqueueMany(values.map((payload) => ({ payload })));
  await queue.enqueue(undefined);
  await client.enqueue("q", Buffer.from('\ufeff"é"\r\n', "utf16le"));
  await client.enqueue("q", "");
  const seen: unknown[] = [];
  const types = new Set<string>();
  stopAtEnd(
    queue.work(({ payload, message }) => {
      if (seen.push(payload) <= values.length) types.add(message.contentType);
    }),
  );
  await advanceUntil({ clock }, () => seen.length === values.length + 3);
  expect(seen).toEqual([...values, null, "é", null]);
  expect([...types]).toEqual(["application/json"]);
});

test.each([1n, () => {}, Promise.resolve(1)])("a payload of %o has no JSON form", async (value) => {
  const queue = defineQueue(queueFixture().client, "q");
  await expect(queue.enqueue(value)).rejects.toMatchObject({ code: "invalid_payload" });
});

test("an error names five issues, and counts the rest", async () => {
  const queue = defineQueue<unknown>(queueFixture().client, "q", { schema: z.array(z.string()) });
  await expect(queue.enqueue(Array(900).fill(1))).rejects.toThrow(/payload\[4\]: [^;]*; 895 more$/);
});

test("a job's options override the call's, and those the queue's; undefined does not", async () => {
  const { client, clock } = queueFixture();
  const defaults = { namespace: "shop", maxAttempts: 2, priority: 1 };
  const queue = defineQueue<number>(client, "q", defaults);
  await client.queues.setKeep("q", 60_000, { namespace: "shop" });
  const { messageId } = await queue.enqueue(0, { maxAttempts: undefined, priority: 0 });
  await queue.enqueueMany([{ payload: 1 }, { payload: 2, maxAttempts: 4 }], { maxAttempts: 3 });
  await client.transaction((tx) => queue.in(tx).enqueue(3));
  const queued = await all(client.queues.peek("q", { namespace: "shop" }));
  const options = queued.map(({ maxAttempts, priority }) => `${maxAttempts}/${priority}`);
  expect(options).toEqual(["2/0", "3/1", "4/1", "2/1"]);
  stopAtEnd(queue.work(({ payload }) => ({ payload })));
  await clock.advance(0);
  expect(await queue.wait(messageId)).toEqual({ payload: 0 });
});

test("an enqueue that nobody awaits still belongs to its transaction", async () => {
  const { client } = queueFixture();
  const orders = defineQueue<Order>(client, "orders", { schema: schemas.zod });
  await client.transaction(async (tx) => void orders.in(tx).enqueue(right));
  const failing = client.transaction(async (tx) => {
    await orders.in(tx).enqueueMany([{ payload: right }]);
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  expect(await all(client.queues.peek("orders"))).toHaveLength(1);
});

test("an asynchronous schema is refused, and makes no dead letter at once", async () => {
  const { client, clock } = queueFixture();
  const queue = defineQueue(client, "q", { schema: z.number().refine(async () => true) });
  await expect(queue.enqueue(1)).rejects.toThrow("the schema of q is asynchronous");
  await client.enqueue("q", "1");
  stopAtEnd(queue.work(() => {}, { onError() {} }));
  await clock.advance(0);
  expect(await all(client.queues.peek("q"))).toMatchObject([{ failureAttempts: 1 }]);
});

test("the option signal stops the workers", async () => {
  const { client, clock } = queueFixture();
  const stopping = new AbortController();
  const group = defineQueue(client, "q").work(() => {}, { signal: stopping.signal });
  stopping.abort();
  await group.done;
  await client.enqueue("q", "1");
  await clock.advance(0);
  expect(await all(client.queues.peek("q"))).toMatchObject([{ attempts: 0 }]);
});

test("wrong uses from JavaScript fail at once, and say what is right", async () => {
  const { client, shop } = await databaseFixture();
  const define = defineQueue as (...args: unknown[]) => unknown;
  expect(() => define("mails")).toThrow("defineQueue needs a client");
  expect(() => define(client, "a b")).toThrow(/queue/);
  expect(() => define(client, "")).toThrow(/queue/);
  expect(() => define(client, "q", { shema: schemas.zod })).toThrow("did you mean schema");
  expect(() => define(client, "q", { schema: { parse() {} } })).toThrow("Standard Schema");
  expect(() => define(client, "q", schemas.zod)).toThrow("{ schema }");
  expect(() => define(client, "q", { unique: "k" })).toThrow("would merge all jobs");
  expect(() => define(client, "q", { dedupeKey: "k" })).toThrow("would merge all jobs");
  const queue = defineQueue(client, "q");
  for (const target of [undefined, client, shop, { query() {} }]) {
    expect(() => queue.in(target as never)).toThrow("queue.in takes a transaction");
  }
  expect(() => queue.work({ workers: 2 } as never)).toThrow("needs a handler");
  expect(() => queue.work(() => {}, { concurrency: 2 } as never)).toThrow("workers");
  await expect(queue.enqueueMany([{ to: "a" }] as never)).rejects.toThrow("with a payload");
  await expect(queue.enqueue(1, { delay: 5 } as never)).rejects.toThrow("delayMs");
  await expect(queue.enqueue(1, { namespace: "other" } as never)).rejects.toThrow("defineQueue");
  expect(await all(client.queues.list())).toEqual([]);
});
