/** Enqueue, dequeue and what can be seen of a queue. */

import { LockdConfigError } from "../../src/api/errors.ts";
import { until } from "../support/until.ts";
import { expect, freshKey, type LockdFixture, test } from "./lockd-suite.ts";
import { freshQueue, identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const uuid7 = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

export function enqueueCases(fixture: LockdFixture): void {
  test("a message gets an id, its attempt limit and its size", async () => {
    const queue = new QueueFixture(fixture);
    const response = await queue.put("payload", { visibilityTimeoutSeconds: undefined });
    expect(response).toMatchObject({
      namespace: "default",
      queue: queue.queue,
      attempts: 0,
      maxAttempts: 5,
      failureAttempts: 0,
      payloadBytes: 7,
      visibilityTimeoutSeconds: 30,
      duplicate: false,
    });
    expect(response.messageId).toMatch(uuid7);
    expect(response.correlationId).not.toBe("");
  });

  test("names are normalised once, or refused", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await expect(queue.put("", { queue: " " })).rejects.toMatchObject({ code: "missing_queue" });
    for (const name of ["a/b", "..", ".", "q".repeat(129), "späti"]) {
      const refused = queue.put("", { queue: name });
      await expect(refused).rejects.toMatchObject({ code: "invalid_queue" });
    }
    const reserved = queue.put("", { namespace: ".x" });
    await expect(reserved).rejects.toMatchObject({ code: "invalid_namespace" });
    const response = await queue.put("x", { queue: ` ${queue.queue.toUpperCase()} ` });
    expect(response.queue).toBe(queue.queue);
    expect((await queue.take()).queue).toBe(queue.queue);
    const longest = `l${freshQueue().repeat(20)}`.slice(0, 128);
    await queue.put("long", { queue: longest });
    expect(await textOf(await queue.take({ queue: longest }))).toBe("long");
  });

  test("an empty payload is valid", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("");
    const delivery = await queue.take();
    expect(delivery.payloadBytes).toBe(0);
    expect(await textOf(delivery)).toBe("");
  });

  test("the message keeps the correlation id of its enqueue", async () => {
    const queue = new QueueFixture(fixture);
    const call = { correlationId: "abc" };
    const request = { queue: queue.queue, visibilityTimeoutSeconds: 600 };
    const response = await queue.queues.enqueue(request, Buffer.from("x"), call);
    expect(response.correlationId).toBe("abc");
    const delivery = await queue.take();
    expect(delivery.correlationId).toBe("abc");
    const other = { correlationId: "other" };
    const extended = await queue.queues.extend(identityOf(delivery), other);
    expect(extended.correlationId).toBe("abc");
    const identity = { ...identityOf(delivery), metaEtag: extended.metaEtag };
    expect((await queue.queues.nack(identity, other)).correlationId).toBe("abc");
    const tooLong = { correlationId: "x".repeat(129) };
    const generated = await queue.queues
      .enqueue(request, Buffer.from("x"), tooLong)
      .catch((error: unknown) => error);
    // A client rejects an invalid id before sending; an engine generates its own instead.
    if (generated instanceof LockdConfigError) return;
    expect(generated).toMatchObject({ correlationId: expect.stringMatching(uuid7) });
  });

  test("ids rise in the order of the enqueues", async () => {
    const queue = new QueueFixture(fixture);
    const ids: string[] = [];
    for (let at = 0; at < 20; at += 1) ids.push((await queue.put(String(at))).messageId);
    expect([...ids].sort()).toEqual(ids);
    expect(new Set(ids).size).toBe(20);
  });

  test("a large payload streams in and out, and is gone with its message", async () => {
    const queue = new QueueFixture(fixture);
    const bytes = Buffer.alloc(3_000_000, "large payload ");
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (let at = 0; at < bytes.length; at += 65_536) yield bytes.subarray(at, at + 65_536);
    }
    const response = await queue.queues.enqueue({ queue: queue.queue }, chunks());
    expect(response.payloadBytes).toBe(bytes.length);
    const delivery = await queue.take({ visibilityTimeoutSeconds: 600 });
    expect((await textOf(delivery)) === bytes.toString()).toBe(true);
    await queue.ack(delivery);
    await queue.expectEmpty();
  });

  test("a payload that breaks off makes no message", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield Buffer.alloc(20_000);
      throw new Error("connection lost");
    }
    await expect(queue.queues.enqueue({ queue: queue.queue }, broken())).rejects.toThrow();
    await queue.expectEmpty();
  });

  test("attributes, content type and bounds of options", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const attributes = { kind: "mail", tries: 3, deep: { list: [1, null, "ü"] } };
    await queue.put("x", { attributes, payloadContentType: "text/plain; charset=utf-8" });
    const delivery = await queue.take();
    expect(delivery.attributes).toEqual(attributes);
    expect(delivery.payloadContentType).toBe("text/plain; charset=utf-8");
    const wrong = [
      { request: { payloadContentType: "a\nb" }, code: "invalid_body" },
      { request: { attributes: { big: "x".repeat(3000) } }, code: "invalid_body" },
      { request: { priority: 101 }, code: "invalid_queue_option" },
      // Over HTTP a fraction is already rejected as not being an integer.
      { request: { priority: 0.5 }, code: expect.stringMatching(/^invalid_(queue_option|body)$/) },
      { request: { group: "g".repeat(129) }, code: "invalid_queue_option" },
      { request: { dedupeKey: "k".repeat(257) }, code: "invalid_queue_option" },
      { request: { dedupeKey: "k", dedupeWindowSeconds: 999_999 }, code: "invalid_queue_option" },
      { request: { txnId: "nope" }, code: "invalid_txn" },
    ];
    for (const { request, code } of wrong) {
      await expect(queue.put("", request)).rejects.toMatchObject({ code });
    }
    await queue.put("y", { delaySeconds: -5, ttlSeconds: -1, maxAttempts: 0, attributes: {} });
    expect(await queue.take()).toMatchObject({ maxAttempts: 5, attributes: {} });
  });
}

