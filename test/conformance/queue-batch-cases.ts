/** Batches of messages, on every transport and store. */
import { JsonText, printJson } from "../../src/api/json-text.ts";
import type { BatchMessage } from "../../src/api/message-batch.ts";
import { bytesOf, expect, type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { QueueFixture, textOf } from "./queue-fixture.ts";

function message(text: string, options: Partial<BatchMessage> = {}): BatchMessage {
  return { payload: Buffer.from(text), visibilityMs: 600_000, ...options };
}

async function texts(q: QueueFixture): Promise<string[]> {
  return await Promise.all((await q.page({ pageSize: 64 })).map(textOf));
}

export function batchCases(fixture: LockdFixture): void {
  test("each message of a batch has its own options, and the results are in order", async () => {
    const q = new QueueFixture(fixture);
    const bytes = Buffer.from([0, 255, 10]);
    const attributes = new JsonText('{"id":12345678901234567890}') as never;
    const given = [
      message("first", { group: "g" }),
      message("second", { group: "g" }),
      message("later", { delayMs: 3_600_000 }),
      message("", {
        payload: bytes,
        priority: 5,
        attributes,
        correlationId: "own",
        maxAttempts: 2,
      }),
      message("é", { payloadContentType: "text/plain" }),
    ];
    const request = { queue: q.queue, messages: given };
    const { messages } = await q.queues.enqueueMany(request, { correlationId: "call" });
    expect(messages.map(({ payloadBytes }) => payloadBytes)).toEqual([5, 6, 5, 3, 2]);
    const urgent = await q.take();
    const first = await q.take();
    const last = await q.take();
    expect([urgent, first, last]).toMatchObject([
      { messageId: messages[3]?.messageId, correlationId: "own", maxAttempts: 2 },
      { messageId: messages[0]?.messageId, correlationId: "call", visibilityTimeoutSeconds: 600 },
      { messageId: messages[4]?.messageId, payloadContentType: "text/plain" },
    ]);
    expect(await bytesOf(urgent.payload)).toEqual(bytes);
    expect(printJson(urgent.attributes)).toBe('{"id":12345678901234567890}');
    await q.expectEmpty();
    await q.ack(first);
    expect(await textOf(await q.take())).toBe("second");
  });

  test("a repeated batch adds nothing, and gets the first response again", async () => {
    const q = new QueueFixture(fixture);
    const before = await q.put("before", { dedupeKey: "old" });
    const keys = ["old", "new", "new", undefined];
    const messages = keys.map((dedupeKey, at) => message(`m${at}`, { dedupeKey }));
    // An idempotency key is no dedupe key, even if they are spelled alike.
    const request = { queue: q.queue, messages, idempotencyKey: "old" };
    const first = await q.queues.enqueueMany(request);
    expect(first.messages).toMatchObject([
      { duplicate: true, messageId: before.messageId },
      { duplicate: false },
      { duplicate: true, messageId: first.messages[1]?.messageId },
      { duplicate: false },
    ]);
    expect(await q.queues.enqueueMany(request)).toEqual(first);
    expect(await refusal(q.queues.enqueueMany({ ...request, messages: [] }))).toBe("invalid_body");
    expect(await texts(q)).toEqual(["before", "m1", "m3"]);
  });

  test("an idempotency key is refused for other messages, whatever differs", async () => {
    const q = new QueueFixture(fixture);
    const send = (messages: BatchMessage[], correlationId?: string) =>
      q.queues.enqueueMany({ queue: q.queue, messages, idempotencyKey: "k" }, { correlationId });
    const a = message("a");
    const b = message("b", { attributes: { user: { id: 1 } } });
    const first = await send([a, b], "first");
    const changes: Partial<BatchMessage>[] = [
      { payload: Buffer.from("c") },
      { attributes: { user: { id: 2 } } },
      { payloadContentType: "text/plain" },
      { delayMs: 1 },
      { ttlMs: 60_000 },
      { visibilityMs: 5_000 },
      { maxAttempts: 1 },
      { maxDeliveries: 1 },
      { priority: 1 },
      { group: "g" },
      { dedupeKey: "d" },
      { sourceId: "s" },
    ];
    const shifted = [message("ab"), { ...b, payload: Buffer.from("") }];
    for (const other of [[b, a], shifted, ...changes.map((change) => [a, { ...b, ...change }])]) {
      expect(await send(other).catch(String)).toMatch(/invalid_body: idempotency_key was used/);
    }
    expect(await send([{ ...a, correlationId: "own", priority: 0 }, b], "retry")).toMatchObject({
      messages: first.messages.map(({ messageId }) => ({ messageId, duplicate: false })),
    });
    expect(await texts(q)).toEqual(["a", "b"]);
  });

  test("a batch with one bad message, or with too many, stores none", async () => {
    const q = new QueueFixture(fixture);
    const send = (messages: BatchMessage[]) =>
      q.queues.enqueueMany({ queue: q.queue, messages, idempotencyKey: "k" });
    expect(await send([message("a"), message("b", { priority: 101 })]).catch(String)).toMatch(
      /invalid_queue_option: messages\[1\]: priority/,
    );
    expect(await refusal(send([message("a"), message("x".repeat(8_193))]))).toBe("invalid_body");
    const full = Array.from({ length: 125 }, (_, at) => message("", { dedupeKey: `k${at}` }));
    expect(await refusal(send([...full, message("")]))).toBe("invalid_body");
    expect(await send([])).toEqual({ messages: [] });
    await q.expectEmpty();
    expect((await send(full)).messages).toHaveLength(125);
  });
}

export function sourceIdCases(fixture: LockdFixture): void {
  test("a source id adds one message, even if that is acked, cancelled or purged", async () => {
    const q = new QueueFixture(fixture);
    const { queue } = q;
    const send = async (sourceId: string) => await q.put(sourceId, { sourceId });
    const first = [await send("acked"), await send("cancelled"), await send("purged")];
    expect(first.map(({ duplicate }) => duplicate)).toEqual([false, false, false]);
    await q.ack(await q.take());
    await q.queues.cancel({ queue, messageId: first[1]?.messageId });
    expect(await q.queues.purgeMessages({ queue })).toMatchObject({ purged: 1 });
    const duplicates = first.map((result) => ({ messageId: result.messageId, duplicate: true }));
    const again = [await send("acked"), await send("cancelled"), await send("purged")];
    expect(again).toMatchObject(duplicates);
    const messages = ["acked", "cancelled", "purged"].map((sourceId) => message("", { sourceId }));
    expect(await q.queues.enqueueMany({ queue, messages })).toMatchObject({ messages: duplicates });
    expect(await q.put("x".repeat(9_000), { sourceId: "acked" })).toMatchObject(
      duplicates[0] ?? {},
    );
    await q.expectEmpty();
    expect((await new QueueFixture(fixture).put("", { sourceId: "acked" })).duplicate).toBe(false);
  });

  test("a source id is no dedupe key or idempotency key, and changes neither", async () => {
    const q = new QueueFixture(fixture);
    const messages = [
      message("a", { dedupeKey: "k" }),
      message("b", { sourceId: "k" }),
      message("same key", { sourceId: "s", dedupeKey: "k" }),
      message("same source", { sourceId: "s", dedupeKey: "free" }),
      message("c", { dedupeKey: "  k!", sourceId: "k!" }),
      message("d", { dedupeKey: "free" }),
    ];
    const request = { queue: q.queue, messages, idempotencyKey: " k" };
    const first = await q.queues.enqueueMany(request);
    const ofFirst = { duplicate: true, messageId: first.messages[0]?.messageId };
    expect(first.messages.slice(2, 4)).toMatchObject([ofFirst, ofFirst]);
    expect(await q.queues.enqueueMany(request)).toEqual(first);
    expect(await texts(q)).toEqual(["a", "b", "c", "d"]);
  });

  test("a source id is refused in a transaction, if it is long, or in a full batch", async () => {
    const q = new QueueFixture(fixture);
    const txnId = "0000000000000000000g";
    expect(await refusal(q.put("", { sourceId: "s", txnId }))).toBe("invalid_queue_option");
    expect(await refusal(q.put("", { sourceId: "s".repeat(257) }))).toBe("invalid_queue_option");
    const messages = Array.from({ length: 126 }, (_, at) => message("", { sourceId: `s${at}` }));
    expect(await refusal(q.queues.enqueueMany({ queue: q.queue, messages }))).toBe("invalid_body");
    await q.expectEmpty();
  });
}

export function ackBatchCases(fixture: LockdFixture): void {
  test("a batch of acks removes all of its messages, or none", async () => {
    const q = new QueueFixture(fixture);
    for (const text of "ab") await q.put(text);
    const one = await q.take();
    const other = await q.take();
    const ack = async (...messages: (typeof one)[]) =>
      q.queues.ackMany({ queue: q.queue, messages });
    const mismatch = "queue_message_lease_mismatch";
    expect(await refusal(ack(one, { ...other, fencingToken: 9 }))).toBe(mismatch);
    expect(await ack(one, other)).toEqual({ next: [] });
    expect([await refusal(ack(one)), await refusal(q.ack(other))]).toEqual([mismatch, "not_found"]);
  });

  test("an ack brings the next message of its subscription, unchanged", async () => {
    const q = new QueueFixture(fixture);
    const payload = Buffer.from([0, 255]);
    const attributes = new JsonText('{"id":12345678901234567890}') as never;
    const given = [message("first"), message("", { payload, attributes })];
    await q.queues.enqueueMany({ queue: q.queue, messages: given });
    const next = [];
    for await (const first of await q.queues.subscribe({ queue: q.queue, owner: "w" })) {
      const messages = [{ ...first, next: true }];
      next.push(...(await q.queues.ackMany({ queue: q.queue, messages })).next);
      break;
    }
    expect(next).toMatchObject([{ index: 0 }]);
    for (const { delivery } of next) {
      expect(await bytesOf(delivery.payload)).toEqual(payload);
      expect(printJson(delivery.attributes)).toBe('{"id":12345678901234567890}');
      await q.ack(delivery);
    }
  });
}
