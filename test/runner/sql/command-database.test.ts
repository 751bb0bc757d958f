/** Whether `lockd work` blames a failure of the database on the job, and when it pauses. */
import { expect, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { SqlTransaction } from "../../../src/features/sql/client/sql-transaction.ts";
import { CommandDatabase } from "../../../src/runner/sql/command-database.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";

const unavailable = { code: "database_unavailable" };

async function setUp() {
  const { shop, server } = await databaseFixture();
  const { recovery } = Object(shop);
  return { server, recovery, database: new CommandDatabase(recovery) };
}

test("in an outage, no job is taken until the database is back", async () => {
  const { server, recovery, database } = await setUp();
  server.crash();
  const transaction = new SqlTransaction(recovery, "job", () => 30_000);
  const refusal = await transaction.sql(() => {}).catch((error: unknown) => error);
  expect(await database.reportFailure(refusal)).toEqual({ isTransient: true });
  await expect(database.assertUsable()).rejects.toMatchObject(unavailable);
  server.restart();
  await expect(database.assertUsable()).resolves.toBeUndefined();
});

test("a timeout counts against the job only if the database works", async () => {
  const { server, database } = await setUp();
  const timeout = failure("database_unavailable", "PostgreSQL has not responded within 15 s");
  expect(await database.reportFailure(timeout)).toEqual({ isTransient: false });
  server.crash();
  expect(await database.reportFailure(timeout)).toEqual({ isTransient: true });
  await expect(database.assertUsable()).rejects.toMatchObject(unavailable);
});
