/** Real drivers through their two functions, directly and behind PgBouncer, and their types. */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeEach, describe, expect, type TestContext, test } from "vitest";
import { type Database, type Lockd, openLockd } from "../../../../src/index.ts";
import { block, orms } from "../../../docs/orms.ts";
import { freshDatabase, type PostgresServer, sharedPostgres } from "../../../support/postgres.ts";
import { servicesHome } from "../../../support/services.ts";
import { until } from "../../../support/until.ts";
import { awkwardText, drain } from "./outbox-set-up.ts";

const withPool = `const pool = new pg.Pool({ connectionString, allowExitOnIdle: true });
  pool.on("error", () => {}).on("connect", (client) => client.on("error", () => {}));`;

function openedInGuide(name: string): string {
  return /lockd\.postgres<.*?^}\)/ms.exec(block(`// ${name}\n`))?.[0] ?? "";
}

/** As a program writes them. `insert` and `raw` use the transaction object `t`. */
const recipes = {
  pg: {
    imports: `import pg from "pg";`,
    setUp: "const pool = new pg.Pool({ connectionString });",
    open: "lockd.postgres(pool)",
    insert: `t.query("INSERT INTO orders VALUES ($1)", [id])`,
    raw: "t.query(text)",
    end: "pool.end()",
  },
  drizzle: {
    imports: `import pg from "pg"; import { sql } from "drizzle-orm";
      import { drizzle, type NodePgDatabase } from "drizzle-orm/node-postgres";
      import { integer, pgTable } from "drizzle-orm/pg-core";`,
    setUp: `${withPool} const db = drizzle(pool);`,
    open: `lockd.postgres<NodePgDatabase>({
      transaction: (work) => db.transaction(work),
      query: async (t, text) => (await t.execute(sql.raw(text))).rows,
    })`,
    insert: `t.insert(pgTable("orders", { id: integer() })).values({ id })`,
    raw: "t.execute(sql.raw(text))",
    end: "pool.end()",
  },
  kysely: {
    imports: `import pg from "pg";
      import { CamelCasePlugin, Kysely, PostgresDialect, sql, type Transaction } from "kysely";
      import { ParseJSONResultsPlugin } from "kysely";
      interface Tables { orders: { id: number } }`,
    setUp: `${withPool} const dialect = new PostgresDialect({ pool });
      const plugins = [new CamelCasePlugin(), new ParseJSONResultsPlugin()];
      const db = new Kysely<Tables>({ dialect, plugins });`,
    open: `lockd.postgres<Transaction<Tables>>({
      transaction: (work) => db.transaction().execute(work),
      query: async (t, text) => (await sql.raw(text).execute(t)).rows,
    })`,
    insert: `t.insertInto("orders").values({ id }).execute()`,
    raw: "sql.raw(text).execute(t)",
    end: "db.destroy()",
  },
  postgres: {
    imports: `import postgres from "postgres";`,
    // This PgBouncer does not keep named statements.
    setUp: `const transform = postgres.toPascal;
      const db = postgres(connectionString, { prepare: false, transform, onnotice() {} });`,
    open: `lockd.postgres<postgres.TransactionSql>({
      transaction: (work) => db.begin(work),
      query: (t, text) => t.unsafe(text),
    })`,
    insert: `t\`INSERT INTO orders VALUES (\${id})\``,
    raw: "t.unsafe(text)",
    end: "db.end({ timeout: 1 })",
  },
  prisma: {
    imports: `import { PrismaPg } from "@prisma/adapter-pg";
      import { type Prisma, PrismaClient } from "../client/index.js";`,
    setUp: "const db = new PrismaClient({ adapter: new PrismaPg({ connectionString }) });",
    open: `lockd.postgres<Prisma.TransactionClient>({
      transaction: (work) => db.$transaction(work, { maxWait: 15_000, timeout: 60_000 }),
      query: (t, text) => t.$queryRawUnsafe(text),
    })`,
    insert: "t.orders.create({ data: { id } })",
    raw: "t.$executeRawUnsafe(text)",
    end: "db.$disconnect()",
  },
  prisma8: {
    imports: `import pg from "pg"; ${orms["Prisma 8"].imports}`,
    // This PgBouncer refuses the start-up options of the pool that Prisma makes from a URL.
    setUp: `${withPool} ${orms["Prisma 8"].setUp.replace("url: connectionString", "pg: pool")}`,
    open: openedInGuide("Prisma 8, as two functions"),
    insert: "t.orm.public.Order.create({ id })",
    raw: "t.execute(t.raw.sql(Object.assign([text], { raw: [text] })).affectedCount().build())",
    end: "db.close().then(() => pool.end())",
  },
  knex: {
    ...orms.Knex,
    open: openedInGuide("Knex"),
    insert: `t("orders").insert({ id })`,
    raw: "t.raw(text)",
  },
  typeorm: {
    ...orms.TypeORM,
    open: openedInGuide("TypeORM"),
    insert: "t.insert(Order, { id })",
    raw: "t.query(text)",
  },
  sequelize: {
    ...orms.Sequelize,
    open: openedInGuide("Sequelize"),
    insert: "Order.create({ id }, { transaction: t })",
    raw: "db.query(text, { transaction: t })",
  },
};

