/** What could make transactions wait without need or without end, on a real PostgreSQL. */
import type pg from "pg";
import { expect, type TestContext, test, vi } from "vitest";
import { mustYield } from "../../../../src/features/sql/client/deadlocks.ts";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import type { PostgresDriver } from "../../../../src/features/sql/client/postgres/driver.ts";
import { openLockd } from "../../../../src/index.ts";
import { freshDatabase, sharedPostgres } from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";

function driverOf(pool: pg.Pool, beforeCommit = "SELECT"): PostgresDriver<pg.PoolClient> {
  return {
    async transaction(work) {
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        await work(client);
        await client.query(`${beforeCommit}; COMMIT`);
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    },
    query: async (client, text) => (await client.query(text)).rows,
  };
}

test("a commit through another driver needs no second connection", async (context) => {
  const pool = (await freshDatabase(context)).pool({ max: 1 });
  const adapter = await postgresAdapter(driverOf(pool), { timeoutMs: 10_000 });
  const open = await adapter.begin();
  await open.prepare(["a"]);
  const next = pool.connect();
  await open.commit();
  (await next).release();
  expect(await adapter.outcome("a")).toBe("commit");
});

test("the commit of a driver that swallows errors is still read back", async (context) => {
  const pool = (await freshDatabase(context)).pool();
  let driver = driverOf(pool);
  const adapter = await postgresAdapter<pg.PoolClient>({
    transaction: (work) => Promise.resolve(driver.transaction(work)).catch(() => {}),
    query: driver.query,
  });
  const failed = await adapter.begin();
  await failed.prepare(["a"]);
  await failed.db.query("SELECT 1 / 0").catch(() => {});
  await expect(failed.commit()).rejects.toThrow(/has not committed/);
  // This failure follows lockd's own commit, and so cannot undo it.
  driver = driverOf(pool, "SELECT 1 / 0");
  const committed = await adapter.begin();
  await committed.prepare(["b"]);
  await committed.commit();
  expect([await adapter.outcome("a"), await adapter.outcome("b")]).toEqual(["rollback", "commit"]);
});

test("only a store in the same pool of a pooler is warned of", async (context) => {
  const direct = await freshDatabase(context);
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  const pooled = direct.at(pooler.port);
  const other = (await freshDatabase(context)).at(pooler.port);
  const events: string[] = [];
  const logger = { debug() {}, warn: (event: string) => void events.push(event) };
  const warnings = async (store: string, source: object, further?: pg.Pool) => {
    await using lockd = await openLockd({ store, logger });
    const shop = await lockd.postgres(source as pg.Pool);
    if (further) await shop.with(further);
    return events.splice(0);
  };
  const warned = ["client.database.pooler"];
  expect(await warnings(pooled.url, pooled.pool())).toEqual(warned);
  expect(await warnings(pooled.url, driverOf(pooled.pool()))).toEqual(warned);
  expect(await warnings(direct.url, driverOf(direct.pool()))).toEqual([]);
  expect(await warnings(direct.url, pooled.pool())).toEqual([]);
  expect(await warnings(pooled.url, direct.pool())).toEqual([]);
  expect(await warnings(pooled.url, other.pool(), direct.pool())).toEqual([]);
  expect(await warnings("mem://", direct.pool(), other.pool())).toEqual(warned);

  using emit = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await using lockd = await openLockd({ store: pooled.url });
  await lockd.postgres(pooled.pool());
  expect(emit).toHaveBeenCalledWith(expect.stringMatching(/role of its own/), "LockdWarning");
});

test("of a cycle of waits, only the transaction with the highest id yields", () => {
  const waits = ["a>c", "c>#1", "#1>b", "b>a", "d>a"].map((text) => {
    const [waiter = "", holder = ""] = text.split(">");
    return { waiter, holder };
  });
  expect(["a", "b", "c", "d"].filter((id) => mustYield(id, waits))).toEqual(["c"]);
});

async function twoDatabases(context: TestContext) {
  const first = await freshDatabase(context);
  const second = await freshDatabase(context);
  for (const one of [first, second]) await one.query("CREATE TABLE stock AS SELECT 0 AS sold");
  const lockd = await openLockd({ store: "mem://" });
  context.onTestFinished(() => lockd.close());
  const program = async (source: pg.Pool | PostgresDriver<pg.PoolClient>) => {
    const shop = await lockd.postgres(source as pg.Pool);
    return { shop, stock: await shop.with(second.pool()) };
  };
  return { first, second, program };
}

const sell = (db: pg.PoolClient) => db.query("UPDATE stock SET sold = sold + 1");

test("a deadlock between two databases ends, and its loser is run again", async (context) => {
  const { first, second, program } = await twoDatabases(context);
  const programs = [await program(first.pool()), await program(driverOf(first.pool()))];
  const errors: unknown[] = [];
  let holders = 0;
  const runs = programs.map(({ shop, stock }, index) =>
    shop.transaction(
      async (tx) => {
        await tx.sql((db) => db.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED"));
        const [one, other] = index === 0 ? [tx, tx.on(stock)] : [tx.on(stock), tx];
        // The second run must not overtake the winner.
        await until(
          async () => errors.length === 0 || (await second.query("TABLE stock"))[0]?.sold === 1,
        );
        await one.sql(sell);
        holders += 1;
        await until(() => holders >= 2);
        await other.sql(sell).catch((error) => Promise.reject(errors[errors.push(error) - 1]));
      },
      { retries: 1 },
    ),
  );
  await Promise.all(runs);
  expect(errors).toMatchObject([
    { code: "txn_conflict", message: expect.stringMatching(/deadlock/) },
  ]);
  for (const one of [first, second]) expect(await one.query("TABLE stock")).toEqual([{ sold: 2 }]);
});

test("transactions that only wait, one behind the other, are not ended", async (context) => {
  const { first, second, program } = await twoDatabases(context);
  const { shop, stock } = await program(first.pool());
  const holder = await second.pool().connect();
  await holder.query("BEGIN; UPDATE stock SET sold = 10");
  const list = vi.spyOn(stock.lockWaits ?? expect.unreachable(), "list");
  const runs = [1, 2].map(() =>
    shop.transaction(async (tx) => {
      await tx.sql(sell);
      await tx.on(stock).sql(sell);
    }),
  );
  await until(() => list.mock.calls.length > 2);
  await holder.query("COMMIT").finally(() => holder.release());
  await Promise.all(runs);
  expect(await second.query("TABLE stock")).toEqual([{ sold: 12 }]);
});

test("a READ ONLY transaction is told the cause, and is not run again", async (context) => {
  const pool = (await freshDatabase(context)).pool({ max: 1 });
  await using lockd = await openLockd({ store: "mem://" });
  for (const shop of [await lockd.postgres(pool), await lockd.postgres(driverOf(pool))]) {
    const read = vi.fn((db: pg.PoolClient) => db.query("SET TRANSACTION READ ONLY; SELECT"));
    const done = shop.transaction((tx) => tx.sql(read), { retries: 1 });
    await expect(done).rejects.toThrow("leave out READ ONLY");
    expect(read).toHaveBeenCalledOnce();
  }
});