export function dequeueCases(fixture: LockdFixture): void {
  test("an empty queue returns waiting, at once or after the wait", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const atOnce = await queue.page().catch((error: unknown) => error);
    expect(atOnce).toMatchObject({ code: "waiting" });
    expect((atOnce as { retryAfterMs?: number }).retryAfterMs ?? 0).toBe(0);
    const from = performance.now();
    const waited = queue.page({ waitSeconds: 2 });
    await expect(waited).rejects.toMatchObject({ code: "waiting", retryAfterMs: 2000 });
    expect(performance.now() - from).toBeGreaterThan(1900);
  });

  test("an enqueue wakes a waiting consumer", async () => {
    const queue = new QueueFixture(fixture);
    const waiting = queue.take();
    await queue.consumers(1);
    const { messageId } = await queue.put("x");
    expect((await waiting).messageId).toBe(messageId);
  });

  test("a consumer that aborts its wait gets nothing", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const leaving = new AbortController();
    const request = { queue: queue.queue, owner: "gone", waitSeconds: 0 };
    const waiting = queue.queues.dequeue(request, { signal: leaving.signal });
    await queue.consumers(1);
    leaving.abort(new Error("went away"));
    await expect(waiting).rejects.toThrow("went away");
    await queue.consumers(0);
    await queue.put("x");
    expect((await queue.take()).attempts).toBe(1);
  });

  test("a delivery has all its fields", async () => {
    const queue = new QueueFixture(fixture);
    const { messageId } = await queue.put("x");
    const delivery = await queue.take();
    expect(delivery).toMatchObject({ messageId, attempts: 1, fencingToken: 1, maxAttempts: 5 });
    expect(delivery).toMatchObject({ failureAttempts: 0, payloadBytes: 1, state: undefined });
    expect(delivery.notVisibleUntilUnix).toBe(delivery.leaseExpiresAtUnix);
    expect(delivery.leaseId).toMatch(/^[0-9a-v]{20}$/);
    expect(delivery.txnId).toMatch(/^[0-9a-v]{20}$/);
    expect(delivery.metaEtag).not.toBe("");
  });

  test("a page is in the order of the enqueues, and has at most 64", async () => {
    const queue = new QueueFixture(fixture);
    for (const text of ["a", "b", "c"]) await queue.put(text);
    const two = await queue.page({ pageSize: 2 });
    expect(await Promise.all(two.map(textOf))).toEqual(["a", "b"]);
    await Promise.all(Array.from({ length: 70 }, () => queue.put("more")));
    expect(await queue.page({ pageSize: 100 })).toHaveLength(64);
  });

  test("visibility is the consumer's, else the message's, else the server's", async () => {
    const lengthOf = async (own: number, requested: number): Promise<number> => {
      // In a shared queue, an earlier message would come first once its lease had expired.
      const queue = new QueueFixture(fixture);
      await queue.put("x", { visibilityTimeoutSeconds: own });
      const request = { visibilityTimeoutSeconds: requested };
      return (await queue.take(request)).visibilityTimeoutSeconds;
    };
    expect(await lengthOf(60, 7)).toBe(7);
    expect(await lengthOf(60, 0)).toBe(60);
    expect(await lengthOf(0, 0)).toBe(30);
    expect(await lengthOf(0, 99_999)).toBe(1800);
  });

  test("bad requests name their mistake, also on an empty queue", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const nobody = queue.page({ owner: " " });
    await expect(nobody).rejects.toMatchObject({ code: "missing_owner" });
    const badTxn = queue.page({ txnId: "nope", waitSeconds: 0 });
    await expect(badTxn).rejects.toMatchObject({ code: "invalid_txn" });
    const nowhere = queue.page({ queue: "" });
    await expect(nowhere).rejects.toMatchObject({ code: "missing_queue" });
  });

  test("of five consumers one gets the message", async () => {
    const queue = new QueueFixture(fixture);
    const leaving = new AbortController();
    const request = { queue: queue.queue, owner: "w", waitSeconds: 0 };
    const consumers = Array.from({ length: 5 }, () =>
      queue.queues.dequeue(request, { signal: leaving.signal }),
    );
    const all = Promise.allSettled(consumers);
    await queue.consumers(5);
    await queue.put("x");
    await Promise.race(consumers);
    await queue.consumers(4);
    leaving.abort(new Error("went away"));
    const ended = (await all).map(({ status }) => status);
    expect(ended.filter((status) => status === "fulfilled")).toHaveLength(1);
  });

  test("a delayed message reaches a waiting consumer when its delay ends", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("much later", { delaySeconds: 600 });
    await queue.expectEmpty();
    const from = Date.now();
    await queue.put("x", { delaySeconds: 2 });
    expect(await textOf(await queue.take())).toBe("x");
    expect(Date.now() - from).toBeGreaterThanOrEqual(1980);
  });

  test("an expired delivery is redelivered under a new lease", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const first = await queue.take();
    await queue.expectEmpty();
    await queue.shorten(first);
    const second = await queue.take();
    expect(second).toMatchObject({ attempts: 2, fencingToken: 2, failureAttempts: 0 });
    expect(second.leaseId).not.toBe(first.leaseId);
    expect(second.metaEtag).not.toBe(first.metaEtag);
  });

  test("start_after has no effect", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    expect(await textOf(await queue.take({ startAfter: "zzz" }))).toBe("x");
  });

  test("waiting consumers are served in the order in which they came", async () => {
    const queue = new QueueFixture(fixture);
    const served: number[] = [];
    const consumers: Promise<unknown>[] = [];
    for (const n of [1, 2, 3]) {
      consumers.push(queue.take().then(() => served.push(n)));
      await queue.consumers(n);
    }
    for (let at = 0; at < 3; at += 1) {
      await queue.put(String(at));
      await until(() => expect(served).toHaveLength(at + 1));
    }
    await Promise.all(consumers);
    expect(served).toEqual([1, 2, 3]);
  });

  test("queues of two namespaces have nothing to do with each other", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("there", { namespace: "elsewhere" });
    await queue.expectEmpty();
    expect(await textOf(await queue.take({ namespace: "Elsewhere" }))).toBe("there");
  });
}

