/** A program gets a message only while its lease is known to run. */
import { expect, test, vi } from "vitest";
import type { Queues } from "../../../src/api/queues.ts";
import { clientOver } from "../../../src/client/client.ts";
import { heldSince } from "../../../src/client/leases/lease-keeper.ts";
import { receiveOne } from "../../../src/client/queue/deliveries.ts";
import { DeliveryTimes } from "../../../src/client/queue/late-deliveries.ts";
import type { Message } from "../../../src/client/queue/message.ts";
import type { QueueMessage } from "../../../src/client/queue/queue-types.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { startConsumers } from "../../../src/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { delivery, FedStream } from "../../support/scripted-queues.ts";
import { testEngine } from "../../support/test-engine.ts";
import { advancing, passive } from "../leases/session-fixture.ts";
import { advanceUntil, queueFixture } from "./queue-fixture.ts";

type Handler = (message: QueueMessage) => Promise<void>;

const options = { owner: "w", prefetch: 2 };

const consumers: Record<string, (client: LockdClient, handler: Handler) => unknown> = {
  startConsumers: (client, handler) =>
    startConsumers(client, [
      { queue: "q", subscribe: options, handler: ({ message }) => handler(message) },
    ]),
  "subscribe with a handler": (client, handler) =>
    client.subscribe("q", options, handler).catch(() => {}),
  "subscribe as a stream": async (client, handler) => {
    for await (const message of client.subscribe("q", options)) await handler(message);
  },
};

test.each(Object.entries(consumers))(
  "%s skips a prefetched message whose lease has ended behind a slow job",
  async (_name, consume) => {
    const { engine, clock } = testEngine();
    const { queues } = engine;
    // As a server does, and unlike the engine, this stream leases its messages ahead of demand.
    const stream = new FedStream();
    const fetch = async (pageSize: number) =>
      stream.feed(...(await queues.dequeue({ queue: "q", owner: "w", pageSize })));
    vi.spyOn(queues as Queues, "subscribe").mockImplementationOnce(() => fetch(2));
    const client = clientOver(() => engine, { clock });
    await client.enqueueMany("q", [{ payload: "slow" }, { payload: "next" }]);
    const started: string[] = [];
    void consume(client, async (message) => {
      const text = await message.payload.text();
      started.push(`${text} ${message.attempts}`);
      if (text === "slow") {
        await message.extend({ byMs: 60_000 });
        await new Promise<void>((resolve) => clock.schedule(32_000, resolve));
        await fetch(1);
      }
      await message.ack();
    });
    await advanceUntil({ clock }, () => started.length === 2, 500);
    expect(started).toEqual(["slow 1", "next 2"]);
  },
);

test("a worker that was idle for minutes starts its job without a further call", async () => {
  const fixture = queueFixture();
  const { client, clock } = fixture;
  const handler = vi.fn();
  await using _group = startConsumers(client, [{ queue: "q", handler }]);
  for (const count of [1, 2, 3]) {
    await client.enqueue("q", "job");
    await advanceUntil(fixture, () => handler.mock.calls.length === count);
    await clock.advance(120_000);
  }
  expect(fixture.requests("extend")).toEqual([]);
});

test("no handler starts after another has blocked the process since the delivery", async () => {
  const fixture = queueFixture();
  const { client, clock } = fixture;
  const started: number[] = [];
  const errors: unknown[] = [];
  await using _group = startConsumers(client, [
    {
      queue: "q",
      workers: 2,
      onError: ({ message }) => void errors.push(message?.attempts),
      handler: ({ message }) => {
        if (started.push(message.attempts) === 3) clock.work(31_000);
      },
    },
  ]);
  await client.enqueueMany(
    "q",
    [..."abcd"].map((payload) => ({ payload })),
  );
  await advanceUntil(fixture, () => started.length === 5, 100);
  // Only the blocking job has failed. The fourth has not run under its first lease.
  expect(started).toEqual([1, 1, 1, 2, 2]);
  expect(errors).toEqual([1]);
});

/** An engine with one message, whose first delivery is read `lateMs` after it was made. */
async function lateDequeue(lateMs: number) {
  const { engine, clock } = testEngine();
  const { queues } = engine;
  const dequeue = queues.dequeue.bind(queues);
  vi.spyOn(queues as Queues, "dequeue").mockImplementationOnce(async (request, call) => {
    const deliveries = await dequeue(request, call);
    clock.work(lateMs);
    return deliveries;
  });
  const client = clientOver(() => engine, { clock });
  await client.enqueue("q", "job");
  return { client, clock, queues };
}

