/** `Database.enqueue` on a real PostgreSQL: what is written, and what it becomes. */
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { inspectPostgres } from "../../../../src/features/sql/client/postgres/inspect.ts";
import { outboxSetupSql } from "../../../../src/features/sql/client/postgres/outbox.ts";
import { openLockd } from "../../../../src/index.ts";
import { freshDatabase, sharedPostgres, TestDatabase } from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";
import { drain, program, rowCount } from "./outbox-set-up.ts";

const outboxFindings = async (database: TestDatabase) =>
  (await inspectPostgres(database.pool())).filter(({ check }) => check === "postgres outbox");

test("a message commits and rolls back with its transaction and savepoint", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, warnings, inTransaction } = await program(context, database);
  await inTransaction((t) => shop.enqueue(t, "mails", "undone"), "ROLLBACK");
  await inTransaction(async (t) => {
    await shop.enqueue(t, "mails", "first");
    await t.query("SAVEPOINT one");
    await shop.enqueue(t, "mails", "undone too");
    await t.query("ROLLBACK TO SAVEPOINT one");
    await shop.enqueue(t, "mails", "last");
    await shop.settle();
    expect(await drain(lockd, "mails")).toEqual([]);
  });
  await until(async () => (await rowCount(database)) === 0);
  expect(await drain(lockd, "mails")).toEqual(["first", "last"]);
  expect(warnings).toEqual([]);
});

test("payloads and options arrive unchanged, also through LATIN1", async (context) => {
  const database = new TestDatabase((await sharedPostgres(context)).port, "latin");
  const other = await freshDatabase(context);
  await other.admin(
    "CREATE DATABASE latin OWNER app ENCODING LATIN1 LOCALE 'C' TEMPLATE template0",
  );
  const { lockd, shop, inTransaction } = await program(context, database);
  const text = "O'Neil \\ $1 ? \0 😀";
  const bytes = Buffer.from(Array.from({ length: 100_000 }, (_, at) => at % 256));
  const options = { attributes: { text }, maxAttempts: 2, correlationId: "request-7" };
  await inTransaction(async (t) => {
    await shop.enqueue(t, "Mails", { text }, { ...options, namespace: "eu", group: "😀" });
    await shop.enqueue(t, "files", Readable.from([bytes, bytes]), { contentType: "image/png" });
    await shop.enqueue(t, "files", "urgent", { priority: 5 });
  });
  await shop.settle();
  const mail = await lockd.dequeue("mails", { owner: "test", namespace: "eu" });
  expect(mail).toMatchObject({ ...options, contentType: "application/json" });
  expect(await mail?.payload.json()).toEqual({ text });
  const [urgent, file] = await lockd.dequeueBatch("files", { owner: "test", pageSize: 2 });
  expect(await urgent?.payload.text()).toBe("urgent");
  expect(file?.contentType).toBe("image/png");
  expect(Buffer.concat([bytes, bytes]).equals((await file?.payload.bytes()) ?? bytes)).toBe(true);
});

test("a wrong call is refused before the insert, and the transaction goes on", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, pool, inTransaction } = await program(context, database);
  const large = Buffer.alloc(16 * 1024 * 1024 + 1);
  await inTransaction(async (t) => {
    const wrong = [
      [shop.enqueue(t, "no queue", "x"), "invalid_queue"],
      [shop.enqueue(t, "mails", "x", { namespace: ".lockd" }), "invalid_namespace"],
      [shop.enqueue(t, "mails", "x", { priority: 101 }), "invalid_queue_option"],
      [shop.enqueue(t, "mails", "x", { delayMs: -1 }), "invalid_option"],
      [shop.enqueue(t, "mails", "x", { attributes: { a: "x".repeat(3000) } }), "invalid_body"],
      [shop.enqueue(t, "mails", "x", { txnId: "a" } as object), "invalid_option"],
      [shop.enqueue(t, "mails", { n: 1n }), "invalid_option"],
      [shop.enqueue(t, "mails", large), "invalid_body"],
      [shop.enqueue(t, "mails", Readable.from([large])), "invalid_body"],
      [shop.enqueue(pool as never, "mails", "x"), "invalid_option"],
      [shop.enqueue({} as never, "mails", "x"), "invalid_option"],
    ] as const;
    const codes = await Promise.all(wrong.map(([call]) => call.catch((error) => error.code)));
    expect(codes).toEqual(wrong.map(([, code]) => code));
    await shop.enqueue(t, "mails", "right");
  });
  const idle = await pool.connect();
  await expect(shop.enqueue(idle, "mails", "x")).rejects.toThrow("a client of pg after BEGIN");
  idle.release();
  const other = await program(context, await freshDatabase(context));
  await expect(other.inTransaction((t) => shop.enqueue(t, "mails", "x"))).rejects.toMatchObject({
    code: "database_mismatch",
  });
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["right"]);
});

