/** The adapter on a real PostgreSQL. What needs a server of its own is in `postgres-faults`. */
import { describe, expect, type TestContext, test } from "vitest";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import {
  describeBlobs,
  largeBody,
  namesBelow,
  textAt,
} from "../../../../conformance/blob-suite.ts";
import {
  freshDatabase,
  postgresPassword,
  type TestDatabase,
} from "../../../../support/postgres.ts";
import { TcpProxy } from "../../../../support/tcp-proxy.ts";
import { blobsAt, listed } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

const x = Buffer.from("x");
let shared: TestDatabase | undefined;
let count = 0;

/** A new schema in one database, whose defaults are all unlike those that lockd wants. */
async function place(context: TestContext) {
  shared ??= await freshDatabase(context, {
    synchronous_commit: "off",
    default_transaction_isolation: "serializable",
    bytea_output: "escape",
    standard_conforming_strings: "off",
    search_path: "nowhere",
  });
  const database = shared;
  const schema = `s${count++}`;
  const open = async (url = database.url) => {
    const blobs = await blobsAt(`${url}?schema=${schema}`, { env: {} });
    context.onTestFinished(() => blobs.close());
    return blobs;
  };
  return { database, schema, table: `${schema}.store`, open };
}

describeBlobs("PostgreSQL, with odd names", async (context) => {
  const { database, schema } = await place(context);
  const options = new URLSearchParams({ schema: `${schema} "Ä'; $1`, prefix: "a b/ä'\\_%" });
  return blobsAt(`${database.bareUrl}?${options}`, { env: database.env });
});

test("a large body lies in small rows, and any range of it can be read", async (context) => {
  const { database, table, open } = await place(context);
  const blobs = await open();
  const mib = 1024 * 1024;
  const body = largeBody(3 * mib + 1);
  await blobs.create("checkpoint/1", body);
  const sizes = await database.query(`SELECT length(body) FROM ${table} ORDER BY start`);
  expect(sizes.map(({ length }) => length)).toEqual([mib, mib, mib, 1]);
  for (const [from, length] of [
    [mib - 1, 2],
    [mib, mib],
    [mib + 5, 9 * mib],
    [3 * mib, 1],
  ] as const) {
    const { blob } = await blobs.get("checkpoint/1", { from, length });
    expect(blob?.bytes.equals(body.whole.subarray(from, from + length))).toBe(true);
    expect(blob?.size).toBe(body.size);
  }
  expect(await namesBelow(blobs, "checkpoint/")).toEqual(["checkpoint/1"]);
  await blobs.delete(["checkpoint/1"]);
  const short = { ...body, size: body.size + 1 };
  expect(await blobs.create("checkpoint/2", short).catch(() => {})).not.toHaveProperty("at");
  expect(await database.query(`SELECT FROM ${table}`)).toEqual([]);
});

test("lists in pages and by bytes, whatever the database's collation", async (context) => {
  const { database: other } = await place(context);
  // Before PostgreSQL 15 a database cannot have a collation of ICU, so only the pages are tested.
  const [shown] = await other.query("SHOW server_version_num");
  const hasIcu = Number(shown?.server_version_num) >= 150_000;
  const collation = hasIcu ? "LOCALE_PROVIDER icu ICU_LOCALE 'en-u-ka-shifted'" : "";
  await other.admin(`CREATE DATABASE icu OWNER app TEMPLATE template0 ENCODING UTF8 ${collation}`);
  const url = other.url.replace(other.name, "icu");
  const blobs = await blobsAt(url, { env: {} });
  context.onTestFinished(() => blobs.close());
  const names = Array.from({ length: 1001 }, (_, at) => `log/${at % 2 ? "a" : "a-"}${at}`);
  await Promise.all(["log-2/1", ...names].map((name) => blobs.create(name, x)));
  expect((await listed(blobs, "log/")).map(({ name }) => name)).toEqual(names.sort());
});

test("deletes by the key, although the table was analysed while empty", async (context) => {
  const { database, table, open } = await place(context);
  const blobs = await open();
  await blobs.create("log/0", x);
  await database.query(`ALTER TABLE ${table} SET (autovacuum_enabled = off); TRUNCATE ${table}`);
  await database.query(`VACUUM ANALYZE ${table}`);
  await database.query(`INSERT INTO ${table}
    SELECT 'log/' || n, 0, 1, now(), 'x' FROM generate_series(1, 10000) AS n`);
  await blobs.delete(Array.from({ length: 1000 }, (_, at) => `log/${at + 1}`));
  await blobs.close();
  const counts = `SELECT seq_tup_read::int AS scanned FROM pg_stat_user_tables
    WHERE relid = '${table}'::regclass AND n_tup_del = 1000`;
  expect(await until(async () => (await database.query(counts))[0] ?? false)).toEqual({
    scanned: 0,
  });
});

test("commits synchronously, though the database's default is off", async (context) => {
  const { database, schema, table, open } = await place(context);
  const blobs = await open();
  await blobs.create("log/1", x);
  await database.query(`CREATE TABLE ${schema}.seen (setting text);
    CREATE FUNCTION ${schema}.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO ${schema}.seen VALUES (current_setting('synchronous_commit'));
      RETURN NULL; END $$;
    CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT OR DELETE ON ${table}
      INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION ${schema}.note()`);
  await blobs.create("log/2", x);
  await blobs.create("content/a/0", largeBody(1_500_000));
  await blobs.delete(["log/1"]);
  expect(await database.query(`SELECT * FROM ${schema}.seen`)).toEqual(
    Array(4).fill({ setting: "on" }),
  );
});

