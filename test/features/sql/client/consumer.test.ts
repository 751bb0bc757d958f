/** Consumers whose handlers run in a transaction with a database. */
import { expect, test } from "vitest";
import { failure } from "../../../../src/api/errors.ts";
import { startConsumers } from "../../../../src/client/consumers/consumer-group.ts";
import { PermanentError } from "../../../../src/client/queue/permanent-error.ts";
import { sessionFixture } from "../../../client/leases/session-fixture.ts";
import { databaseFixture } from "./fixture.ts";

test("each message gives one row, count and mail, and leaves no outcome row", async () => {
  const { shop, client, server, clock, waiting, warnings } = await databaseFixture();
  for (const order of ["1", "2", "3"]) await client.enqueue("orders", order);
  startConsumers(client, [
    { queue: "other", handler: ({ message }) => message.ack() },
    {
      queue: "orders",
      workers: 2,
      database: shop,
      handler: async ({ message, tx }) => {
        const count = await tx.acquire("count");
        await count.save((await count.loadOr(0)) + 1);
        const order = await message.payload.text();
        await tx.sql((db) => db.insert("orders", order));
        await tx.enqueue("mails", order);
      },
    },
  ]);
  await clock.advance(1_000);
  expect(server.table("orders").sort()).toEqual(["1", "2", "3"]);
  expect([await client.load("count"), await waiting("mails"), await waiting("orders")]).toEqual([
    3, 3, 0,
  ]);
  await client.close();
  expect([server.outcomeRows(), warnings]).toEqual([[], []]);
});

test.for(["throws", "swallows an error of its SQL"])(
  "a handler that %s commits nothing, frees its keys, and its message counts a failure",
  async (how) => {
    const { shop, client, server, clock, waiting } = await databaseFixture();
    await client.enqueue("orders", "1", { maxAttempts: 2 });
    const failures: number[] = [];
    await using _group = startConsumers(client, [
      {
        queue: "orders",
        // A waiting worker must not get the message before its failure is counted.
        workers: 3,
        database: shop,
        handler: async ({ message, tx }) => {
          failures.push(message.failureAttempts);
          await tx.acquire("lock");
          await tx.enqueue("mails", "hello");
          await tx.sql((db) => db.insert("orders", "1"));
          await tx
            .sql((db) => db.fail())
            .catch((error: unknown) => {
              if (how === "throws") throw error;
            });
        },
      },
    ]);
    await clock.advance(5_000);
    expect(failures).toEqual([0]);
    expect((await client.describe("lock")).leaseId).toBeUndefined();
    await clock.advance(120_000);
    expect(failures).toEqual([0, 1]);
    expect([server.table("orders"), server.openTransactions]).toEqual([[], 0]);
    expect([await waiting("mails"), await waiting("orders")]).toEqual([0, 0]);
  },
);

test("an outage of the database costs a message one delivery and no failure", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.enqueue("orders", "1");
  server.crash();
  const deliveries: number[][] = [];
  const errors = new Set<unknown>();
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      restart: { maxMs: 1_000 },
      onError: ({ error }) => void errors.add(Object(error).code),
      handler: async ({ message, tx }) => {
        deliveries.push([message.attempts, message.failureAttempts]);
        await tx.sql((db) => db.insert("orders", "1"));
      },
    },
  ]);
  await clock.advance(60_000);
  server.restart();
  await clock.advance(2_000);
  expect(deliveries).toEqual([
    [1, 0],
    [2, 0],
  ]);
  expect([server.table("orders"), [...errors]]).toEqual([["1"], ["database_unavailable"]]);
});

test.for([
  { lost: "begin", how: "throws", failures: 0 },
  { lost: "begin", how: "swallows", failures: 0 },
  { lost: "begin", how: "replaces", failures: 0 },
  { lost: "sql", how: "throws", failures: 1 },
])(
  "a connection that fails once at $lost counts $failures failures if the handler $how that",
  async ({ lost, how, failures }) => {
    let isDue = false;
    const { shop, client, server, clock } = await databaseFixture({
      fault: (statement) => {
        if (!isDue || statement !== lost) return undefined;
        isDue = false;
        return "lost request";
      },
    });
    await client.enqueue("orders", "1");
    await using _group = startConsumers(client, [
      {
        queue: "orders",
        database: shop,
        restart: { maxFailures: 1 },
        handler: async ({ message, tx }) => {
          isDue = message.attempts === 1;
          await tx
            .sql((db) => db.insert("orders", `${message.attempts}:${message.failureAttempts}`))
            .catch((error: unknown) => {
              if (how === "throws") throw error;
              if (how === "replaces") throw new Error("the order has failed");
            });
        },
      },
    ]);
    await clock.advance(120_000);
    expect(server.table("orders")).toEqual([`2:${failures}`]);
  },
);

