/** What the body of a transaction with a database may do, beyond the conformance suite. */
import { expect, test, vi } from "vitest";
import type { DatabaseTransaction } from "../../../../src/client/types.ts";
import { advancing, sessionFixture } from "../../../client/leases/session-fixture.ts";
import { MemoryDatabase } from "../../../support/memory-database.ts";
import { type MemoryHandle, MemoryPool } from "../../../support/memory-database-pool.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { databaseFixture } from "./fixture.ts";

test("without SQL the store commits alone, and the database hears nothing", async () => {
  const statements: string[] = [];
  const { shop, client, clock } = await databaseFixture({
    fault: (statement) => void statements.push(statement),
  });
  await shop.transaction(async (tx) => (await tx.acquire("a")).save(1));
  await clock.advance(600_000);
  expect(await client.load("a")).toBe(1);
  // The one search for left-over rows at the start.
  expect(statements.filter((one) => one !== "begin")).toEqual(["rows"]);
});

test("SQL alone finds out that its commit succeeded, and leaves no outcome row", async () => {
  const { shop, server, clock } = await databaseFixture({
    fault: (statement) => (statement === "commit" ? "lost response" : undefined),
  });
  await advancing(
    clock,
    shop.transaction((tx) => tx.sql((db) => db.insert("orders", "1"))),
  );
  await shop.close();
  expect(server.table("orders")).toEqual(["1"]);
  expect(server.outcomeRows()).toEqual([]);
});

test.each(["rolled back by force", "replaced"])(
  "a commit is not confirmed if its store was %s meanwhile",
  async (fate) => {
    let beforeCommit = async (): Promise<unknown> => undefined;
    const { shop, server, lockd, clock } = await databaseFixture({
      travel: async (statement, leg) => {
        if (statement === "commit" && leg === "request") await beforeCommit();
      },
    });
    const body = async (tx: DatabaseTransaction<MemoryHandle>) => {
      await tx.enqueue("mails", "thank you");
      await tx.sql((db) => db.insert("orders", "1"));
      const { transactions: empty } = testEngine().engine;
      beforeCommit = async () =>
        fate === "replaced"
          ? vi.spyOn(lockd.transactions, "decide").mockImplementation((one) => empty.decide(one))
          : lockd.transactions.resolve({ txnId: tx.txnId, state: "rollback", force: true });
    };
    await expect(advancing(clock, shop.transaction(body, { retries: 1 }))).rejects.toMatchObject({
      outcomeUnknown: true,
      message: expect.stringMatching(/SQL of transaction .* is committed/),
    });
    expect(server.table("orders")).toEqual(["1"]);
  },
);

test("SQL is rolled back if the store lacks a message that it has confirmed", async () => {
  const { shop, server, lockd, client } = await databaseFixture();
  const { queues: lost } = testEngine().engine;
  vi.spyOn(lockd.queues, "enqueue").mockImplementation(lost.enqueue.bind(lost));
  const body = async (tx: DatabaseTransaction<MemoryHandle>): Promise<void> => {
    await (await tx.acquire("a")).save(1);
    await tx.enqueue("mails", "thank you");
    await tx.sql((db) => db.insert("orders", "1"));
  };
  const rolledBack = { code: "txn_conflict", outcomeUnknown: false };
  await expect(shop.transaction(body, { retries: 0 })).rejects.toMatchObject(rolledBack);
  expect([server.table("orders"), await client.loadOr("a", null)]).toEqual([[], null]);
});

test("SQL commits when the only enqueue was a duplicate", async () => {
  const { shop, server, client } = await databaseFixture();
  await client.enqueue("mails", "hello", { dedupeKey: "once" });
  await shop.transaction(async (tx) => {
    await tx.sql((db) => db.insert("orders", "1"));
    expect((await tx.enqueue("mails", "hello", { dedupeKey: "once" })).duplicate).toBe(true);
  });
  expect(server.table("orders")).toEqual(["1"]);
});

test("SQL that the body did not await takes part, and later SQL is refused", async () => {
  const { shop, server, clock } = await databaseFixture();
  let kept: DatabaseTransaction<MemoryHandle> | undefined;
  const done = shop.transaction(async (tx) => {
    kept = tx;
    void tx.sql(async (db) => {
      await new Promise<void>((resolve) => clock.schedule(1_000, resolve));
      await db.insert("orders", "late");
    });
  });
  await advancing(clock, done);
  expect(server.table("orders")).toEqual(["late"]);
  await expect(kept?.sql((db) => db.insert("orders", "x"))).rejects.toThrow("is over");
});

test("a function that outlives its transaction cannot commit a statement by itself", async () => {
  const { shop, server, clock } = await databaseFixture();
  const slow = (tx: DatabaseTransaction<MemoryHandle>) =>
    tx.sql(async (db) => {
      await new Promise<void>((resolve) => clock.schedule(5_000, resolve));
      await db.insert("orders", "too late");
    });
  const done = shop.transaction(slow, { timeoutMs: 1_000 });
  await expect(advancing(clock, done)).rejects.toMatchObject({ code: "timeout" });
  await clock.advance(10_000);
  expect([server.table("orders"), server.openTransactions]).toEqual([[], 0]);
});

