/** Through a driver's two functions, the caller and the store learn what the `COMMIT` has done. */
import type pg from "pg";
import { describe, expect, type TestContext, test } from "vitest";
import { openLockd, type PostgresDriver, startConsumers } from "../../../../src/index.ts";
import { freshDatabase, sharedPostgres } from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";
import { drain } from "./outbox-set-up.ts";

/** The transaction object of a driver that lockd does not know. */
interface Handle {
  readonly run: (text: string) => Promise<unknown[]>;
}

interface Hooks {
  /** Runs before each statement of lockd and of the driver. */
  before?: ((text: string, client: pg.PoolClient) => unknown) | undefined;
  /** Runs between the end of `work` and the driver's `COMMIT`. */
  afterWork?: (client: pg.PoolClient) => unknown;
}

const fail = (client: pg.PoolClient) => client.query("SELECT 1 / 0").catch(() => {});

/** `members` are added to the transaction object. */
async function start(context: TestContext, route = "direct", members: object = {}) {
  const database = await freshDatabase(context);
  await database.query("CREATE TABLE orders (id int PRIMARY KEY)");
  const pooler = route === "direct" ? undefined : await (await sharedPostgres()).pooler(context);
  context.onTestFinished(() => pooler?.stop());
  const pool = (pooler ? database.at(pooler.port) : database).pool();
  const hooks: Hooks = {};
  const driver: PostgresDriver<Handle> = {
    async transaction(work) {
      const client = await pool.connect();
      let isProgram = false;
      const run = async (text: string) => {
        isProgram ||= text.includes("INSERT INTO orders");
        if (isProgram) await hooks.before?.(text, client);
        return (await client.query(text)).rows;
      };
      try {
        await client.query("BEGIN");
        await work({ run, ...members });
        if (isProgram) await hooks.afterWork?.(client);
        await run("COMMIT");
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    },
    query: (db, text) => db.run(text),
  };
  const warnings: string[] = [];
  const logger = { debug() {}, warn: (event: string) => void warnings.push(event) };
  const lockd = await openLockd({ store: "mem://", logger });
  context.onTestFinished(() => lockd.close().then(() => pool.end()));
  const shop = await lockd.postgres(driver);
  const order = (id: number) =>
    shop.transaction(async (tx) => {
      await tx.enqueue("mails", `${id}`);
      await tx.sql((db) => db.run(`INSERT INTO orders VALUES (${id})`));
    });
  const orders = async () =>
    (await database.query("TABLE orders ORDER BY id")).map(({ id }) => `${id}`);
  return { lockd, shop, pool, hooks, warnings, order, orders };
}

describe.for([
  ["a driver", "direct", {}],
  ["a driver behind PgBouncer", "PgBouncer", {}],
  ["a driver with a unit of work", "direct", { flush() {} }],
] as const)("through %s", ([, route, members]) => {
  test("success, row and message agree wherever a forgotten statement fails", async (context) => {
    const { lockd, hooks, order, orders } = await start(context, route, members);
    const confirmed: string[] = [];
    let hasFailed = true;
    for (let id = 1; hasFailed; id += 1) {
      let statements = 0;
      hooks.before = (_, client) => statements++ === id && fail(client);
      await order(id).then(
        () => confirmed.push(`${id}`),
        (error) => expect(error.outcomeUnknown).toBeFalsy(),
      );
      hasFailed = statements > id;
    }
    expect(confirmed).not.toEqual([]);
    expect([await orders(), await drain(lockd, "mails")]).toEqual([confirmed, confirmed]);
  });

  test("a consumer's message comes again if the commit was a rollback", async (context) => {
    const { lockd, shop, hooks, orders } = await start(context, route, members);
    hooks.before = async (text, client) => {
      if (!text.startsWith("COMMIT")) return;
      hooks.before = undefined;
      await fail(client);
    };
    await lockd.enqueue("orders", "1");
    const consumers = startConsumers(lockd, [
      {
        queue: "orders",
        database: shop,
        onError() {},
        handler: ({ tx }) => tx.sql((db) => db.run("INSERT INTO orders VALUES (1)")),
      },
    ]);
    await until(async () => (await Array.fromAsync(lockd.queues.list())).every(isEmpty));
    await consumers.drain();
    expect(await orders()).toEqual(["1"]);
  });
});

function isEmpty(queue: { ready: number; delayed: number; inFlight: number }): boolean {
  return queue.ready + queue.delayed + queue.inFlight === 0;
}

test("a commit is confirmed while others take every connection of the pool", async (context) => {
  const { pool, hooks, order, orders } = await start(context);
  let taken: Promise<pg.PoolClient>[] = [];
  hooks.afterWork = () => {
    taken = Array.from({ length: pool.options.max }, () => pool.connect());
  };
  await order(1).finally(async () => {
    for (const client of taken) (await client).release();
  });
  expect(await orders()).toEqual(["1"]);
});

test("a unit of work that fails to flush rolls the whole transaction back", async (context) => {
  const { lockd, hooks, order, orders } = await start(context, "direct", { flush() {} });
  hooks.afterWork = (client) => client.query("INSERT INTO orders VALUES (1)");
  await expect(order(1)).rejects.toMatchObject({ code: "23505" });
  expect([await orders(), await drain(lockd, "mails")]).toEqual([[], []]);
});

test("a driver that fails after the commit gives a warning, and no failure", async (context) => {
  const { lockd, hooks, warnings, order, orders } = await start(context);
  hooks.afterWork = (client) => client.query("SELECT 1 / 0");
  await order(1);
  expect([await orders(), await drain(lockd, "mails")]).toEqual([["1"], ["1"]]);
  expect(warnings).toEqual(["client.database.late_failure"]);
});
