/** How the writers of a log queue on a real PostgreSQL, directly and behind PgBouncer. */
import { describe, expect, type TestContext, test } from "vitest";
import type { Tail } from "../../../../../src/features/shared-log/storage/blobs/blobs.ts";
import type { PostgresBlobs } from "../../../../../src/features/shared-log/storage/blobs/postgres-blobs.ts";
import { numberedName } from "../../../../../src/features/shared-log/storage/log/log-objects.ts";
import { textAt } from "../../../../conformance/blob-suite.ts";
import { freshDatabase, sharedPostgres } from "../../../../support/postgres.ts";
import { blobsAt } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

const x = Buffer.from("x");
const patient = { silentMsMax: 600_000, gapMs: 0 };
const frame = (number: number): string => numberedName("log/", number);
const from = (number: number, count = 9) => ({ from: number, count, check: undefined });
const sizesOf = ({ frames }: Tail) => frames.map(({ blob }) => blob?.size);

/** Two writers of a log that has one frame, in a database with unusual defaults. */
async function writers(context: TestContext, isPooled = false) {
  const database = await freshDatabase(context, {
    default_transaction_isolation: "serializable",
    bytea_output: "escape",
    standard_conforming_strings: "off",
  });
  const pooler = isPooled ? await (await sharedPostgres(context)).pooler(context) : undefined;
  context.onTestFinished(() => pooler?.stop());
  const open = async (query = "") => {
    const { url } = pooler ? database.at(pooler.port) : database;
    const blobs = await blobsAt(url + query, { env: {} });
    context.onTestFinished(() => blobs.close());
    return blobs as PostgresBlobs;
  };
  const one = await open();
  const other = await open();
  await until(async () => (await one.create(frame(1), x)).made);
  const locks = (granted: boolean) =>
    database.query(`SELECT FROM pg_locks JOIN pg_database ON oid = database
      WHERE locktype = 'advisory' AND datname = current_database() AND granted = ${granted}`);
  return { database, open, one, other, locks };
}

describe.for([false, true])("behind a pooler: %s", (isPooled) => {
  test("a writer waits for the turn before it, and reads its frame", async (context) => {
    const { one, other, locks } = await writers(context, isPooled);
    expect(await other.turns.tail(from(2))).toMatchObject({ isTurnTaken: false });
    await one.turns.take(from(2), patient);
    expect(await other.turns.tail(from(2))).toMatchObject({ isTurnTaken: true });
    // On a busy machine the wait may reach its limit.
    const waiting = until(() => other.turns.take(from(2), patient));
    await until(async () => (await locks(false)).length > 0);
    expect(await one.create(frame(2), Buffer.from("'\\\0"))).toMatchObject({ made: true });
    const { frames } = await waiting;
    expect(frames.map(({ blob }) => blob?.bytes.toString())).toEqual(["'\\\0", undefined]);
    await other.turns.end();
    expect(await locks(true)).toEqual([]);
  });

  test("a silent writer loses its turn, and its late frame is not created", async (context) => {
    const { one, other } = await writers(context, isPooled);
    await one.turns.take(from(2), { silentMsMax: 50, gapMs: 0 });
    await until(() => other.turns.take(from(2), patient));
    await other.create(frame(2), Buffer.from("other"));
    expect(await one.create(frame(2), x)).toMatchObject({ made: false });
    expect(await textAt(one, frame(2))).toBe("other");
    expect(await one.create(frame(3), x)).toMatchObject({ made: true });
  });
});

test("a turn keeps no frame from a writer without one, and no other store", async (context) => {
  const { one, other, open } = await writers(context);
  await one.turns.take(from(2), patient);
  await (await open("?prefix=second")).turns.take(from(1), patient);
  expect(await other.create(frame(2), x)).toMatchObject({ made: true });
  expect(await one.create(frame(2), x)).toEqual({ made: false, why: "the name is taken" });
});

test("the wait for a turn has a limit", async (context) => {
  const { one, other } = await writers(context);
  await one.turns.take(from(2), patient);
  await expect(other.turns.take(from(2), patient)).rejects.toMatchObject({ kind: "unavailable" });
});

test("no turn begins in the gap at the start of a second", async (context) => {
  const { one } = await writers(context);
  const { at } = await one.turns.take(from(2), { ...patient, gapMs: 999 });
  const created = await one.create(frame(2), x);
  expect(created.made && created.at).toBeGreaterThanOrEqual(at - (at % 1_000) + 999);
});

test("a turn checks the condition, and reports an error that wrote nothing", async (context) => {
  const { database, one, locks } = await writers(context);
  const lost = { same: { name: frame(1), contains: "y" } };
  const { frames } = await one.turns.take({ ...from(2), check: lost }, patient);
  expect(frames).toMatchObject([{ holds: false }]);
  expect(await one.create(frame(2), x, undefined, lost)).toMatchObject({ isRefused: true });
  await database.query(`ALTER TABLE lockd.store ADD CHECK (name <> '${frame(2)}')`);
  await one.turns.take(from(2), patient);
  await expect(one.create(frame(2), x)).rejects.toMatchObject({ kind: "failed" });
  expect(await locks(true)).toEqual([]);
});

test("a tail shows a gap, and ends at its limits", async (context) => {
  const { one, locks } = await writers(context);
  const large = Buffer.alloc(200_000);
  await one.turns.take(from(2), patient);
  for (const number of [2, 3]) await one.create(frame(number), large);
  expect(await locks(true)).toHaveLength(1);
  await one.turns.end();
  await one.create(frame(5), x);
  const all = [1, large.length, large.length, undefined, 1, undefined];
  expect(sizesOf(await one.turns.tail(from(1)))).toEqual(all);
  expect(sizesOf(await one.turns.tail(from(1, 2)))).toEqual(all.slice(0, 2));
  expect(sizesOf(await one.turns.take(from(1), patient))).toEqual(all.slice(0, 2));
});

test("a writer whose turns are slow leaves one out", async (context) => {
  const { database, one } = await writers(context);
  for (const number of [2, 3, 4]) {
    await one.turns.take(from(number), { silentMsMax: 300, gapMs: 0 });
    await database.query("SELECT pg_sleep(0.11)");
    await one.create(frame(number), x);
  }
  await expect(one.turns.take(from(5), patient)).rejects.toThrow("no turns");
  await one.turns.take(from(5), patient);
});

test("a role that may take no advisory lock reads and writes all the same", async (context) => {
  const { database, one } = await writers(context);
  const names = ["pg_try_advisory_xact_lock_shared", "pg_advisory_xact_lock"];
  await database.admin(`REVOKE ALL ON FUNCTION ${names.map((f) => `${f}(bigint)`)} FROM PUBLIC`);
  expect(sizesOf(await one.turns.tail(from(1)))).toEqual([1, undefined]);
  await expect(one.turns.take(from(2), patient)).rejects.toThrow("no turns");
  expect(await one.create(frame(2), x)).toMatchObject({ made: true });
});