test("a transaction is recognised if its clock has not moved since BEGIN", async (context) => {
  const { lockd, shop, pool } = await program(context, await freshDatabase(context));
  const t = await pool.connect();
  let begin = "BEGIN;";
  // Statements that arrive together have one time.
  const query = async (text: string) => {
    const results = [await t.query(begin + text)].flat();
    begin = "";
    return results.at(-1);
  };
  await shop.enqueue({ query, escapeLiteral: t.escapeLiteral } as never, "mails", "x");
  await t.query("COMMIT").finally(() => t.release());
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["x"]);
});

test("an option that is null is left out of the row", async (context) => {
  const { lockd, shop, inTransaction } = await program(context, await freshDatabase(context));
  const options = { unique: null, group: null, dedupeKey: null, namespace: null, ttlMs: null };
  await inTransaction((t) => shop.enqueue(t, "mails", "x", options as never));
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["x"]);
});

test("a row that is forwarded twice adds one message, beside the user's key", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction } = await program(context, database);
  await inTransaction(async (t) => {
    await shop.enqueue(t, "mails", "plain", { dedupeKey: false });
    await shop.enqueue(t, "mails", "brief", { dedupeKey: "brief", dedupeWindowMs: 1 });
    await shop.enqueue(t, "mails", "once", { dedupeKey: "once" });
    await shop.enqueue(t, "mails", "once more", { dedupeKey: "once" });
    await t.query("CREATE TABLE kept AS TABLE lockd.outbox");
  });
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["plain", "brief", "once"]);
  await sleep(5);
  await database.query("INSERT INTO lockd.outbox OVERRIDING SYSTEM VALUE TABLE kept");
  await shop.settle();
  expect(await rowCount(database)).toBe(0);
  expect(await drain(lockd, "mails")).toEqual([]);
  expect((await lockd.enqueue("mails", "x", { dedupeKey: "once" })).duplicate).toBe(true);
  expect((await lockd.enqueue("mails", "x", { dedupeKey: "brief" })).duplicate).toBe(false);
});

test("a row that is forwarded twice does not undo a later replace", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction } = await program(context, database);
  const options = { unique: "ada", replace: true };
  await inTransaction(async (t) => {
    for (const text of ["a", "b"]) await shop.enqueue(t, "mails", text, options);
    await t.query("CREATE TABLE kept AS TABLE lockd.outbox");
  });
  await shop.settle();
  expect(await lockd.enqueue("mails", "latest", options)).toMatchObject({ replaced: true });
  await database.query("INSERT INTO lockd.outbox OVERRIDING SYSTEM VALUE TABLE kept");
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["latest"]);
});

test("the time in the outbox counts towards the delay and the TTL", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction } = await program(context, database);
  const hourMs = 3_600_000;
  await inTransaction(async (t) => {
    await shop.enqueue(t, "mails", "due", { delayMs: hourMs, ttlMs: 3 * hourMs });
    await shop.enqueue(t, "mails", "later", { delayMs: 3 * hourMs });
    await shop.enqueue(t, "mails", "expired", { ttlMs: hourMs });
    await t.query("UPDATE lockd.outbox SET written = written - interval '2 hours'");
  });
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["due"]);
  expect(await Array.fromAsync(lockd.queues.list())).toMatchObject([{ delayed: 1 }]);
  expect(await rowCount(database)).toBe(0);
});

test("a refused row is set aside and reported, and can be sent again", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, warnings, inTransaction } = await program(context, database);
  const warned = new Promise((resolve) => process.once("warning", resolve));
  await inTransaction(async (t) => {
    for (const text of ["a", "b", "c", "d"]) await shop.enqueue(t, "mails", text, { group: "g" });
    await t.query(`UPDATE lockd.outbox SET options = '{"priority":999}' WHERE payload = 'b';
      UPDATE lockd.outbox SET options = 'damaged' WHERE payload = 'c'`);
  });
  await until(async () => (await rowCount(database)) === 2 && warnings.length >= 2);
  expect(await drain(lockd, "mails")).toEqual(["a", "d"]);
  expect(warnings).toEqual(["client.outbox.refused", "client.outbox.refused"]);
  expect(await warned).toMatchObject({ code: "LOCKD_OUTBOX" });
  const [finding] = await outboxFindings(database);
  expect(finding).toMatchObject({ level: "warn" });
  expect(finding?.text).toMatch(/refused 2 messages .* default\/mails.*priority: must be/);
  await database.query("UPDATE lockd.outbox SET options = '{}'");
  await database.query(/UPDATE [^;]*/.exec(finding?.fix ?? "")?.[0] ?? "");
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["b", "c"]);
});

test("a row of a later release waits, and holds up only its own queue", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction } = await program(context, database);
  await inTransaction(async (t) => {
    await shop.enqueue(t, "future", "x");
    await t.query(`UPDATE lockd.outbox SET options = '{"colour":"red"}';
      INSERT INTO lockd.outbox (store, id, fingerprint, namespace, queue, options, payload)
      SELECT store, id || n, fingerprint, namespace, queue, options, payload
      FROM lockd.outbox, generate_series(1, 600) AS n`);
    await shop.enqueue(t, "mails", "now");
  });
  await expect(shop.settle()).rejects.toThrow("colour needs a newer lockd");
  await until(async () => (await rowCount(database)) === 601);
  expect(await drain(lockd, "mails")).toEqual(["now"]);
  expect(await database.query("SELECT FROM lockd.outbox WHERE error IS NOT NULL")).toEqual([]);
});

