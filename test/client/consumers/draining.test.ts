/** `group.drain`: handlers finish, and those that do not are run again. */
import { describe, expect, test } from "vitest";
import { LockdTransportError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type {
  ConsumerConfig,
  ConsumerContext,
} from "../../../src/client/consumers/consumer-types.ts";
import { createClient } from "../../../src/index.ts";
import { pause } from "../../../src/platform/pause.ts";
import { openTestLockd } from "../../../src/testing/testing.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";
import { startRealServer } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";
import { all, peek, queueFixture } from "../queue/queue-fixture.ts";

const away = new LockdTransportError("transport", "connection refused");

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));

/** A worker whose handler is running for the first of the messages "a" and "b". */
async function busyWorker(config: Omit<ConsumerConfig, "queue">, signal?: AbortSignal) {
  const fixture = queueFixture();
  for (const text of ["a", "b"]) await fixture.client.enqueue("q", text, { maxAttempts: 1 });
  const errors: unknown[] = [];
  const signals: AbortSignal[] = [];
  const handler = (context: ConsumerContext): unknown => {
    signals.push(context.signal);
    return config.handler(context);
  };
  const onError: ConsumerConfig["onError"] = ({ error }) => void errors.push(error);
  const group = startConsumers(fixture.client, [{ queue: "q", onError, ...config, handler }], {
    signal,
  });
  let hasEnded = false;
  void group.done.then(() => {
    hasEnded = true;
  });
  await fixture.clock.advance(0);
  expect(signals).toHaveLength(1);
  const counts = async () => (await all(fixture.client.queues.list()))[0];
  return { ...fixture, group, errors, signals, counts, hasEnded: () => hasEnded };
}

test("a handler finishes and uses the client; the next message is not taken", async () => {
  const { lockd, clock } = await openTestLockd();
  await lockd.enqueueMany("q", [{ payload: "a" }, { payload: "b" }]);
  const handler = async ({ signal }: ConsumerContext): Promise<void> => {
    await clock.sleep(29_000, signal);
    await lockd.withLease("key", (lease) => lease.mutate("/count++"), { signal });
    await lockd.transaction((tx) => tx.enqueue("next", "x"), { signal });
  };
  const group = startConsumers(lockd, [{ queue: "q", handler }]);
  await clock.advance(0);
  await Promise.all([group.drain(), clock.advance(29_000)]);
  expect(await lockd.load("key")).toEqual({ count: 1 });
  expect(await peek(lockd, "next")).toMatchObject({ text: "x" });
  expect(await peek(lockd, "q")).toMatchObject({ text: "b", attempts: 1 });
  await lockd.close();
});

test("a message that an ack brings after the drain has begun goes back", async () => {
  const go = Promise.withResolvers<void>();
  const worker = await busyWorker({ handler: () => go.promise });
  worker.calls.push = (call) => {
    if (call?.verb === "ackMany") void worker.group.drain();
    return 0;
  };
  go.resolve();
  await worker.clock.advance(10);
  expect([worker.hasEnded(), worker.signals.length]).toEqual([true, 1]);
  expect(await worker.counts()).toMatchObject({ ready: 1, inFlight: 0 });
});

describe("after the timeout", () => {
  const manual = { settle: "manual" } as const;
  type End = (context: ConsumerContext) => Promise<void> | void;
  test.for<[string, End, Partial<ConsumerConfig>?]>([
    ["returns", () => {}],
    ["returns, with a state", () => {}, { withState: true }],
    ["throws", () => Promise.reject(new Error("mine"))],
    ["hangs", () => new Promise(() => {})],
    ["acks", ({ message }) => message.ack()],
    ["acks manually", ({ message }) => message.ack(), manual],
    ["nacks", ({ message }) => message.nack({ delayMs: 60_000 }), manual],
    ["closes its message", ({ message }) => message.close(), manual],
    ["leaves its message", () => {}, manual],
  ])("the message of a handler that %s comes again, uncounted", async ([, end, config]) => {
    const worker = await busyWorker({
      ...config,
      handler: (context) => aborted(context.signal).then(() => end(context)),
    });
    void worker.group.drain();
    await worker.clock.advance(29_999);
    expect(worker.signals[0]?.aborted).toBe(false);
    await worker.clock.advance(5_001);
    expect(worker.signals[0]?.reason).toMatchObject({ code: "timeout", operation: "drain" });
    expect([worker.hasEnded(), worker.errors]).toEqual([true, []]);
    expect(await worker.counts()).toMatchObject({ ready: 2, dead: 0 });
  });

  test("a transaction with a database is rolled back; one that is in time commits", async () => {
    const { shop, client, server, clock } = await databaseFixture();
    for (const ms of ["500", "5000"]) await client.enqueue("q", ms, { maxAttempts: 1 });
    const group = startConsumers(client, [
      {
        queue: "q",
        workers: 2,
        database: shop,
        handler: async ({ message, tx, signal }) => {
          const ms = await message.payload.text();
          await tx.sql((db) => db.insert("orders", ms));
          await pause(clock, Number(ms), signal).catch(() => {});
        },
      },
    ]);
    await clock.advance(100);
    await Promise.all([group.drain({ timeoutMs: 1_000 }), clock.advance(1_100)]);
    expect([server.table("orders"), server.openTransactions]).toEqual([["500"], 0]);
    expect(await peek(client, "q")).toMatchObject({ text: "5000", failureAttempts: 0 });
  });
});