export function observerCases(fixture: LockdFixture): void {
  test("stats show the head, count waiting consumers, and change nothing", async () => {
    const queue = new QueueFixture(fixture);
    const address = { queue: queue.queue };
    const nothing = await queue.queues.stats(address);
    expect(nothing).toMatchObject({ available: false, headMessageId: undefined });
    const waiting = queue.take();
    await queue.consumers(1);
    expect((await queue.queues.stats(address)).totalConsumers).toBeGreaterThanOrEqual(1);
    await queue.put("x");
    await queue.ack(await waiting);
    const first = await queue.put("first");
    await queue.put("second");
    for (let at = 0; at < 10; at += 1) {
      const stats = await queue.queues.stats(address);
      expect(stats).toMatchObject({ available: true, headMessageId: first.messageId });
      expect(stats.headEnqueuedAtUnix).toBeGreaterThan(1_600_000_000);
    }
    const delivery = await queue.take();
    expect(delivery).toMatchObject({ messageId: first.messageId, attempts: 1 });
  });

  test("a watch reports the current head and every change of it", async () => {
    const queue = new QueueFixture(fixture);
    const ending = new AbortController();
    const events: { available: boolean; headMessageId: string | undefined }[] = [];
    const call = { signal: ending.signal };
    const watched = await queue.queues.watch({ queue: queue.queue }, call);
    const reading = (async () => {
      for await (const event of watched) events.push(event);
    })();
    await until(() => expect(events).toHaveLength(1));
    expect(events[0]).toMatchObject({ available: false, headMessageId: undefined });
    const { messageId } = await queue.put("x");
    await until(() => expect(events).toHaveLength(2));
    expect(events[1]).toMatchObject({ available: true, headMessageId: messageId });
    const delivery = await queue.take();
    await until(() => expect(events).toHaveLength(3));
    expect(events[2]).toMatchObject({ available: false, headMessageId: undefined });
    await queue.queues.nack({ ...identityOf(delivery), delaySeconds: 1 });
    await until(() => expect(events).toHaveLength(4));
    expect(events[3]).toMatchObject({ available: true, headMessageId: messageId });
    ending.abort();
    await reading.catch(() => undefined);
    expect(events).toHaveLength(4);
  });

  test("a listing counts what is ready, delayed, in flight and dead", async () => {
    const namespace = freshKey().replace("/", "-");
    const queue = new QueueFixture(fixture);
    const there = { namespace };
    await queue.put("dies", { ...there, maxAttempts: 1 });
    const dying = await queue.take(there);
    await queue.queues.nack(identityOf(dying));
    await queue.put("in flight", there);
    await queue.take(there);
    await queue.put("ready", there);
    await queue.put("later", { ...there, delaySeconds: 600 });
    await queue.put("x", { ...there, queue: `${queue.queue}-b` });
    // Ages grow between two calls.
    const listed = async (request: object) => {
      const { queues, ...rest } = await queue.queues.list({ namespace, ...request });
      const counts = queues.map(({ namespace, queue, ready, delayed, inFlight, dead }) => {
        return { namespace, queue, ready, delayed, inFlight, dead };
      });
      return { queues: counts, ...rest };
    };
    const all = await listed({});
    const counts = { ready: 1, delayed: 1, inFlight: 1, dead: 1 };
    expect(all.queues).toHaveLength(2);
    expect(all.queues).toContainEqual(
      expect.objectContaining({ namespace, queue: queue.queue, ...counts }),
    );
    const other = { queue: `${queue.queue}-b`, ready: 1, dead: 0 };
    expect(all.queues).toContainEqual(expect.objectContaining(other));
    expect(all.cursor).toBeUndefined();
    const only = await listed({ queue: queue.queue });
    expect(only.queues).toEqual(all.queues.filter((one) => one.queue === queue.queue));
    expect(await queue.queues.list({ namespace, queue: "no-such" })).toEqual({ queues: [] });
    const first = await listed({ limit: 1 });
    expect(first.queues).toHaveLength(1);
    const second = await listed({ limit: 5, cursor: first.cursor });
    expect([...first.queues, ...second.queues]).toEqual(all.queues);
  });
}
