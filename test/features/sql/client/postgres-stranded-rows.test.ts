/** Rows for another store are reported if nobody forwards them, and only then. */
import { expect, type TestContext, test, vi } from "vitest";
import { apiErrorOf } from "../../../../src/api/errors.ts";
import { Forwarder } from "../../../../src/features/sql/client/outbox/forwarder.ts";
import { rowOf } from "../../../../src/features/sql/client/outbox/outbox-rows.ts";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { inspectPostgres } from "../../../../src/features/sql/client/postgres/inspect.ts";
import { systemRandom } from "../../../../src/platform/random.ts";
import { freshDatabase, type TestDatabase } from "../../../support/postgres.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { until } from "../../../support/until.ts";
import { drain, program } from "./outbox-set-up.ts";

const stranded = "client.outbox.stranded_rows";

/** The database's clock cannot be set, so the rows get the times that they would have later. */
const age = (database: TestDatabase, seconds: number) =>
  database.query(`UPDATE lockd.outbox SET written = written - interval '${seconds} s',
    claimed = claimed - interval '${seconds} s'`);

/** A database with a row of a dead program, whose store is gone. */
async function withLeftRow(context: TestContext) {
  const database = await freshDatabase(context);
  const dead = await program(context, database);
  await dead.commitAndDie((t) => dead.shop.enqueue(t, "mails", "left"));
  return database;
}

/** A running forwarder with a store of its own, on a manual clock. */
async function startForwarder(context: TestContext, database: TestDatabase) {
  const { engine, clock } = testEngine({ random: systemRandom() });
  const pool = database.pool();
  const { outbox } = await postgresAdapter(pool);
  const warnings: string[] = [];
  const logger = { warn: (event: string) => void warnings.push(event) };
  const forwarder = new Forwarder({ lockd: engine, place: undefined, clock, logger }, outbox);
  const searches = vi.spyOn(engine, "storeId");
  // Each search ends with one of these two statements.
  const claims = vi.spyOn(outbox, "claim").mock;
  const signs = vi.spyOn(outbox, "attend").mock;
  const ended = (): number => {
    const results = [...claims.settledResults, ...signs.settledResults];
    return results.filter(({ type }) => type === "fulfilled").length;
  };
  /** Lets the time pass until the next search begins, and waits for its end. */
  const search = async () => {
    const begun = searches.mock.calls.length;
    const endedBefore = ended();
    await until(() => clock.advance(1_000).then(() => searches.mock.calls.length > begun));
    await until(() => ended() > endedBefore);
  };
  await forwarder.start();
  await until(() => ended() > 0);
  context.onTestFinished(async () => void (await forwarder.close()));
  return { forwarder, pool, warnings, searches, search };
}

test("a running program warns once of a row that nobody forwards", async (context) => {
  const database = await withLeftRow(context);
  await age(database, -3_600);
  const { warnings, search } = await startForwarder(context, database);
  await search();
  expect(warnings).toEqual([]);
  await age(database, 3_610);
  await search();
  expect(warnings).toEqual([stranded]);
  for (let count = 0; count < 14; count += 1) await search();
  expect(warnings).toEqual([stranded]);
});

test("a program warns at its start of a row that has long been left", async (context) => {
  const database = await withLeftRow(context);
  await age(database, 60);
  expect((await startForwarder(context, database)).warnings).toEqual([stranded]);
});

test("the row of a long transaction is not reported when it first appears", async (context) => {
  const database = await withLeftRow(context);
  await age(database, -3_600);
  const { warnings, search } = await startForwarder(context, database);
  await age(database, 7_200);
  await database.query("UPDATE lockd.outbox SET id = 'just committed'");
  await search();
  expect(warnings).toEqual([]);
});

test("a store that is down, but has a program, gives the other no alarm", async (context) => {
  const database = await freshDatabase(context);
  const blog = await startForwarder(context, database);
  blog.searches.mockRejectedValue(apiErrorOf("store_unavailable", "down"));
  await blog.search();
  const t = await blog.pool.connect();
  await t.query("BEGIN");
  await blog.forwarder.write(t, await rowOf("mails", "waits", { namespace: "default" }));
  await t.query("COMMIT").finally(() => t.release());
  await age(database, 3_600);
  await blog.search();
  const [group] = await blog.forwarder.table.groups();
  expect(group?.idleMs).toBeLessThan((group?.oldest.ageMs ?? 0) - 3_500_000);
  // However slow this machine is, the sign stays recent.
  await database.query("UPDATE lockd.outbox SET claimed = claimed + interval '1 h'");
  const shop = await startForwarder(context, database);
  await shop.search();
  expect(shop.warnings).toEqual([]);
});

test("settle and doctor name stranded rows, and the printed cure works", async (context) => {
  const database = await withLeftRow(context);
  const restored = await program(context, database);
  await age(database, 10);
  expect(await inspectPostgres(database.pool())).toContainEqual(
    expect.objectContaining({ level: "warn", fix: expect.stringContaining("has replaced it") }),
  );
  const { outbox } = await restored.shop.settle();
  expect(outbox?.left).toMatchObject([{ state: "waiting", count: 1 }]);
  expect(restored.warnings).toContain(stranded);
  await database.query(/UPDATE .*/.exec(outbox?.left[0]?.detail ?? "")?.[0] ?? "no cure");
  expect(await restored.shop.settle()).toEqual({ settled: [], unsettled: [] });
  expect(await drain(restored.lockd, "mails")).toEqual(["left"]);
});

test("rows are reported if both the store and the database were restored", async (context) => {
  const database = await withLeftRow(context);
  await database.query("UPDATE lockd.outbox SET fingerprint = 'of the original'");
  await age(database, 60);
  const { shop, warnings } = await program(context, database);
  await until(() => warnings.includes(stranded));
  const detail = expect.stringMatching(/--take-over.*UPDATE lockd.outbox SET store/);
  expect((await shop.settle()).outbox?.left).toMatchObject([{ state: "copied", detail }]);
});