test("a job whose connection is refused each time is delivered once a second", async () => {
  let isInHandler = false;
  const { shop, client, server, clock } = await databaseFixture({
    fault: (statement) => (isInHandler && statement === "begin" ? "lost request" : undefined),
  });
  await client.enqueue("orders", "1");
  const attempts: number[] = [];
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      workers: 2,
      database: shop,
      handler: async ({ message, tx }) => {
        attempts.push(message.attempts);
        isInHandler = true;
        await tx
          .sql((db) => db.insert("orders", "1"))
          .finally(() => {
            isInHandler = false;
          });
      },
    },
  ]);
  await clock.advance(2_500);
  expect([attempts, server.openTransactions]).toEqual([[1, 2, 3], 0]);
});

test.for([
  { thrown: new Error("the order has failed"), deliveries: 3, dead: 0 },
  { thrown: new PermanentError("the order has failed"), deliveries: 1, dead: 1 },
])(
  "in an outage, 20 workers that throw $thrown.name use $deliveries deliveries in 2.5 s",
  async ({ thrown, deliveries, dead }) => {
    const { shop, client, server, clock } = await databaseFixture();
    await client.enqueue("orders", "1", { maxAttempts: 1 });
    server.crash();
    let count = 0;
    await using _group = startConsumers(client, [
      {
        queue: "orders",
        workers: 20,
        database: shop,
        onError() {},
        handler: async ({ tx }) => {
          count += 1;
          await tx.sql((db) => db.insert("orders", "1")).catch(() => Promise.reject(thrown));
        },
      },
    ]);
    await clock.advance(2_500);
    const [queue] = await Array.fromAsync(client.queues.list());
    expect([count, queue?.dead]).toEqual([deliveries, dead]);
  },
);

test("a worker pauses in an outage although its handler throws an error of its own", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.enqueue("orders", "1");
  server.crash();
  const attempts: number[] = [];
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      onError() {},
      handler: async ({ message, tx }) => {
        attempts.push(message.attempts);
        await tx.sql((db) => db.insert("orders", "1")).catch(() => Promise.reject(new Error()));
      },
    },
  ]);
  await clock.advance(60_000);
  expect(attempts).toEqual([1]);
});

test("that pause does not count towards the restarts of its group", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.enqueue("orders", "1");
  server.crash();
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      restart: { maxFailures: 2 },
      handler: async ({ message, tx }) => {
        await tx
          .sql((db) => db.insert("orders", `${message.attempts}:${message.failureAttempts}`))
          .catch((cause: unknown) => Promise.reject(new Error("the order has failed", { cause })));
      },
    },
  ]);
  await clock.advance(60_000);
  server.restart();
  await clock.advance(2_000);
  expect(server.table("orders")).toEqual(["2:0"]);
});

test("that pause ends if the database fails in another way than by refusing", async () => {
  let error: Error | undefined;
  const { shop, client, clock } = await databaseFixture({
    travel(statement) {
      if (error !== undefined && statement === "begin") throw error;
    },
  });
  await client.enqueue("orders", "1");
  error = failure("database_unavailable", "the connection was refused");
  let runs = 0;
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      onError() {},
      handler: async ({ tx }) => {
        runs += 1;
        await tx.sql((db) => db.insert("orders", "1")).catch(() => Promise.reject(new Error()));
      },
    },
  ]);
  await clock.advance(10_000);
  expect(runs).toBe(1);
  error = failure("database_unusable", "the password is wrong");
  await clock.advance(10_000);
  expect(runs).toBeGreaterThan(1);
});