type Name = keyof typeof recipes;

interface Program {
  readonly shop: Database<unknown>;
  /** The driver's main object. */
  readonly main: unknown;
  insert(t: unknown, id: number): Promise<unknown>;
  raw(t: unknown, text: string): Promise<unknown>;
  end(): Promise<void>;
}

const root = path.join(import.meta.dirname, "../../../..");
const home = path.join(servicesHome, "drivers");
const names = Object.keys(recipes) as Name[];
let folder: string | undefined;

/** Writes a recipe as a module, in a folder from which it finds the drivers. */
function moduleOf(name: Name): string {
  const { imports, setUp, open, insert, raw, end } = recipes[name];
  folder ??= mkdtempSync(path.join(home, "programs-"));
  const file = path.join(folder, `${name}.mts`);
  const text = `import type { Database, Lockd } from "lockd";
    ${imports}
    export async function open(lockd: Lockd, connectionString: string) {
      ${setUp}
      const shop = await ${open};
      type Handle = typeof shop extends Database<infer Db> ? Db : unknown;
      const isTyped: unknown extends Handle ? never : true = true;
      return {
        shop, isTyped, main: ${name === "pg" ? "pool" : "db"}, end: () => ${end},
        insert: (t: Handle, id: number) => ${insert},
        raw: (t: Handle, text: string) => ${raw},
      };
    }`;
  if (!existsSync(file)) writeFileSync(file, text);
  return file;
}

beforeEach(({ skip }) => {
  skip(!existsSync(path.join(home, "client")), "needs scripts/service.sh install drivers");
});
afterAll(() => folder && rmSync(folder, { recursive: true }));

let pooler: PostgresServer | undefined;

