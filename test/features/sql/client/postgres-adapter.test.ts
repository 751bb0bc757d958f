/** The adapter and the resource manager on a real PostgreSQL, below the library. */
import { inspect } from "node:util";
import pg from "pg";
import { describe, expect, expectTypeOf, type TestContext, test } from "vitest";
import { freePort } from "../../../../examples/support/free-port.ts";
import type { DatabaseAdapter } from "../../../../src/features/sql/client/ports.ts";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import type { PostgresDriver } from "../../../../src/features/sql/client/postgres/driver.ts";
import { inspectPostgres } from "../../../../src/features/sql/client/postgres/inspect.ts";
import { postgresResourceManager } from "../../../../src/features/sql/client/postgres/resource-manager.ts";
import {
  freshDatabase,
  postgresPassword,
  sharedPostgres,
  TestDatabase,
} from "../../../support/postgres.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { until, withGrowingTime } from "../../../support/until.ts";

/** A pool as two functions. Like most drivers, they do not show the response to `COMMIT`. */
function twoFunctions(pool: pg.Pool): PostgresDriver<pg.PoolClient> {
  pool.on("connect", (client) => client.on("error", () => {}));
  return {
    async transaction(work) {
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        await work(client);
        await client.query("COMMIT");
      } catch (error) {
        client.release(true);
        throw error;
      }
      client.release();
    },
    query: async (client, text) => (await client.query(text)).rows,
  };
}

const failureOf = (work: Promise<unknown>) =>
  work.then(
    () => expect.unreachable("it has succeeded"),
    (error: Error & { code?: string }) => error,
  );

let reused: TestDatabase | undefined;

/** Creating a database costs more than a test, so only those that give settings get a new one. */
async function shop(context: TestContext, settings?: Record<string, string>) {
  reused ??= await freshDatabase(context);
  const database = settings ? await freshDatabase(context, settings) : reused;
  await database.query(`DROP SCHEMA IF EXISTS lockd CASCADE; DROP TABLE IF EXISTS orders;
    CREATE TABLE orders (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
  return database;
}

async function proxied(context: TestContext, database: TestDatabase) {
  const proxy = await TcpProxy.before(database.url);
  context.onTestFinished(() => proxy.close());
  return { proxy, pool: database.at(new URL(proxy.url).port).pool() };
}

async function order(adapter: DatabaseAdapter<pg.PoolClient>, id: number) {
  const transaction = await adapter.begin();
  await transaction.db.query("INSERT INTO orders VALUES ($1)", [id]);
  return transaction;
}

describe.for([
  ["a pool", postgresAdapter<pg.Pool>],
  ["two functions", (pool: pg.Pool, options = {}) => postgresAdapter(twoFunctions(pool), options)],
] as const)("through %s", ([, open]) => {
  test("rows commit with the program's, are listed, and are forgotten", async (context) => {
    const database = await shop(context, { standard_conforming_strings: "off" });
    const adapter = await open(database.pool());
    const transaction = await order(adapter, 1);
    await transaction.prepare(["b'\\$1", "a"]);
    expect(await adapter.rows()).toEqual([]);
    await transaction.commit();
    expect(await database.query("TABLE orders")).toEqual([{ id: 1 }]);
    expect([await adapter.outcome("a"), await adapter.outcome("C")]).toEqual([
      "commit",
      "rollback",
    ]);
    expect((await adapter.rows()).map(({ txnId }) => txnId)).toEqual(["C", "a", "b'\\$1"]);
    await adapter.forget(["a", "absent"]);
    expect(await adapter.rows("C")).toEqual([{ txnId: "b'\\$1", state: "commit" }]);
  });

  test("the program's mistakes fail the prepare, and write no row", async (context) => {
    const database = await shop(context);
    const adapter = await open(database.pool({ max: 1 }));
    const failureAfter = async (statement: string) => {
      const transaction = await order(adapter, 1);
      await transaction.db.query(statement).catch(() => {});
      const error = await failureOf(transaction.prepare(["a"]));
      await transaction.rollback();
      expect(adapter.isTransient?.(error)).toBe(false);
      return error;
    };
    const deferred = await failureAfter("INSERT INTO orders VALUES (1)");
    expect(deferred).toBeInstanceOf(pg.DatabaseError);
    expect(deferred).toMatchObject({ code: "23505", table: "orders" });
    expect(await failureAfter("SELECT 1 / 0")).toMatchObject({ code: "25P02" });
    for (const statement of ["ROLLBACK", "SELECT 1; ROLLBACK", "SELECT 1; ROLLBACK AND CHAIN"]) {
      expect((await failureAfter(statement)).message).toMatch(/never send COMMIT or ROLLBACK/);
    }
    expect(await database.query("TABLE lockd.outcomes")).toEqual([]);
  });

  test("outcome waits for a commit where serializable is the default", async (context) => {
    const database = await shop(context, { default_transaction_isolation: "serializable" });
    const adapter = await open(database.pool());
    // An attempt that has waited for a second gives up, and then this is tried again.
    for (let id = 0; ; id += 1) {
      const transaction = await order(adapter, id);
      await transaction.prepare([`t${id}`]);
      let isOver = false;
      const asked = adapter.outcome(`t${id}`).catch((error: Error) => error.message);
      void asked.then(() => (isOver = true));
      const waiters = "SELECT FROM pg_stat_activity WHERE wait_event = 'transactionid'";
      await until(async () => isOver || (await database.query(waiters)).length > 0);
      await transaction.commit();
      if (!(await asked).includes("lock timeout")) return expect(await asked).toBe("commit");
    }
  });

  test("a connection that dies is a transient failure, and is replaced", async (context) => {
    const database = await shop(context);
    const adapter = await open(database.pool({ max: 1 }));
    const transaction = await order(adapter, 1);
    const ended = new Promise((resolve) => transaction.db.on("end", () => resolve(true)));
    await database.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE datname = current_database() AND state = 'idle in transaction'`);
    await ended;
    expect(adapter.isTransient?.(await failureOf(transaction.db.query("SELECT")))).toBe(true);
    expect(await failureOf(transaction.prepare(["a"]))).toMatchObject({
      code: "database_unavailable",
    });
    await transaction.rollback();
    expect(await adapter.outcome("a")).toBe("rollback");
  });

  test("neither a silent connection nor a full pool is waited for without end", async (context) => {
    const { proxy, pool } = await proxied(context, await shop(context));
    pool.options.max = 1;
    await withGrowingTime(async (seconds) => {
      proxy.decide = () => undefined;
      const adapter = await open(pool, { timeoutMs: 400 * seconds }).catch(() => undefined);
      const transaction = await adapter?.begin().catch(() => undefined);
      if (adapter === undefined || transaction === undefined) return false;
      await transaction.prepare([`t${seconds}`]);
      expect((await failureOf(adapter.outcome("a"))).message).toMatch(/all .*connections .*in use/);
      proxy.decide = (_, chunk) => (/COMMIT\0|ON CONFLICT/.test(`${chunk}`) ? "stall" : undefined);
      const silent = {
        code: "database_unavailable",
        message: expect.stringMatching(/has not responded/),
      };
      expect(await failureOf(transaction.commit())).toMatchObject(silent);
      proxy.reset();
      await until(() => pool.totalCount === pool.idleCount);
      expect(await failureOf(adapter.outcome("a"))).toMatchObject(silent);
      return true;
    });
  });
});