test.for(["auto", "manual"] as const)(
  "a failure in time counts and is reported: %s",
  async (settle) => {
    const go = Promise.withResolvers<void>();
    const worker = await busyWorker({ settle, handler: () => go.promise });
    const draining = worker.group.drain();
    go.reject("mine");
    await draining;
    expect(worker.errors).toEqual(["mine"]);
    expect(await worker.counts()).toMatchObject({ ready: 1, dead: 1 });
  },
);

describe("beside other ways to end", () => {
  const handler = async ({ signal }: ConsumerContext) => void (await aborted(signal));

  test.for([
    [0, 60_000],
    [Infinity, 1_000],
  ])("of two drains, of %d and %d ms, the earlier timeout counts", async (times) => {
    const worker = await busyWorker({ handler });
    const drains = times.map((timeoutMs) => worker.group.drain({ timeoutMs }));
    await Promise.all([...drains, worker.clock.advance(Math.min(...times))]);
    expect(await worker.counts()).toMatchObject({ ready: 2 });
  });

  test.for(["stop", "dispose", "signal", "close"] as const)(
    "%s during a drain aborts at once, and a handler that returns is acked",
    async (how) => {
      const shutdown = new AbortController();
      const { group, client, requests } = await busyWorker({ handler }, shutdown.signal);
      const draining = group.drain();
      const ways = { stop: group.stop, dispose: group[Symbol.asyncDispose] };
      await { ...ways, signal: () => shutdown.abort(), close: () => client.close() }[how]();
      await draining;
      expect(requests("ack")).toHaveLength(1);
    },
  );

  test("a drain after a stop only waits", async () => {
    const { group, requests } = await busyWorker({ handler });
    void group.stop();
    await group.drain({ timeoutMs: 0 });
    expect(requests("ack")).toHaveLength(1);
  });

  test.for([{ timeoutMs: -1 }, { timeoutMs: Number.NaN }, { timeoutMs: "1s" }, { timeout: 1 }, 5])(
    "%o is refused, and the consumers go on",
    async (options) => {
      const go = Promise.withResolvers<void>();
      const worker = await busyWorker({ handler: () => go.promise });
      await expect(worker.group.drain(options as never)).rejects.toThrow(/timeoutMs|options/);
      go.resolve();
      await worker.clock.advance(10);
      expect(worker.signals).toHaveLength(2);
      await worker.group.drain();
    },
  );
});

describe("during an outage", () => {
  test("a worker that pauses ends at once", async () => {
    const { client, clock, fail } = queueFixture();
    fail("subscribe", away, 100);
    const group = startConsumers(client, [{ queue: "q", handler() {}, onError() {} }]);
    await clock.advance(60_000);
    await group.drain();
    await expect(group.done).resolves.toBeUndefined();
  });

  test.for([
    { failures: 20, inFlight: 0 },
    { failures: 10_000, inFlight: 1 },
  ])("an ack is retried until the timeout: %o", async ({ failures, inFlight }) => {
    const go = Promise.withResolvers<void>();
    const subscribe = { visibilityMs: 600_000 };
    const worker = await busyWorker({ subscribe, handler: () => go.promise });
    worker.fail("ack", away, failures);
    void worker.group.drain();
    go.resolve();
    await worker.clock.advance(31_000);
    expect(worker.hasEnded()).toBe(true);
    expect(await worker.counts()).toMatchObject({ ready: 1, inFlight });
  });
});

test.for(["announced", "never"] as const)(
  "a server gets prefetched messages back when the drain begins: WebSocket %s",
  async (wire) => {
    const server = await startRealServer({});
    const client = createClient({ endpoints: server.url, wire });
    const counts = async () => (await all(client.queues.list()))[0];
    try {
      const go = Promise.withResolvers<void>();
      for (const text of ["a", "b", "c"]) await client.enqueue("q", text);
      let runs = 0;
      const handler = (): Promise<void> => {
        runs += 1;
        return go.promise;
      };
      const subscribe = { prefetch: 3, visibilityMs: 600_000 };
      const group = startConsumers(client, [{ queue: "q", subscribe, handler }]);
      await until(async () => runs === 1 && (await counts())?.inFlight === 3);
      const draining = group.drain({ timeoutMs: Infinity });
      await until(async () => (await counts())?.ready === 2);
      go.resolve();
      await draining;
      expect([runs, await counts()]).toMatchObject([1, { ready: 2, inFlight: 0 }]);
    } finally {
      await client.close();
      await server.stop();
    }
  },
);
