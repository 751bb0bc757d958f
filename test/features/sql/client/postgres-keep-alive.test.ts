/** The keep-alive that a transaction sets. postgres-cuts.test.ts shows what it does. */
import type pg from "pg";
import { expect, type TestContext, test } from "vitest";
import { openLockd, startConsumers } from "../../../../src/index.ts";
import { Shop } from "../../../e2e/shop.ts";
import { freshDatabase } from "../../../support/postgres.ts";

/** The server reports what the kernel has accepted: idle, interval, count and timeout. */
const show = `SELECT concat_ws(' ', current_setting('tcp_keepalives_idle'),
  current_setting('tcp_keepalives_interval'), current_setting('tcp_keepalives_count'),
  current_setting('tcp_user_timeout')) AS shown`;

async function shown(db: pg.Pool | pg.PoolClient): Promise<string> {
  return (await db.query(show)).rows[0].shown;
}

async function opened(context: TestContext) {
  if (process.platform !== "linux") context.skip("needs the keep-alive of Linux");
  const pool = (await freshDatabase(context)).pool({ max: 1 });
  const lockd = await openLockd({ store: "mem://" });
  context.onTestFinished(() => lockd.close());
  return { pool, lockd, shop: await lockd.postgres(pool) };
}

test("the keep-alive follows the TTL, and ends with the transaction", async (context) => {
  const { pool, shop } = await opened(context);
  const before = await shown(pool);
  const withTtl = (ttlMs?: number) => shop.transaction((tx) => tx.sql(shown), { ttlMs });
  expect(await withTtl(25_000)).toBe("10 1 30 0");
  expect(await withTtl(26_000)).toBe("10 1 31 0");
  expect(await withTtl()).toBe("10 1 35 0");
  expect(await withTtl(3_600_000)).toBe("10 37 98 0");
  expect(await withTtl(30 * 86_400_000)).toBe(before);
  expect(await shown(pool)).toBe(before);
});

test("stricter settings of the database stay, and laxer ones do not", async (context) => {
  const { lockd } = await opened(context);
  const database = await freshDatabase(context);
  const settings = ["keepalives_idle = 20", "keepalives_interval = 5", "keepalives_count = 4"];
  for (const setting of [...settings, "user_timeout = 5000"]) {
    await database.admin(`ALTER DATABASE ${database.name} SET tcp_${setting}`);
  }
  const shop = await lockd.postgres(database.pool());
  const withTtl = (ttlMs: number) => shop.transaction((tx) => tx.sql(shown), { ttlMs });
  expect(await withTtl(35_000)).toBe("20 5 4 5000");
  expect(await withTtl(34_000)).toBe("10 1 39 5000");
});

test("a role needs no right to version()", async (context) => {
  const { lockd } = await opened(context);
  const database = await freshDatabase(context);
  await database.admin("REVOKE EXECUTE ON FUNCTION version() FROM PUBLIC");
  const pool = database.pool();
  await expect(pool.query("SELECT version()")).rejects.toThrow("permission denied");
  const shop = await lockd.postgres(pool);
  expect(await shop.transaction((tx) => tx.sql(shown))).toBe("10 1 35 0");
});

test("a statement does not outlive its connection, unless the role decides", async (context) => {
  const { pool, shop, lockd } = await opened(context);
  const interval = async (db: pg.Pool | pg.PoolClient): Promise<string> =>
    (await db.query("SHOW client_connection_check_interval")).rows[0]
      .client_connection_check_interval;
  expect(await shop.transaction((tx) => tx.sql(interval))).toBe("1s");
  expect(await interval(pool)).toBe("0");

  const other = await freshDatabase(context);
  await other.admin(`ALTER DATABASE ${other.name} SET client_connection_check_interval = '7s'`);
  const own = await lockd.postgres(other.pool());
  expect(await own.transaction((tx) => tx.sql(interval))).toBe("7s");
});

test("the longest lease counts, also in a further database", async (context) => {
  const { shop, lockd } = await opened(context);
  const further = await shop.with((await freshDatabase(context)).pool());
  await lockd.enqueue("jobs", "a");
  const found = await shop.transaction(async (tx) => {
    await tx.dequeue("jobs", { visibilityMs: 60_000 });
    await tx.acquire({ key: "k", ttlMs: 600_000 });
    return [await tx.sql(shown), await tx.on(further).sql(shown)];
  });
  expect(found).toEqual(["10 7 87 0", "10 7 87 0"]);
});

test("a lease in another store counts too", async (context) => {
  const { shop, pool } = await opened(context);
  await using west = await openLockd({ store: "mem://" });
  const shopInWest = await west.postgres(pool);
  const found = await shop.transaction(async (tx) => {
    await tx.acquire({ key: "k", ttlMs: 60_000 });
    await tx.on(shopInWest).acquire({ key: "k", ttlMs: 600_000 });
    return await tx.sql(shown);
  });
  expect(found).toBe("10 7 87 0");
});

test("a consumer's transaction follows the lease of its message", async (context) => {
  const { shop, lockd } = await opened(context);
  await lockd.enqueue("jobs", "a");
  const found = Promise.withResolvers<string>();
  await using _consumers = startConsumers(lockd, [
    {
      queue: "jobs",
      database: shop,
      subscribe: { visibilityMs: 40_000 },
      handler: async ({ tx }) => found.resolve(await tx.sql(shown)),
    },
  ]);
  expect(await found.promise).toBe("10 1 45 0");
});

test("a command's transaction follows its lease", async (context) => {
  if (process.platform !== "linux") context.skip("needs the keep-alive of Linux");
  const shop = await Shop.open(context);
  await shop.run(["enqueue", "jobs", "--data=a"]);
  for (const words of ["run k --ttl 40s", "work jobs --max 1 --visibility 40s"]) {
    const { stdout } = await shop.supervise(words, `lockd sql "${show}"`).ended;
    expect(stdout).toContain("10 1 45 0");
  }
});
