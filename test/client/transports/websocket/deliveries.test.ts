/** Messages over the WebSocket: long ones, windows, and consumers that leave. */
import { describe, expect, onTestFinished, test } from "vitest";
import { JsonText } from "../../../../src/api/json-text.ts";
import type { Delivery, DeliveryStream } from "../../../../src/api/queues.ts";
import { addressOf } from "../../../../src/client/queue/message-fields.ts";
import { bytesOf } from "../../../conformance/lockd-suite.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { until } from "../../../support/until.ts";
import { failureOf, httpLockdAt } from "../http/http-fixture.ts";
import { Front } from "./front.ts";

const queue = { queue: "q" };
const ask = { ...queue, owner: "w", visibilityTimeoutSeconds: 1_800 };
const long = 65_537;

/** The client's clock stands still, so no wait for the WebSocket runs out by itself. */
async function served() {
  const server = await startRealServer({});
  const front = await Front.before(server.url);
  const clock = new ManualClock();
  const { queues } = httpLockdAt(front.url, { wire: "first", clock });
  onTestFinished(() => server.stop());
  const engine = server.lockd.queues;
  return {
    front,
    clock,
    queues,
    engine,
    put: async (...sizes: number[]) => {
      for (const size of sizes) await engine.enqueue(queue, Buffer.alloc(size, 0xff));
    },
    counts: async () => (await engine.list(queue)).queues[0],
    waiting: (count: number) =>
      until(async () => (await engine.stats(queue)).waitingConsumers === count),
  };
}

/** The length of its payload, and its attempts. */
async function seen({ payload, attempts }: Delivery): Promise<readonly number[]> {
  return [(await bytesOf(payload)).length, attempts];
}

function reader(stream: DeliveryStream): () => Promise<Delivery> {
  const iterator = stream[Symbol.asyncIterator]();
  return async () => (await iterator.next()).value;
}

describe("long messages", () => {
  test.each([
    [0, []],
    [65_536, []],
    [long, ["/v1/queue/enqueue", "/v1/queue/dequeue"]],
  ])("%i bytes take HTTP for %j, at the first attempt", async (size, paths) => {
    const { queues, front } = await served();
    const payload = Buffer.alloc(size, 0xfe);
    const attributes = new JsonText('{"n":12345678901234567890,"1":1.0}') as never;
    await queues.enqueue({ ...queue, attributes }, payload, { correlationId: "mine" });
    const [delivery] = await queues.dequeue(ask);
    expect(delivery).toMatchObject({ attempts: 1, correlationId: "mine" });
    expect(delivery?.attributes).toStrictEqual(attributes);
    expect(payload.equals(await bytesOf(delivery?.payload ?? Buffer.from("none")))).toBe(true);
    expect(front.paths).toEqual(paths);
  });

  test("a page that is too long as a whole comes whole over HTTP", async () => {
    const { queues, front, put } = await served();
    await put(40_000, 40_001, 3);
    const page = await queues.dequeue({ ...ask, pageSize: 5, waitSeconds: -1 });
    expect((await Promise.all(page.map(seen))).flat()).toEqual([40_000, 1, 40_001, 1, 3, 1]);
    expect(front.paths).toEqual(["/v1/queue/dequeue"]);
  });

  test.each([1, 8])("a subscription with a window of %i goes on over HTTP", async (pageSize) => {
    const { queues, front, put } = await served();
    const sizes = [1, 20_000, long, 4];
    await put(...sizes);
    const got: (readonly number[])[] = [];
    for await (const delivery of await queues.subscribe({ ...ask, pageSize, waitSeconds: -1 })) {
      got.push(await seen(delivery));
      await queues.ack(addressOf(delivery));
    }
    expect(got).toEqual(sizes.map((size) => [size, 1]));
    expect(front.paths).toEqual(["/v1/queue/subscribe"]);
  });

  test("all who wait move to HTTP, and one gets it; the others can still be closed", async () => {
    const { queues, front, put, waiting } = await served();
    await put(1, 1);
    const streams = [await queues.subscribe(ask), await queues.subscribe(ask)];
    const seconds = streams.map(async (stream) => {
      const next = reader(stream);
      await queues.ack(addressOf(await next()));
      const second: Delivery | undefined = await next();
      return second && (await seen(second));
    });
    await waiting(2);
    await put(long);
    expect(await Promise.race(seconds)).toEqual([long, 1]);
    await waiting(1);
    await Promise.all(streams.map((stream) => stream.close()));
    expect(await Promise.all(seconds)).toContain(undefined);
    expect(front.paths).toContain("/v1/queue/subscribe");
    await waiting(0);
  });
});

describe("windows", () => {
  test("by default nothing is leased for a consumer that has not asked for it", async () => {
    const { queues, put, counts } = await served();
    await put(1, 2);
    const stream = await queues.subscribe(ask);
    const next = reader(stream);
    await queues.ack(addressOf(await next()));
    await queues.stats(queue);
    expect(await counts()).toMatchObject({ ready: 1, inFlight: 0 });
    expect(await seen(await next())).toEqual([2, 1]);
    await stream.close();
  });

  test("what came ahead and was not read is deferred at the close", async () => {
    const { queues, engine, put, counts } = await served();
    await put(1, 2, 3, 4, 5);
    const stream = await queues.subscribe({ ...ask, pageSize: 3 });
    await reader(stream)();
    await until(async () => expect(await counts()).toMatchObject({ ready: 2, inFlight: 3 }));
    await stream.close();
    await until(async () => expect(await counts()).toMatchObject({ ready: 4, inFlight: 1 }));
    const rest = await engine.dequeue({ ...ask, pageSize: 4 });
    expect(rest.map(({ failureAttempts }) => failureAttempts)).toEqual([0, 0, 0, 0]);
  });
});

describe("a consumer that leaves", () => {
  test.each(["dequeue", "subscribe"] as const)(
    "returns the message that was on its way when it gave up %s",
    async (verb) => {
      const { queues, engine, put, waiting, counts, front } = await served();
      const leaving = new AbortController();
      const failure = failureOf(queues[verb](ask, { signal: leaving.signal }));
      await waiting(1);
      const letPass = front.hold();
      await put(1);
      await until(() => front.heldBytes > 300);
      leaving.abort(new Error("enough"));
      expect(await failure).toMatchObject({ message: "enough" });
      expect(await counts()).toMatchObject({ inFlight: 1 });
      letPass();
      expect(await engine.dequeue(ask)).toMatchObject([{ attempts: 1, failureAttempts: 0 }]);
    },
  );

  test("by a lost connection is leased nothing more, until it is back", async () => {
    const { queues, engine, put, waiting, front, clock } = await served();
    await put(1);
    const next = reader(await queues.subscribe({ ...ask, pageSize: 2 }));
    await next();
    await waiting(1);
    front.cut();
    const second = next();
    await waiting(0);
    await put(2);
    expect(await engine.dequeue(ask)).toMatchObject([{ attempts: 1, payloadBytes: 2 }]);
    await put(3);
    await until(() => clock.advance(100).then(() => front.upgrades === 2));
    expect(await seen(await second)).toEqual([3, 1]);
  });
});