test("a handler's invalid call in an outage fails its job, and not the group", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.enqueue("orders", "1");
  server.crash();
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      onError() {},
      handler: async ({ message, tx }) => {
        await tx
          .sql((db) => db.insert("orders", `${message.attempts}:${message.failureAttempts}`))
          .catch(() => client.describe(""));
      },
    },
  ]);
  await clock.advance(100);
  server.restart();
  await clock.advance(120_000);
  expect(server.table("orders")).toEqual(["2:1"]);
});

test("a job whose connection is refused during a stop comes again at once", async () => {
  let isDue = false;
  const { shop, client, clock } = await databaseFixture({
    fault: (statement) => {
      if (!isDue || statement !== "begin") return undefined;
      isDue = false;
      return "lost request";
    },
  });
  await client.enqueue("orders", "1");
  const stopping = Promise.withResolvers<void>();
  const group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      handler: async ({ tx }) => {
        await stopping.promise;
        isDue = true;
        await tx.sql((db) => db.insert("orders", "1"));
      },
    },
  ]);
  await clock.advance(100);
  const stopped = group.stop();
  stopping.resolve();
  await stopped;
  await using message = await client.dequeue("orders", { owner: "other", waitMs: 0 });
  expect([message?.attempts, message?.failureAttempts]).toEqual([2, 0]);
});

test.for([
  failure("database_unusable", "a statement of the driver has failed"),
  failure("database_unavailable", "timeout exceeded when trying to connect"),
])("a begin that fails once with $message counts a failure", async (error) => {
  let isDue = false;
  const { shop, client, server, clock } = await databaseFixture({
    travel: (statement) => {
      if (!isDue || statement !== "begin") return;
      isDue = false;
      throw error;
    },
  });
  await client.enqueue("orders", "1");
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      handler: async ({ message, tx }) => {
        isDue = message.attempts === 1;
        await tx.sql((db) => db.insert("orders", `${message.attempts}:${message.failureAttempts}`));
      },
    },
  ]);
  await clock.advance(120_000);
  expect(server.table("orders")).toEqual(["2:1"]);
});

test("serialization failures count against neither message nor worker", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.enqueue("orders", "1");
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      restart: { maxFailures: 1 },
      handler: ({ tx, attempt }) =>
        tx.sql((db) => (attempt < 10 ? db.fail("40001") : db.insert("orders", "1"))),
    },
  ]);
  await clock.advance(100);
  expect(server.table("orders")).toEqual(["1"]);
});

test("a handler with state keeps its message beyond the visibility timeout", async () => {
  const { shop, client, server, clock, waiting } = await databaseFixture();
  await client.enqueue("orders", "1");
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      withState: true,
      database: shop,
      subscribe: { visibilityMs: 3_000 },
      handler: async ({ state, tx, attempt }) => {
        await state?.save({ step: 1 });
        await tx.sql((db) => db.insert("orders", `attempt ${attempt}`));
        await new Promise<void>((resolve) => clock.schedule(100_000, resolve));
      },
    },
  ]);
  for (let second = 0; second < 110; second += 1) await clock.advance(1_000);
  expect([server.table("orders"), await waiting("orders")]).toEqual([["attempt 1"], 0]);
});

test("a consumer refuses the database of another client, and manual settling", async () => {
  const { shop, client } = await databaseFixture();
  const config = { queue: "orders", database: shop, handler() {} };
  expect(() => startConsumers(sessionFixture().client, [config])).toThrow("client.postgres(pool)");
  const manual = { ...config, settle: "manual" as const };
  expect(() => startConsumers(client, [manual])).toThrow("settles by its database's commit");
});

test("a handler that hangs in its SQL past its limit commits nothing, and has failed", async () => {
  const { shop, client, server, clock, waiting } = await databaseFixture();
  await client.enqueue("orders", "1", { maxAttempts: 1 });
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      limitMs: 1_000,
      handler: async ({ tx }) => {
        await tx.acquire("lock");
        await tx.enqueue("mails", "hello");
        await tx.sql(async (db) => {
          await db.insert("orders", "1");
          await new Promise(() => {});
        });
      },
    },
  ]);
  await clock.advance(7_000);
  expect((await client.describe("lock")).leaseId).toBeUndefined();
  expect([server.table("orders"), await waiting("mails")]).toEqual([[], 0]);
  expect(await client.queues.purge("orders", { all: true })).toBe(1);
});