test("reading creates nothing, and many may create the schema at once", async (context) => {
  const { database, schema, open } = await place(context);
  const all = await Promise.all(Array.from({ length: 8 }, () => open()));
  await Promise.all(all.map((blobs) => blobs.list("log/")));
  expect(await database.query("SELECT to_regnamespace($1) AS it", [schema])).toEqual([
    { it: null },
  ]);
  const results = await Promise.all(all.map((blobs, at) => blobs.create(`log/${at}`, x)));
  expect(results.filter(({ made }) => !made)).toEqual([]);
});

test("a role without rights gets SQL that is enough", async (context) => {
  const { database, schema, open } = await place(context);
  await database.admin(`CREATE ROLE "Guest" LOGIN PASSWORD '${postgresPassword}'`);
  const blobs = await open(database.url.replace("app:", "Guest:"));
  const adviceOf = async (call: Promise<unknown>) => {
    const { message } = await call.then(
      () => new Error("it worked"),
      (error: Error) => error,
    );
    expect(message).toContain("have an administrator run: ");
    return message.replace(/.*run: /, "");
  };
  await database.admin(await adviceOf(blobs.create("log/1", x)));
  expect(await blobs.create("log/1", x)).toMatchObject({ made: true });
  await database.admin(`REVOKE ALL ON SCHEMA ${schema} FROM "Guest"`);
  await database.admin(await adviceOf(blobs.get("log/1")));
  await blobs.delete(["log/1"]);
  expect(await namesBelow(blobs, "log/")).toEqual([]);
});

test("refuses a dropped table, a foreign one, and a wrong password", async (context) => {
  const { database, table, open } = await place(context);
  const blobs = await open();
  await blobs.create("log/1", x);
  await database.query(`DROP TABLE ${table}`);
  await expect(blobs.get("log/2")).rejects.toThrow("dropped while it was in use");
  await expect(blobs.create("log/2", x)).rejects.toThrow("dropped while it was in use");
  await database.query(`CREATE TABLE ${table} (name text)`);
  await expect(blobs.list("log/")).rejects.toThrow("is not lockd's");
  const wrong = await open(database.url.replace(postgresPassword, "hunter2"));
  const refused = { kind: "failed", message: expect.stringMatching(/^(?!.*hunter2).*password/) };
  await expect(wrong.create("log/1", x)).rejects.toMatchObject(refused);
});

test("an error proves that nothing was written only if the session survives", async (context) => {
  const { database, table, open } = await place(context);
  const proxy = await TcpProxy.before(database.url);
  context.onTestFinished(() => proxy.close());
  const blobs = await open(database.at(new URL(proxy.url).port).url);
  await blobs.create("log/1", x);
  await database.query(`ALTER TABLE ${table} ADD CHECK (name <> 'log/2')`);
  await expect(blobs.create("log/2", x)).rejects.toMatchObject({ kind: "failed" });
  // Of a write's messages, only the one that follows an error is a simple query.
  proxy.decide = (direction, chunk) =>
    direction === "request" && chunk.toString("latin1", 0, 1) === "Q" ? "reset" : undefined;
  expect(await blobs.create("log/2", x)).toMatchObject({ made: false });
});

describe.concurrent("when no response comes", () => {
  test.for(["reset", "stall"] as const)("a write is unknown: %s", async (fault, context) => {
    const { database, open } = await place(context);
    const proxy = await TcpProxy.before(database.url);
    context.onTestFinished(() => proxy.close());
    const blobs = await open(database.at(new URL(proxy.url).port).url);
    await until(async () => (await blobs.create("log/1", x)).made);
    proxy.decide = (direction, chunk) =>
      direction === "response" && chunk.includes("made") ? fault : undefined;
    expect(await blobs.create("log/2", x)).toMatchObject({ made: false });
    expect(proxy.faults).toBe(1);
    await until(async () => (await textAt(blobs, "log/2")) === "x");
  });

  test("a locked table keeps no session waiting", async (context) => {
    const { database, table, open } = await place(context);
    const blobs = await open();
    await until(async () => (await blobs.create("log/1", x)).made);
    const locker = await database.pool().connect();
    context.onTestFinished(() => locker.release(true));
    await locker.query(`BEGIN; LOCK TABLE ${table}`);
    await context.expect(blobs.get("log/1")).rejects.toMatchObject({ kind: "unavailable" });
    const waiting = `SELECT FROM pg_locks WHERE relation = '${table}'::regclass AND NOT granted`;
    await until(async () => (await locker.query(waiting)).rowCount === 0);
  });
});

test("verify store passes, leaves no row, and refuses an unlogged table", async (context) => {
  const { database, schema, table } = await place(context);
  const verify = () => verifyStore(`${database.url}?schema=${schema}`, { msMax: 120_000 });
  const report = await verify();
  expect(report).toMatchObject({ provider: "postgres", passed: true, log: { frame: 0 } });
  expect(report.hint).toContain("asynchronous replica");
  expect(JSON.stringify(report)).not.toContain(postgresPassword);
  expect(await database.query(`SELECT FROM ${table}`)).toEqual([]);
  await database.query(`ALTER TABLE ${table} SET UNLOGGED`);
  const failed = (await verify()).checks.filter(({ ok }) => !ok);
  expect(failed).toMatchObject([{ name: "Durability", fix: expect.stringContaining("LOGGED") }]);
});