test("retries cover a serialization failure, but no other error of a statement", async () => {
  const { shop, server, clock } = await databaseFixture();
  const run = (code: string) => {
    const body = async (tx: DatabaseTransaction<MemoryHandle>) => {
      await tx.sql((db) => db.insert("orders", `${code} ${tx.attempt}`));
      if (tx.attempt === 1) await tx.sql((db) => db.fail(code));
    };
    return advancing(clock, shop.transaction(body, { retries: 1 }));
  };
  await run("40001");
  await expect(run("22012")).rejects.toMatchObject({ code: "22012" });
  expect(server.table("orders")).toEqual(["40001 2"]);
});

test("the body cannot ack its message, which would commit it without the SQL", async () => {
  const { shop, client, waiting } = await databaseFixture();
  await client.enqueue("orders", "1");
  const done = shop.transaction(async (tx) => {
    const message = await tx.dequeue("orders");
    await Object(message).ack();
  });
  await expect(done).rejects.toThrow("the commit of the database acks this message");
  expect(await waiting("orders")).toBe(1);
});

test("a commit by the id is reported as such, and the body does not run again", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  let runs = 0;
  const body = async (tx: DatabaseTransaction<MemoryHandle>) => {
    runs += 1;
    await tx.enqueue("mails", "hello");
    await tx.sql((db) => db.insert("orders", "1"));
    await client.txn.commit({ txnId: tx.txnId });
  };
  const done = advancing(clock, shop.transaction(body, { retries: 3 }));
  await expect(done).rejects.toThrow("its keys and messages are committed, and its SQL is rolled");
  expect([runs, server.table("orders")]).toEqual([1, []]);
});

test("two stores commit and roll back together without any SQL", async () => {
  const { shop, client, pool } = await databaseFixture();
  const west = sessionFixture().client;
  const westShop = await west.database(pool.adapter);
  const save = (value: number) => async (tx: DatabaseTransaction<MemoryHandle>) => {
    await (await tx.acquire("a")).save(value);
    await (await tx.on(westShop).acquire("a")).save(value);
    if (value === 2) throw new Error("no");
  };
  await shop.transaction(save(1));
  await expect(shop.transaction(save(2))).rejects.toThrow("no");
  expect([await client.load("a"), await west.load("a")]).toEqual([1, 1]);
  expect((await west.describe("a")).leaseId).toBeUndefined();
});

test("a message waits until the rows of a further database show", async () => {
  const { shop, client, clock, waiting, pool: shopPool } = await databaseFixture();
  const server = new MemoryDatabase({ clock, name: "memory:ledger" });
  let isCut = true;
  const pool = new MemoryPool(server, {
    fault: (statement) => (isCut && statement === "commit prepared" ? "lost request" : undefined),
  });
  const ledger = await shop.with(pool.resourceManager);
  await shop.transaction(async (tx) => {
    await tx.on(ledger).sql((db) => db.insert("entries", "1"));
    await tx.enqueue("mails", "booked");
  });
  await clock.advance(60_000);
  expect([server.table("entries"), await waiting("mails")]).toEqual([[], 0]);

  const withoutLedger = await client.database(shopPool.adapter);
  const [stuck] = (await withoutLedger.settle()).unsettled;
  expect(String(stuck?.error)).toContain("ledger must commit its part first");
  expect(await waiting("mails")).toBe(0);

  isCut = false;
  await clock.advance(5_000);
  expect([server.table("entries"), await waiting("mails")]).toEqual([["1"], 1]);
});

test("wrong arguments are refused with the right call", async () => {
  const { shop, client, pool, clock } = await databaseFixture();
  const other = new MemoryPool(new MemoryDatabase({ clock, name: "memory:other" }));
  const on = (target: object) => shop.transaction(async (tx) => tx.on(target as never));
  await expect(client.database({} as never)).rejects.toThrow("takes a DatabaseAdapter");
  await expect(on(client)).rejects.toThrow("await west.postgres(pool)");
  await expect(on(await client.database(other.adapter))).rejects.toThrow("takes this database");
  await expect(on(other.resourceManager)).rejects.toThrow("database.with(pool)");
  await expect(shop.with(pool.resourceManager)).rejects.toThrow("another database");
  await expect(shop.transaction((tx) => tx.sql("SELECT 1" as never))).rejects.toThrow(
    "work must be a function",
  );
  await expect(shop.transaction(async () => {}, { islands: true } as never)).rejects.toThrow(
    "takes no islands option",
  );
  await shop.close();
  await expect(shop.transaction(async () => {})).rejects.toThrow("was closed");
});

test("what others have joined by the id commits with the SQL", async () => {
  const { shop, client, server } = await databaseFixture();
  await shop.transaction(async (tx) => {
    await client.enqueue("mails", "thank you", { txnId: tx.txnId });
    await tx.sql((db) => db.insert("orders", "1"));
  });
  const mails = await Array.fromAsync(client.queues.peek("mails"));
  expect([server.table("orders"), mails.length]).toEqual([["1"], 1]);
});