test("dequeue extends an old delivery", async () => {
  const { client, clock } = await lateDequeue(20_000);
  const message = await client.dequeue("q", { owner: "w" });
  expect(message).toMatchObject({ attempts: 1, leaseExpiresAt: new Date(clock.wallMs() + 30_000) });
});

test("dequeue asks again after a delivery that has ended, unless it may not wait", async () => {
  const waiting = await lateDequeue(31_000);
  const message = advancing(waiting.clock, waiting.client.dequeue("q", { owner: "w" }));
  expect(await message).toMatchObject({ attempts: 2 });
  const { client } = await lateDequeue(31_000);
  expect(await client.dequeue("q", { owner: "w", waitMs: "none" })).toBeNull();
});

test.for([
  [undefined, 0],
  ["c5v9d0sl70b3m3q8ndgg", "txn_conflict"],
] as const)("a batch drops what ends during a slow extension (%s)", async ([txnId, end]) => {
  const { client, clock, queues } = await lateDequeue(20_000);
  await client.enqueue("q", "second");
  const extend = queues.extend.bind(queues);
  vi.spyOn(queues as Queues, "extend").mockImplementationOnce(async (request) => {
    const result = await extend({ ...request, extendBySeconds: txnId ? 600 : 30 });
    await new Promise<void>((resolve) => clock.schedule(31_000, resolve));
    return result;
  });
  const taking = client.dequeueBatch("q", { owner: "w", pageSize: 2, waitMs: "none", txnId });
  const taken = advancing(clock, taking).then(({ length }) => length);
  expect(await taken.catch(({ code }) => code)).toBe(end);
});

test("a transaction neither sees nor acks a delivery that has ended", async () => {
  const { client, clock } = await lateDequeue(31_000);
  const seen: unknown[] = [];
  const run = client.transaction(async (tx) => void seen.push((await tx.dequeue("q"))?.attempts), {
    retries: 1,
  });
  await advancing(clock, run);
  expect(seen).toEqual([2]);
});

test("a transaction cannot commit a late message that it has failed to give back", async () => {
  const { client, queues } = await lateDequeue(20_000);
  vi.spyOn(queues as Queues, "extend").mockRejectedValueOnce(passive);
  vi.spyOn(queues as Queues, "nack").mockRejectedValueOnce(passive);
  const run = client.transaction(async (tx) => {
    await (await tx.acquire("k")).save(1);
    await tx.dequeue("q").catch(() => {});
  });
  await expect(run).rejects.toMatchObject({ code: "txn_conflict" });
  expect(await client.getBytes("k")).toBeNull();
  expect(await Array.fromAsync(client.queues.peek("q"))).toHaveLength(1);
});

test("a command gets an old delivery extended, and fails for one that has ended", async () => {
  const take = async (lateMs: number) => {
    const { queues, clock } = await lateDequeue(lateMs);
    const how = { clock, call: {}, receive: async () => {}, warn() {} };
    const taken = await receiveOne(queues, { queue: "q", owner: "w" }, how);
    await queues.ack(taken);
    return taken.leaseExpiresAtUnix * 1_000 - clock.wallMs();
  };
  expect(await take(20_000)).toBe(30_000);
  await expect(take(31_000)).rejects.toMatchObject({ code: "lease_expired" });
});

test("deliveries are dated by differences of the server's clock, unless that was set", () => {
  const clock = new ManualClock();
  const subscribedAt = clock.monotonicMs();
  const times = new DeliveryTimes(clock);
  const beganAfter = (ms: number): number => {
    const lease = { visibilityMs: 30_000, leaseExpiresAtMs: 5_030_000 + ms };
    return times.earliestMs(delivery(lease)) - subscribedAt;
  };
  clock.work(100_000);
  expect(beganAfter(0)).toBe(0);
  const hold = heldSince(subscribedAt + 10_000, 30_000);
  times.note({ hold, visibilityMs: 30_000, leaseExpiresAt: new Date(5_030_000) } as Message);
  expect([-5_000, 50_000, 200_000].map(beganAfter)).toEqual([4_900, 59_000, 0]);
});
