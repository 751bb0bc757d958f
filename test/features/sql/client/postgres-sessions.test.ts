/** What a program may do to its session inside `tx.sql`, on a real PostgreSQL. */
import { expect, type TestContext, test } from "vitest";
import { openLockd, startConsumers } from "../../../../src/index.ts";
import { freshDatabase } from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";

async function opened(context: TestContext) {
  const db = await freshDatabase(context);
  await db.query("CREATE TABLE orders (id int)");
  const lockd = await openLockd({ store: "mem://" });
  context.onTestFinished(() => lockd.close());
  const rows = async () => (await db.query("SELECT id FROM orders")).length;
  return { db, lockd, rows, shop: await lockd.postgres(db.pool({ max: 3 })) };
}

test("a role that the program assumes needs no right of lockd's", async (context) => {
  const { db, shop, lockd, rows } = await opened(context);
  const other = await freshDatabase(context);
  await other.query("CREATE TABLE orders (id int)");
  const role = `tenant_${process.pid}`;
  await db.admin(`CREATE ROLE ${role}; GRANT ${role} TO app`);
  for (const one of [db, other]) await one.query(`GRANT INSERT ON orders TO ${role}`);
  const further = await shop.with(other.pool());
  const insert = `SET LOCAL ROLE ${role}; INSERT INTO orders VALUES (1)`;
  await shop.transaction(async (tx) => {
    await tx.sql((client) => client.query(insert));
    await tx.on(further).sql((client) => client.query(insert));
    await (await tx.acquire("a")).save(1);
  });
  expect([await rows(), await other.query("SELECT id FROM orders")]).toEqual([1, [{ id: 1 }]]);
  expect(await lockd.load("a")).toBe(1);
});

test("a COMMIT of the program fails the transaction, even if swallowed", async (context) => {
  const { shop, rows } = await opened(context);
  const done = shop.transaction(async (tx) => {
    await tx.sql((client) => client.query("INSERT INTO orders VALUES (1)"));
    await tx.sql((client) => client.query({ text: "/* done */ commit" }).catch(() => {}));
  });
  await expect(done).rejects.toThrow("COMMIT is refused inside tx.sql");
  expect(await rows()).toBe(0);
});

test("a statement after a hidden ROLLBACK does not commit alone", async (context) => {
  const { shop, rows } = await opened(context);
  const done = shop.transaction(async (tx) => {
    await tx.sql((client) => client.query("SELECT; ROLLBACK"));
    await tx.sql((client) => client.query("INSERT INTO orders VALUES (1)"));
  });
  await expect(done).rejects.toThrow("the transaction was ended inside tx.sql");
  expect(await rows()).toBe(0);
});

test.for([0, 1])(
  "a hidden COMMIT and %i more statements stop a consumer",
  async (more, context) => {
    const { shop, lockd, rows } = await opened(context);
    await lockd.enqueue("orders", "1");
    const { done } = startConsumers(lockd, [
      {
        queue: "orders",
        database: shop,
        subscribe: { onCloseDelayMs: 1 },
        handler: async ({ tx }) => {
          await tx.sql((client) => client.query("INSERT INTO orders VALUES (1); COMMIT"));
          if (more > 0) await tx.sql((client) => client.query("SELECT"));
        },
      },
    ]);
    await expect(done).rejects.toMatchObject({ code: "invalid_option", outcomeUnknown: true });
    expect(await rows()).toBe(1);
  },
);

test("an abort frees the row locks of a function that hangs", async (context) => {
  const { db, shop } = await opened(context);
  await db.query("INSERT INTO orders VALUES (1)");
  const abort = new AbortController();
  const hanging = shop.transaction(
    (tx) =>
      tx.sql(async (client) => {
        await client.query("UPDATE orders SET id = 2");
        abort.abort(new Error("enough"));
        await new Promise(() => {});
      }),
    abort.signal,
  );
  await expect(hanging).rejects.toThrow("enough");
  expect(await db.query("UPDATE orders SET id = id + 10 RETURNING id")).toEqual([{ id: 11 }]);
});

test.for([
  ["a deferred constraint of a further database", "INSERT INTO orders VALUES (1), (1)"],
  ["a transaction that it has made read-only", "SET TRANSACTION READ ONLY; DELETE FROM orders"],
])("%s counts against the message", async ([, statement = ""], context) => {
  const { shop, lockd } = await opened(context);
  const other = await freshDatabase(context);
  await other.query("CREATE TABLE orders (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  const further = await shop.with(other.pool());
  await lockd.enqueue("orders", "1");
  const failures: number[] = [];
  await using _group = startConsumers(lockd, [
    {
      queue: "orders",
      database: shop,
      subscribe: { onCloseDelayMs: 1 },
      handler: async ({ tx, message }) => {
        failures.push(message.failureAttempts);
        await tx.on(further).sql((client) => client.query(statement));
      },
    },
  ]);
  await until(() => failures.length >= 2);
  expect(failures.slice(0, 2)).toEqual([0, 1]);
});
