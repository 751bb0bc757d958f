/** A healthy server behind a relay that forgets connections without telling either side. */
import type { Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { describe, expect, onTestFinished, test } from "vitest";
import { chunksOf } from "../../../src/api/bodies.ts";
import type { HttpLockdOptions } from "../../../src/client/transports/http/http-options.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { failureOf, httpLockdAt } from "./http/http-fixture.ts";

const leasing = { key: "k", owner: "me", ttlSeconds: 600 };
const taking = { queue: "q", owner: "me", visibilityTimeoutSeconds: 100 };
const bytes = Buffer.from("x");

async function setUp(options: HttpLockdOptions) {
  const clock = new ManualClock();
  const server = await startRealServer({ clock });
  const relay = await TcpProxy.before(server.url);
  onTestFinished(async () => {
    await relay.close();
    await server.stop();
  });
  const seen = new Set<Socket>();
  const forgotten = new Set<Socket>();
  const traffic = { request: "", response: "" };
  relay.decide = (direction, chunk, client) => {
    seen.add(client);
    if (forgotten.has(client)) return "stall";
    traffic[direction] += chunk.toString("latin1", 0, 2_000);
    return undefined;
  };
  const lockd = httpLockdAt(relay.url, { clock, ...options });
  onTestFinished(async () => {
    void lockd.close();
    await clock.advance(50);
  });
  const forget = (): void => {
    for (const client of seen) forgotten.add(client);
  };
  /** Makes some connections, and forgets them while they are idle. */
  const forgetIdle = async (): Promise<void> => {
    await Promise.all([1, 2, 3].map(() => lockd.schedules.list({})));
    await lockd.status({ key: "k" });
    forget();
  };
  const count = (direction: keyof typeof traffic, text: string): number =>
    traffic[direction].split(text).length - 1;
  /** Advances the clock once a further chunk has been dropped. */
  let dropped = 0;
  const afterDrop = async (ms: number): Promise<void> => {
    await until(() => relay.faults > dropped);
    dropped = relay.faults;
    await clock.advance(ms);
  };
  /** Awaits a call whose check may take a forgotten connection too, and then has to time out. */
  const checked = async <Result>(call: Promise<Result>): Promise<Result> => {
    let isOver = false;
    const over = call.finally(() => (isOver = true));
    await until(() => isOver || relay.faults > dropped);
    if (!isOver) await afterDrop(1_500);
    return await over;
  };
  return {
    checked,
    clock,
    engine: server.lockd,
    relay,
    lockd,
    forget,
    forgetIdle,
    count,
    afterDrop,
  };
}

describe.each(["undici", "node"] as const)("over HTTP with %s", (httpLibrary) => {
  test("an enqueue is sent again on a new connection, and stored once", async () => {
    const { engine, lockd, forgetIdle, afterDrop } = await setUp({ httpLibrary });
    await forgetIdle();
    const enqueued = lockd.queues.enqueue({ queue: "q", dedupeKey: "once" }, bytes);
    await afterDrop(15_000);
    await enqueued;
    expect((await engine.queues.list({})).queues).toMatchObject([{ ready: 1 }]);
  });

  test("a batch whose response was dropped is stored once", async () => {
    const { engine, relay, lockd, afterDrop } = await setUp({ httpLibrary });
    await lockd.status({ key: "k" });
    relay.decide = (direction) => (direction === "response" && !relay.faults ? "stall" : undefined);
    const messages = [{ payload: bytes }, { payload: bytes }];
    const enqueued = lockd.queues.enqueueMany({ queue: "q", messages, idempotencyKey: "once" });
    await afterDrop(15_000);
    expect((await enqueued).messages).toHaveLength(2);
    expect((await engine.queues.list({})).queues).toMatchObject([{ ready: 2 }]);
  });

  test("an enqueue is not sent again after the window of its dedupe key", async () => {
    const { engine, relay, lockd, afterDrop } = await setUp({ httpLibrary });
    await lockd.status({ key: "k" });
    relay.decide = (direction) => (direction === "response" && !relay.faults ? "stall" : undefined);
    const request = { queue: "q", dedupeKey: "once", dedupeWindowSeconds: 5 };
    const failure = failureOf(lockd.queues.enqueue(request, bytes));
    await afterDrop(15_000);
    expect(await failure).toMatchObject({ code: "timeout", outcomeUnknown: true });
    expect((await engine.queues.list({})).queues).toMatchObject([{ ready: 1 }]);
  });

  test("an acquire that would wait for ever gets a free key", async () => {
    const { lockd, forgetIdle, afterDrop, checked } = await setUp({ httpLibrary });
    await forgetIdle();
    const acquired = lockd.acquire(leasing);
    await afterDrop(15_000);
    expect(await checked(acquired)).toMatchObject({ fencingToken: 1 });
  });

  test("a waiter is left in its place, until its grant is lost", async () => {
    const { clock, engine, lockd, forget, count, afterDrop, checked } = await setUp({
      httpLibrary,
    });
    const held = await engine.acquire({ ...leasing, owner: "first" });
    const acquired = lockd.acquire(leasing);
    await until(async () => (await engine.status({ key: "k" })).waiters === 1);
    const timers = clock.scheduled;
    await clock.advance(15_000);
    await until(() => count("response", '"waiters":1') === 1 && clock.scheduled === timers);
    expect(count("request", "/v1/acquire")).toBe(1);
    forget();
    await engine.release(held);
    await afterDrop(15_000);
    expect(await checked(acquired)).toMatchObject({ fencingToken: 2, replayed: true });
  });

  test("a dequeue outlasts its polls, and a connection that is lost", async () => {
    const { clock, engine, lockd, forget, count, afterDrop, checked } = await setUp({
      httpLibrary,
    });
    const taken = lockd.queues.dequeue(taking);
    const isWaiting = async () => (await engine.queues.stats(taking)).waitingConsumers === 1;
    await until(isWaiting);
    await clock.advance(20_000);
    await until(async () => count("request", "/dequeue") === 2 && (await isWaiting()));
    forget();
    await clock.advance(20_000);
    await engine.queues.enqueue({ queue: "q" }, bytes);
    await afterDrop(15_000);
    expect(await checked(taken)).toMatchObject([{ attempts: 1 }]);
  });

  test("an idle subscription is opened again, but not while it may hold a message", async () => {
    const { clock, engine, lockd, forget, count } = await setUp({ httpLibrary });
    await engine.queues.enqueue({ queue: "q" }, bytes);
    const deliveries = (await lockd.queues.subscribe(taking))[Symbol.asyncIterator]();
    const { value: first } = await deliveries.next();
    const next = deliveries.next();
    await clock.advance(0);
    const timers = clock.scheduled;
    await clock.advance(60_000);
    // The responses are to the question for the version, the subscription and a probe.
    await until(() => count("response", "200 OK") === 3 && clock.scheduled === timers);
    expect(count("request", "/subscribe")).toBe(1);
    await engine.queues.ack(first);
    forget();
    await clock.advance(60_100);
    await until(() => count("request", "/subscribe") === 2);
    // The server cannot know that the first subscription is gone, and gives that a message too.
    for (const payload of [bytes, bytes]) await engine.queues.enqueue({ queue: "q" }, payload);
    expect(await next).toMatchObject({ done: false });
  });

  test("a watch is opened again", async () => {
    const { clock, engine, lockd, forget } = await setUp({ httpLibrary });
    const events = (await lockd.queues.watch({ queue: "q" }))[Symbol.asyncIterator]();
    expect((await events.next()).value).toMatchObject({ available: false });
    forget();
    const next = events.next();
    await engine.queues.enqueue({ queue: "q" }, bytes);
    await clock.advance(60_100);
    expect((await next).value).toMatchObject({ available: true });
  });

  test("a slow producer and a slow reader are not the server's silence", async () => {
    const { clock, lockd, count } = await setUp({ httpLibrary });
    const lease = await lockd.acquire(leasing);
    const piece = Buffer.alloc(4 * 1024 * 1024);
    async function* slowly(): AsyncGenerator<Uint8Array> {
      yield bytes;
      await until(() => count("request", "/v1/attachments") === 1);
      await clock.advance(100_000);
      yield piece;
    }
    await lockd.attachments.attach({ ...lease, name: "a" }, slowly());
    const { body } = await lockd.attachments.retrieve({ ...lease, name: "a" });
    let size = 0;
    for await (const chunk of chunksOf(body)) {
      if (size === 0) await clock.advance(100_000);
      size += chunk.length;
    }
    expect(size).toBe(piece.length + 1);
  });

  test("a download that stalls fails", async () => {
    const { clock, engine, relay, lockd } = await setUp({ httpLibrary });
    const lease = await engine.acquire(leasing);
    await engine.attachments.attach({ ...lease, name: "a" }, Buffer.alloc(1024 * 1024));
    let chunks = 0;
    relay.decide = (direction) => (direction === "response" && ++chunks > 2 ? "stall" : undefined);
    const { body } = await lockd.attachments.retrieve({ ...lease, name: "a" });
    let error: unknown;
    buffer(chunksOf(body)).catch((failure: unknown) => (error = failure));
    await until(() => clock.advance(15_000).then(() => error !== undefined));
    expect(error).toMatchObject({ code: "truncated" });
  });
});

test("after a WebSocket is found dead, no equally old HTTP connection is used", async () => {
  const { relay, lockd, forgetIdle, afterDrop } = await setUp({ wire: "first" });
  await forgetIdle();
  const acquired = lockd.acquire(leasing);
  await afterDrop(40_000);
  expect(await acquired).toMatchObject({ fencingToken: 1 });
  expect(relay.faults).toBe(1);
});

test("after an HTTP connection is found dead, an equally old WebSocket is not used", async () => {
  const { lockd, forgetIdle, afterDrop } = await setUp({ wire: "first" });
  await forgetIdle();
  const failure = failureOf(lockd.schedules.list({}));
  await afterDrop(15_000);
  expect(await failure).toMatchObject({ code: "timeout" });
  expect(await lockd.status({ key: "k" })).toMatchObject({ held: false });
});