test("closing forwards the last messages, and doctor shows one that waits", async (context) => {
  const database = await freshDatabase(context);
  const first = await program(context, database);
  await first.inTransaction((t) => first.shop.enqueue(t, "mails", "last"));
  await first.shop.close();
  expect(await drain(first.lockd, "mails")).toEqual(["last"]);
  expect(await outboxFindings(database)).toMatchObject([{ text: "no message waits" }]);
  const { shop, commitAndDie } = await program(context, database);
  await commitAndDie(async (t) => {
    for (const queue of ["old", "new"]) await shop.enqueue(t, queue, "x");
    await t.query("UPDATE lockd.outbox SET written = written - interval '2 hours'");
  });
  const text = expect.stringMatching(/^2 messages .* oldest is for default\/old, and 2h 0\dm old/);
  expect(await outboxFindings(database)).toMatchObject([{ level: "warn", text }]);
});

test("a schema of 0.3.0 works for a role that cannot create the table", async (context) => {
  const database = await freshDatabase(context);
  await database.admin(`CREATE SCHEMA lockd; CREATE TABLE lockd.identity (id text PRIMARY KEY);
    CREATE TABLE lockd.outcomes (txn_id text COLLATE "C" PRIMARY KEY, state text NOT NULL);
    INSERT INTO lockd.identity VALUES ('old'); GRANT USAGE ON SCHEMA lockd TO app;
    GRANT SELECT ON lockd.identity TO app;
    GRANT SELECT, INSERT, UPDATE, DELETE ON lockd.outcomes TO app`);
  const { lockd, shop, warnings, inTransaction } = await program(context, database);
  await shop.transaction((tx) => tx.sql(() => tx.enqueue("mails", "as before")));
  await shop.settle();
  const sql = outboxSetupSql({ role: "app" });
  const text = expect.stringContaining(sql);
  expect(await outboxFindings(database)).toMatchObject([{ level: "ok", text }]);
  const enqueue = () => inTransaction((t) => shop.enqueue(t, "mails", "new"));
  await expect(enqueue()).rejects.toMatchObject({ code: "database_unusable", message: text });
  // Another role creates the table, which does not yet give this one any right on it.
  await (await openLockd({ store: "mem://" }))
    .postgres(database.pool({ connectionString: database.adminUrl }))
    .then((opened) => opened.close());
  await expect(enqueue()).rejects.toMatchObject({ code: "database_unusable", message: text });
  await database.admin(sql);
  await enqueue();
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["as before", "new"]);
  expect(warnings).toEqual([]);
});

test.for([
  "REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC",
  "ALTER FUNCTION pg_control_system RENAME TO withheld",
])("both kinds of transaction work after %s", async (statement, context) => {
  const database = await freshDatabase(context);
  await database.admin(statement);
  const { lockd, shop } = await program(context, database);
  await shop.transaction(async (tx) => {
    await tx.enqueueMany("mails", [{ payload: "a" }, { payload: "b" }]);
    await tx.sql((db) => shop.enqueue(db, "mails", "c"));
  });
  await shop.settle();
  expect((await drain(lockd, "mails")).sort()).toEqual(["a", "b", "c"]);
});

test("searches do not keep a connection beyond the pool's idle time", async (context) => {
  const database = await freshDatabase(context);
  const lockd = await openLockd({ store: "mem://" });
  context.onTestFinished(() => lockd.close());
  const pool = database.pool({ max: 1, idleTimeoutMillis: 1_000 });
  const { forwarder } = Object(await lockd.postgres(pool));
  let isClosed = false;
  pool.on("remove", () => (isClosed = true));
  await until(() => forwarder.forwardAll().then(() => isClosed));
  expect(isClosed).toBe(true);
});

test("a claim keeps other forwarders from its queue until it is old", async (context) => {
  const database = await freshDatabase(context);
  const { shop, commitAndDie } = await program(context, database);
  await commitAndDie(async (t) => {
    for (const queue of ["mails", "mails", "other"]) await shop.enqueue(t, queue, "x");
  });
  const { outbox } = await postgresAdapter(database.pool());
  const stores = (await outbox.groups()).map(({ store }) => store);
  const claimAfter = async (age: string) => {
    await database.query(`UPDATE lockd.outbox SET claimed_by = 'dead',
      claimed = clock_timestamp() - interval '${age}' WHERE position = 1`);
    const none = { formerStores: [], skipped: [], transactions: [], ignoresClaims: false };
    const { rows, hasMore } = await outbox.claim({ forwarder: "next", stores, ...none });
    return [rows.map(({ queue }) => queue).join(), hasMore];
  };
  // A slow machine may need several attempts to ask while the claim is fresh.
  await until(async () => expect(await claimAfter("0 s")).toEqual(["other", true]));
  expect(await claimAfter("1 min")).toEqual(["mails,mails,other", false]);
});
