/** A restored dump never decides for its original, and a promoted standby does. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import type pg from "pg";
import { expect, type TestContext, test, vi } from "vitest";
import { overriding } from "../../../../src/conformance/program.ts";
import type { DatabaseAdapter } from "../../../../src/features/sql/client/ports.ts";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { postgresResourceManager } from "../../../../src/features/sql/client/postgres/resource-manager.ts";
import { Recovery } from "../../../../src/features/sql/client/recovery.ts";
import { sessionFixture } from "../../../client/leases/session-fixture.ts";
import {
  freshDatabase,
  PostgresServer,
  sharedPostgres,
  type TestDatabase,
} from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";

let second: Promise<PostgresServer> | undefined;

/** Restores a dump under the same name on another server. */
async function copyOf(original: TestDatabase): Promise<TestDatabase> {
  second ??= PostgresServer.start(undefined, { max_prepared_transactions: 4 });
  const copy = await (await second).database({}, original.name);
  const [bin] = await original.admin("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
  const run = (program: string, ...args: string[]) =>
    promisify(execFile)(path.join(String(bin?.setting), program), args, { env: {} });
  const dump = await run("pg_dump", original.url);
  const restoring = run("psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", copy.url);
  restoring.child.stdin?.end(dump.stdout);
  await restoring;
  return copy;
}

/** A store on a manual clock, on which nothing is recovered unless a test asks for it. */
async function setUp(context: TestContext) {
  const shop = await freshDatabase(context);
  const billing = await freshDatabase(context);
  for (const one of [shop, billing]) {
    await one.query("CREATE TABLE orders (item text)");
    await postgresAdapter(one.pool());
  }
  const { client, clock, lockd } = sessionFixture();
  const warnings: string[] = [];
  const logger = { warn: (event: string) => void warnings.push(event) };

  /** Runs an order up to its `COMMIT`, in whose place `commit` is called. */
  async function order(
    pool: pg.Pool,
    further: TestDatabase | undefined,
    commit: (real: () => Promise<void>) => Promise<void>,
  ): Promise<void> {
    const adapter = await postgresAdapter(pool);
    const begin: DatabaseAdapter<pg.PoolClient>["begin"] = async () => {
      const open = await adapter.begin();
      return { ...open, commit: () => commit(open.commit) };
    };
    const database = await client.database(overriding(() => adapter, { begin }));
    const other = further && (await database.with(further.pool()));
    await database.transaction(async (tx) => {
      await database.close();
      await tx.sql((db) => db.query("INSERT INTO orders VALUES ('tea')"));
      if (other) await tx.on(other).sql((db) => db.query("INSERT INTO orders VALUES ('tea')"));
      await tx.enqueue("mails", "thank you");
    });
  }

  return {
    shop,
    billing,
    clock,
    client,
    warnings,
    order,
    mails: async () => (await client.queueStats("mails")).pendingCandidates,
    /** The program dies right after its `COMMIT`. */
    orphan: (database: TestDatabase, further?: TestDatabase) =>
      new Promise<void>((resolve, reject) => {
        const die = (real: () => Promise<void>) =>
          real().then(() => new Promise<void>(() => resolve()));
        order(database.pool(), further, die).catch(reject);
      }),
    async recovery(database: TestDatabase, further?: TestDatabase) {
      const deps = { transactions: lockd.transactions, clock, logger };
      const recovery = new Recovery(deps, await postgresAdapter(database.pool()));
      if (further) await recovery.add(await postgresResourceManager(further.pool()));
      context.onTestFinished(() => recovery.close());
      return recovery;
    },
  };
}

const wayOut = { code: "database_mismatch", message: expect.stringContaining("--take-over") };
const tea = [{ item: "tea" }];

test("a copy leaves alone what the original is committing", async (context) => {
  const { shop, billing, order, recovery, mails, warnings } = await setUp(context);
  const copy = await copyOf(shop);
  const staging = await recovery(copy, billing);
  let settling: Promise<unknown> | undefined;
  await order(shop.pool(), billing, (commit) => {
    settling = staging.start().then(() => staging.settle());
    return settling.then(commit, commit);
  });
  const both = [{ error: wayOut }, { error: wayOut }];
  expect(await settling).toMatchObject({ settled: [], unsettled: both });
  expect([await billing.query("TABLE orders"), await mails()]).toEqual([tea, 1]);
  expect([await copy.query("TABLE lockd.outcomes"), warnings]).toEqual([[], []]);
});

test("the original leaves a copy's transaction in doubt, and says so once", async (context) => {
  const { shop, orphan, recovery, mails, clock, warnings } = await setUp(context);
  const copy = await copyOf(shop);
  await orphan(copy);
  const original = await recovery(shop);
  await original.start();
  await until(async () => {
    await clock.advance(5_000);
    return warnings.length > 0;
  });
  expect((await original.settle()).unsettled).toMatchObject([{ error: wayOut }]);
  await clock.advance(5_000);
  await original.close();
  expect(warnings).toEqual(["client.database.fingerprint_differs"]);
  expect((await (await recovery(copy)).settle()).settled).toMatchObject([{ state: "commit" }]);
  expect(await mails()).toBe(1);
});

test("a program gives one process warning of transactions that stay in doubt", async (context) => {
  const { shop, orphan, client, clock } = await setUp(context);
  await orphan(shop);
  await orphan(shop);
  const copy = await copyOf(shop);
  const emitted = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  context.onTestFinished(() => emitted.mockRestore());
  await clock.advance(9_000);
  await (await client.postgres(copy.pool())).close();
  expect(emitted).not.toHaveBeenCalled();
  await clock.advance(2_000);
  await (await client.postgres(copy.pool())).close();
  const text = expect.stringMatching(/stays in doubt.*only if the original is gone.*--take-over/);
  expect(emitted.mock.calls).toEqual([[text, "LockdWarning"]]);
});

test("rows that a dump has copied decide only when it takes over", async (context) => {
  const { shop, billing, orphan, recovery, mails } = await setUp(context);
  await orphan(shop, billing);
  const copy = await copyOf(shop);
  const moved = await recovery(copy, billing);
  expect((await moved.settle()).settled).toEqual([]);
  expect([await billing.query("TABLE orders"), await mails()]).toEqual([[], 0]);
  expect((await moved.settle({ takesOver: true })).unsettled).toEqual([]);
  expect([await billing.query("TABLE orders"), await mails()]).toEqual([tea, 1]);
  expect(await copy.query("TABLE lockd.outcomes")).toEqual([]);
});

test("a copy of a further database does not count as having committed", async (context) => {
  const { shop, billing, orphan, recovery, mails } = await setUp(context);
  const copy = await copyOf(billing);
  await orphan(shop, billing);
  const misled = await (await recovery(shop, copy)).settle();
  expect([misled, await mails()]).toMatchObject([{ unsettled: [{ error: wayOut }] }, 0]);
  await (await recovery(shop, billing)).settle();
  expect([await billing.query("TABLE orders"), await mails()]).toEqual([tea, 1]);
  expect(await shop.query("TABLE lockd.outcomes")).toEqual([]);
});

test("a fingerprint row that has lost its outcome row is deleted", async (context) => {
  const { shop, recovery } = await setUp(context);
  await shop.query("INSERT INTO lockd.outcomes VALUES ('~000000000000000000v0@1/2/3', 'commit')");
  await (await recovery(shop)).settle();
  expect(await shop.query("TABLE lockd.outcomes")).toEqual([]);
});

test("a program follows a move, but looks no earlier outcome up there", async (context) => {
  const { shop } = await setUp(context);
  const pool = shop.pool({ maxUses: 1 });
  const adapter = await postgresAdapter(pool);
  const commit = async (txnId: string) => {
    const open = await adapter.begin();
    await open.prepare([txnId]);
    await open.commit();
    return open.fingerprint?.();
  };
  const copy = await copyOf(shop);
  const before = await commit("a");
  pool.options.connectionString = copy.url;
  await expect(adapter.outcome("a", before)).rejects.toMatchObject(wayOut);
  await expect(adapter.rows("", before)).rejects.toMatchObject(wayOut);
  expect(await adapter.outcome("b", await commit("b"))).toBe("commit");
  expect(await adapter.rows()).toEqual([{ txnId: "b", state: "commit" }]);
});

test("a promoted standby decides, and still refuses a copy", async (context) => {
  const { shop, billing, orphan, recovery, mails } = await setUp(context);
  const copy = await copyOf(shop);
  await orphan(shop, billing);
  const standby = await (await sharedPostgres(context)).standby();
  context.onTestFinished(() => standby.stop());
  const newShop = shop.at(standby.port);
  const newBilling = billing.at(standby.port);
  await newShop.admin("SELECT pg_promote()");
  expect((await (await recovery(copy, newBilling)).settle()).settled).toEqual([]);
  expect((await (await recovery(newShop, newBilling)).settle()).unsettled).toEqual([]);
  expect([await newBilling.query("TABLE orders"), await mails()]).toEqual([tea, 1]);
});