async function start(context: TestContext, name: Name, route: string) {
  const database = await freshDatabase(context);
  await database.query(`CREATE TABLE orders (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE sold AS SELECT 0 AS count`);
  if (route === "PgBouncer") pooler ??= await (await sharedPostgres(context)).pooler(context);
  const { url } = pooler && route === "PgBouncer" ? database.at(pooler.port) : database;
  const lockd: Lockd = await openLockd({ store: "mem://" });
  const program: Program = await (await import(moduleOf(name))).open(lockd, url);
  context.onTestFinished(async () => {
    await lockd.close();
    await program.end();
    if (route === "direct") return;
    // PgBouncer keeps its connections to each database, until the server has none left.
    await database.admin(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE datname = current_database() AND usename = 'app'`);
  });
  /** Inserts the order and counts it in a key; `more` runs in between. */
  const order = (id: number, more: (t: unknown) => unknown = () => {}, retries = 0) =>
    program.shop.transaction(
      async (tx) => {
        await (await tx.acquire(`orders/${id}`)).save({ id });
        await tx.sql((t) => program.insert(t, id));
        await tx.sql(more);
      },
      { retries },
    );
  const expectOrders = async (...ids: number[]) => {
    const rows = await database.query("SELECT id FROM orders ORDER BY id");
    expect(rows.map(({ id }) => id)).toEqual(ids);
    for (const id of [1, 2, 3]) {
      const state = await lockd.loadOr(`orders/${id}`, "none");
      expect(state).toEqual(ids.includes(id) ? { id } : "none");
    }
  };
  return { database, lockd, program, order, expectOrders };
}

describe.for(names.flatMap((name) => ["direct", "PgBouncer"].map((via) => [name, via] as const)))(
  "%s, %s",
  ([name, route]) => {
    test("rows and keys commit and roll back together", async (context) => {
      const { database, lockd, program, order, expectOrders } = await start(context, name, route);
      await order(1);
      await expect(order(2, () => Promise.reject(new Error("mine")))).rejects.toThrow("mine");
      const twice = order(2, (t) => program.insert(t, 1));
      expect(await twice.catch((error) => error.name)).not.toMatch(/^Lockd|^undefined/);
      for (const text of ["SELECT 1 / 0", "ROLLBACK"]) {
        const swallowing = order(2, (t) => program.raw(t, text).catch(() => {}));
        await expect(swallowing, text).rejects.toThrow();
      }
      await order(3);
      await expectOrders(1, 3);
      await expect(program.shop.enqueue(program.main, "mails", "x")).rejects.toThrow(/transaction/);
      await program.shop.close();
      expect(await database.query("TABLE lockd.outcomes")).toEqual([]);
      if (name === "pg") return;
      await expect(lockd.postgres(program.main as never)).rejects.toThrow(/as two functions/);
    });

    test("a job arrives unchanged", async (context) => {
      const { lockd, program, order } = await start(context, name, route);
      const attributes = { [awkwardText]: awkwardText };
      await order(1, (t) => program.shop.enqueue(t, "mails", awkwardText, { attributes }));
      await program.shop.settle();
      const message = await lockd.dequeue("mails", { owner: "test", waitMs: 0 });
      expect(message?.attributes).toEqual(attributes);
      expect(await message?.payload.text()).toBe(awkwardText);
      expect(await lockd.dequeue("mails", { owner: "test", waitMs: 0 })).toBeNull();
    });

    test("a serialization failure and a lost connection are tried again", async (context) => {
      const { database, program, order, expectOrders } = await start(context, name, route);
      const conflict = "DO 'BEGIN RAISE serialization_failure; END'";
      const open = `FROM pg_stat_activity
        WHERE datname = current_database() AND state = 'idle in transaction'`;
      const cut = async () => {
        await database.query(`SELECT pg_terminate_backend(pid) ${open}`);
        await until(async () => (await database.query(`SELECT ${open}`)).length === 0);
      };
      const faults: ((t: unknown) => unknown)[] = [
        (t) => program.raw(t, conflict),
        cut,
        (t) => program.raw(t, "SELECT pg_terminate_backend(pg_backend_pid())"),
        (t) => cut().then(() => program.raw(t, "SELECT")),
      ];
      await order(1, (t) => faults.shift()?.(t), faults.length);
      expect(faults).toEqual([]);
      await expectOrders(1);
    });

    test("a statement that is not awaited and fails splits no transaction", async (context) => {
      const { database, lockd, program } = await start(context, name, route);
      for (let id = 0; id < 8; id += 1) {
        let forgotten: Promise<unknown> | undefined;
        // Each of lockd's last statements in turn is followed by the one that fails.
        const failLater = async (t: unknown) => {
          for (let step = 0; step < id; step += 1)
            await program.raw(t, "DO 'BEGIN PERFORM pg_sleep(0.01); END'");
          await program.raw(t, "SELECT 1 / 0");
        };
        const done = program.shop.transaction(async (tx) => {
          await tx.enqueue(`mails-${id}`, "thank you");
          await tx.sql(async (t) => {
            await program.insert(t, id);
            forgotten = failLater(t).catch(() => {});
          });
        });
        const confirmed = await done.then(() => 1).catch(() => 0);
        await forgotten;
        const rows = await database.query("SELECT FROM orders WHERE id = $1", [id]);
        const mails = (await lockd.queueStats(`mails-${id}`)).pendingCandidates;
        expect([rows.length, mails], `after ${id} statements`).toEqual([confirmed, confirmed]);
      }
    });

    test("a serialization failure at the commit is tried again", async (context) => {
      const { database, order, expectOrders } = await start(context, name, route);
      // lockd checks the program's constraints earlier, but this one follows its own insert.
      await database.query(`CREATE SEQUENCE commits;
        CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS
          'BEGIN IF nextval(''commits'') = 1 THEN RAISE serialization_failure; END IF;
            RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON sold DEFERRABLE INITIALLY DEFERRED
          FOR EACH ROW EXECUTE FUNCTION conflict();
        CREATE FUNCTION sell() RETURNS trigger LANGUAGE plpgsql AS
          'BEGIN SET CONSTRAINTS ALL DEFERRED; INSERT INTO sold VALUES (1); RETURN NULL; END';
        CREATE TRIGGER sell AFTER INSERT ON lockd.outcomes
          FOR EACH ROW WHEN (NEW.state = 'commit') EXECUTE FUNCTION sell()`);
      await order(1, undefined, 1);
      await expectOrders(1);
      expect(await database.query("SELECT last_value FROM commits")).toEqual([{ last_value: "2" }]);
    });

    test("more transactions than connections update one row", async (context) => {
      const { database, program, order } = await start(context, name, route);
      const sell = (t: unknown) => program.raw(t, "UPDATE sold SET count = count + 1");
      await Promise.all(Array.from({ length: 24 }, (_, id) => order(id, sell)));
      expect(await database.query("TABLE sold")).toEqual([{ count: 24 }]);
    });
  },
);

test.for(["prisma8", "knex", "typeorm", "sequelize"] as const)(
  "%s: a transaction that was rolled back takes no job",
  async (name, context) => {
    const { lockd, program, order } = await start(context, name, "direct");
    let ended: unknown;
    const failing = order(1, (t) => {
      ended = t;
      throw new Error("mine");
    });
    await expect(failing).rejects.toThrow("mine");
    await expect(program.shop.enqueue(ended, "mails", "late")).rejects.toThrow();
    await program.shop.settle();
    expect(await drain(lockd, "mails")).toEqual([]);
  },
);

test("a further database works behind PgBouncer", async (context) => {
  const { program } = await start(context, "pg", "PgBouncer");
  const other = await freshDatabase(context);
  const further = await program.shop.with(other.at(pooler?.port ?? 0).pool());
  await program.shop.transaction((tx) => tx.on(further).sql((db) => db.query("CREATE TABLE a ()")));
  expect(await other.query("TABLE a")).toEqual([]);
  const wrong = other.at(pooler?.port ?? 0).url.replace("-secret", "");
  const refused = program.shop.with(other.pool({ connectionString: wrong }));
  await expect(refused).rejects.toMatchObject({ code: "database_unusable" });
});

test("each driver's transaction object has its own type", async () => {
  const files = names.map(moduleOf);
  const config = path.join(path.dirname(files[0] ?? ""), "tsconfig.json");
  const types = path.join(root, "node_modules/@types");
  const paths = {
    pg: [path.join(types, "pg/index.d.ts")],
    lockd: [path.join(root, "src/index.ts")],
  };
  const compilerOptions = {
    rootDir: "/",
    incremental: false,
    skipLibCheck: true,
    typeRoots: [types],
    paths,
  };
  const base = { extends: path.join(root, "tsconfig.check.json"), include: [] };
  writeFileSync(config, JSON.stringify({ ...base, compilerOptions, files }));
  const tsc = path.join(root, "node_modules/.bin/tsc");
  const { stdout } = await promisify(execFile)(tsc, ["-p", config]).catch((error) => error);
  expect(stdout).toBe("");
});