describe("a pool", () => {
  test("adds three round trips, and lends its own client type", async (context) => {
    const { proxy, pool } = await proxied(context, await shop(context));
    pool.options.idleTimeoutMillis = 0;
    const adapter = await postgresAdapter(pool);
    let requests = 0;
    proxy.decide = (direction) => void (direction === "request" && requests++);
    const transaction = await adapter.begin();
    expectTypeOf(transaction.db).toEqualTypeOf<pg.PoolClient>();
    await transaction.db.query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
    await transaction.prepare(["a", "b"]);
    await transaction.commit();
    await adapter.outcome("a");
    expect(requests).toBe(4 + 1);
    expect(() => transaction.db.query("INSERT INTO orders VALUES (1)")).toThrow(/has ended/);
    expect(() => transaction.db.release()).toThrow(/do not release/);
  });

  test("keeps one connection free, and limits waits as it is set to", async (context) => {
    const pool = (await shop(context)).pool({ max: 2 });
    const adapter = await postgresAdapter(pool);
    const first = await adapter.begin();
    pool.options.connectionTimeoutMillis = 1;
    await expect(adapter.begin()).rejects.toThrow(/database_unavailable.*raise the pool's max/);
    pool.options.connectionTimeoutMillis = 0;
    const second = adapter.begin();
    expect(await adapter.outcome("a")).toBe("rollback");
    await first.rollback();
    await (await second).commit();
    await (await adapter.begin()).rollback();
  });

  test("that loses an idle connection does not end the process", async (context) => {
    const { proxy, pool } = await proxied(context, await shop(context));
    await postgresAdapter(pool.removeAllListeners("error"));
    proxy.reset();
    await until(() => pool.totalCount === 0);
  });

  test("that leads to another database writes and answers nothing", async (context) => {
    const database = await shop(context, {});
    const pool = database.pool({ maxUses: 1 });
    const adapter = await postgresAdapter(pool);
    const manager = await postgresResourceManager(pool);
    expect(manager.name).toBe(adapter.decider);
    await adapter.outcome("kept");
    const copy = new TestDatabase(Number(new URL(database.url).port), `${database.name}_copy`);
    await database.admin(`CREATE DATABASE ${copy.name} TEMPLATE ${database.name} OWNER app`);
    for (const other of [copy.name, "app"]) {
      pool.options.connectionString = database.url.replace(database.name, other);
      const transaction = await adapter.begin();
      for (const attempt of [
        () => transaction.prepare(["a"]),
        () => adapter.outcome("a"),
        () => adapter.rows(),
        () => adapter.forget(["kept"]),
        async () => (await manager.begin()).prepare("d", "a"),
        () => manager.commit("d", "a"),
        () => manager.prepared("d"),
      ]) {
        expect(await failureOf(attempt()), `${attempt}`).toMatchObject({
          code: "database_mismatch",
        });
      }
      await transaction.rollback();
    }
    expect(await copy.query("TABLE lockd.outcomes")).toEqual([
      { txn_id: "kept", state: "rollback" },
    ]);
    expect(await copy.query("TABLE pg_prepared_xacts")).toEqual([]);
  });
});

describe("opening", () => {
  test("makes one identity when many start at once, under any name", async (context) => {
    const settings = { default_transaction_isolation: "serializable" };
    const database = await (await sharedPostgres(context)).database(
      settings,
      `it's ${"ö".repeat(20)}`,
    );
    const pool = database.pool();
    const adapters = await Promise.all(Array.from({ length: 8 }, () => postgresAdapter(pool)));
    const [row, ...more] = await database.query("TABLE lockd.identity");
    expect(more).toEqual([]);
    const decider = `postgres:it's%20${"%C3%B6".repeat(9)}%C3:${row?.id}`;
    expect(new Set(adapters.map((adapter) => adapter.decider))).toEqual(new Set([decider]));
    expect(await adapters[0]?.outcome("a")).toBe("rollback");
  });

  test("tells a role without rights the SQL that makes it work", async (context) => {
    const database = await freshDatabase(context);
    await database.admin(`CREATE ROLE "the guest" LOGIN PASSWORD '${postgresPassword}'`);
    const pool = database.pool({ connectionString: database.url.replace("app", "the%20guest") });
    for (const revoked of ["DELETE ON lockd.outcomes", "USAGE ON SCHEMA lockd", undefined]) {
      const { code, message } = await failureOf(postgresAdapter(pool));
      expect(code).toBe("database_unusable");
      const sql = message.slice(message.indexOf("CREATE SCHEMA"));
      expect(await inspectPostgres(pool)).toContainEqual(
        expect.objectContaining({ level: "fail", fix: `as an administrator: ${sql}` }),
      );
      await database.admin(sql);
      const adapter = await postgresAdapter(pool);
      await adapter.outcome("a");
      await adapter.forget(["a"]);
      if (revoked) await database.admin(`REVOKE ${revoked} FROM "the guest"`);
    }
  });

  test("uses a schema that was made for a role which may create no other", async (context) => {
    const database = await freshDatabase(context);
    await database.admin(`CREATE SCHEMA lockd AUTHORIZATION app;
      REVOKE CREATE ON DATABASE ${database.name} FROM app`);
    const pool = database.pool();
    expect((await inspectPostgres(pool)).filter(({ level }) => level !== "ok")).toEqual([]);
    expect(await (await postgresAdapter(pool)).outcome("a")).toBe("rollback");
  });

  test("names a wrong login, database, port or mode, and never the password", async (context) => {
    const database = await freshDatabase(context, { default_transaction_read_only: "on" });
    for (const [url, code, text] of [
      [database.url.replace(postgresPassword, "not-the-secret"), "unusable", /check .*password/],
      [database.bareUrl.replace("app", "app:"), "unusable", /check .*password/],
      [`${database.url}_not`, "unusable", /does not exist; create the database/],
      [database.at(await freePort()).url, "unavailable", /ECONNREFUSED.*check that it runs/],
      [database.url, "unusable", /default_transaction_read_only/],
    ] as const) {
      const pool = database.pool({ connectionString: url });
      const error = await failureOf(postgresAdapter(pool));
      expect(error).toMatchObject({
        code: `database_${code}`,
        message: expect.stringMatching(text),
      });
      const findings = await inspectPostgres(pool);
      expect(findings).toMatchObject([{ level: "fail" }]);
      expect(inspect([error, findings], { depth: 9 })).not.toContain("secret");
    }
  });

  test("refuses a server older than 13", async (context) => {
    const driver = twoFunctions((await shop(context)).pool());
    const query = (db: pg.PoolClient, text: string) =>
      driver.query(db, text.replace("current_setting('server_version')", "'12.22'"));
    await expect(postgresAdapter({ ...driver, query })).rejects.toThrow(/12.22 is too old/);
  });

  test("shows the right call for a wrong argument", async () => {
    const url = "postgres://app:secret@127.0.0.1:1/shop";
    for (const [source, text] of [
      [url, /not a URL: lockd.postgres\(new pg.Pool/],
      [new pg.Client(url), /not one client/],
      [{ execute() {}, select() {}, transaction() {}, query: {} }, /Drizzle as two functions/],
      [undefined, /or \{ transaction, query \}/],
    ] as const) {
      const error = await failureOf(postgresAdapter(source as never));
      expect(error).toMatchObject({ code: "invalid_option", message: expect.stringMatching(text) });
      expect(error.message).not.toContain("secret");
      await expect(postgresResourceManager(source as never)).rejects.toThrow(/needs a pool/);
    }
  });

  test("finds two functions that do not keep to one transaction", async (context) => {
    const database = await shop(context);
    const pool = database.pool();
    const good = twoFunctions(pool);
    const mistakes: [Partial<typeof good>, RegExp][] = [
      [{ query: async (_, text) => (await pool.query(text)).rows }, /must run the statement on t/],
      [
        { transaction: (work) => Object(work).pool.begin() },
        /the driver has failed.*how it is called/,
      ],
      [{ query: (db, text) => db.query(text) }, /as an array/],
      [{ transaction: (work) => good.transaction((db) => work(db).catch(() => {})) }, /roll back/],
      [{ transaction: async () => {} }, /must call work/],
    ];
    for (const [mistake, text] of mistakes) {
      await expect(postgresAdapter({ ...good, ...mistake })).rejects.toThrow(text);
    }
    expect(await database.query("TABLE lockd.outcomes")).toEqual([]);
  });
});

test("a commit that a driver has hidden a rollback behind fails", async (context) => {
  const adapter = await postgresAdapter(twoFunctions((await shop(context)).pool()));
  const transaction = await order(adapter, 1);
  await transaction.prepare(["a"]);
  await failureOf(transaction.db.query("SELECT 1 / 0"));
  await expect(transaction.commit()).rejects.toThrow(/has not committed/);
});

describe("a further database", () => {
  test("keeps a prepared transaction for its decider, and finishes it once", async (context) => {
    const database = await shop(context);
    const manager = await postgresResourceManager(database.pool());
    for (const [id, decider] of ["d", "d", "d2"].entries()) {
      const transaction = await manager.begin();
      await transaction.db.query("INSERT INTO orders VALUES ($1)", [id]);
      await transaction.prepare(decider, `t${id}`);
    }
    const neighbour = await postgresResourceManager((await freshDatabase(context)).pool());
    expect(await neighbour.prepared("d")).toEqual([]);
    await neighbour.rollback("d", "t0");
    expect(await manager.prepared("d")).toEqual(["t0", "t1"]);
    expect(await database.query("TABLE orders")).toEqual([]);
    await Promise.all(Array.from({ length: 4 }, () => manager.commit("d", "t0")));
    await Promise.all([manager.rollback("d", "t1"), manager.rollback("d2", "t2")]);
    await manager.commit("d", "t1");
    expect(await database.query("TABLE orders")).toEqual([{ id: 0 }]);
    expect(await database.query("TABLE pg_prepared_xacts")).toEqual([]);
  });

  test("prepares nothing after a mistake, and frees the connection", async (context) => {
    const database = await shop(context);
    const manager = await postgresResourceManager(database.pool({ max: 2 }));
    for (const [statement, code] of [
      ["INSERT INTO orders VALUES (1), (1)", "23505"],
      ["SELECT 1 / 0", "25P02"],
      ["ROLLBACK", "invalid_option"],
      ["NOTIFY somebody", "0A000"],
    ] as const) {
      const transaction = await manager.begin();
      await transaction.db.query(statement).catch(() => {});
      expect(await failureOf(transaction.prepare("d", "a"))).toMatchObject({ code });
    }
    expect(await manager.prepared("d")).toEqual([]);
  });
});
