/** What needs a PostgreSQL with settings of its own, a standby or a minute, and inspections. */
import { KeyObject, webcrypto } from "node:crypto";
import { chownSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { inspectPostgres } from "../../../../src/features/sql/client/postgres/inspect.ts";
import { postgresResourceManager } from "../../../../src/features/sql/client/postgres/resource-manager.ts";
import { databaseFailure } from "../../../../src/features/sql/platform/failures.ts";
import { openPool } from "../../../../src/features/sql/platform/pool.ts";
import { randomXid } from "../../../../src/platform/xid.ts";
import { TestCa } from "../../../support/certificates.ts";
import { freshDatabase, PostgresServer, sharedPostgres } from "../../../support/postgres.ts";
import { until } from "../../../support/until.ts";

test("a stock server is no further database, and fsync = off is found", async (context) => {
  const server = await PostgresServer.start(context, { fsync: "off" });
  context.onTestFinished(() => server.stop());
  const pool = (await server.database()).pool();
  await postgresAdapter(pool);
  await expect(postgresResourceManager(pool)).rejects.toThrow(
    /^database_unusable: .*max_prepared_transactions = 0.*restart/,
  );
  const problems = (await inspectPostgres(pool)).filter(({ level }) => level !== "ok");
  expect(problems).toMatchObject([{ check: "postgres fsync", level: "fail" }]);
  expect(problems[0]?.fix).toContain("durable_without_fsync=true");
  const allowed = await inspectPostgres(pool, { isDurableWithoutFsync: true });
  expect(allowed.filter(({ level }) => level !== "ok")).toEqual([]);
});

test("a standby is refused, also by what was opened on its primary", async (context) => {
  const database = await freshDatabase(context);
  const pool = database.pool({ maxUses: 1 });
  const adapter = await postgresAdapter(pool);
  const manager = await postgresResourceManager(pool);
  const standby = await (await sharedPostgres(context)).standby();
  context.onTestFinished(() => standby.stop());
  pool.options.connectionString = database.at(standby.port).url;
  const transaction = await adapter.begin();
  for (const attempt of [
    () => postgresAdapter(pool),
    () => transaction.prepare(["a"]).finally(transaction.rollback),
    () => adapter.outcome("a"),
    () => adapter.rows(),
    () => adapter.forget(["a"]),
    async () => (await manager.begin()).prepare("d", "a"),
    () => manager.commit("d", "a"),
    () => manager.rollback("d", "a"),
    () => manager.prepared("d"),
  ]) {
    await expect(attempt(), `${attempt}`).rejects.toThrow(/^database_unusable: .*to the primary/);
  }
  expect(await inspectPostgres(pool)).toMatchObject([{ level: "fail" }]);
  await database.at(standby.port).admin("SELECT pg_promote()");
  expect(await adapter.outcome("a")).toBe("rollback");
});

test("a commit that another session is busy with is waited for", async (context) => {
  const server = await PostgresServer.start(context, { max_prepared_transactions: 1 });
  context.onTestFinished(() => server.stop());
  const database = await server.database();
  const manager = await postgresResourceManager(database.pool());
  await (await manager.begin()).prepare("d", "a");
  const awaitStandby = async (name: string) => {
    await database.admin(`ALTER SYSTEM SET synchronous_standby_names = '${name}'`);
    await database.admin("SELECT pg_reload_conf()");
  };
  const seen = (condition: string) =>
    until(
      async () => (await database.query(`SELECT FROM pg_stat_activity ${condition}`)).length > 0,
    );
  // A commit that waits for a standby which never comes keeps the prepared transaction busy.
  await awaitStandby("absent");
  await until(
    async () =>
      (await database.query("SHOW synchronous_standby_names"))[0]?.synchronous_standby_names ===
      "absent",
  );
  const first = manager.commit("d", "a");
  await seen("WHERE wait_event = 'SyncRep'");
  const second = manager.commit("d", "a");
  await seen("WHERE query LIKE 'SELECT pg_sleep%'");
  await awaitStandby("");
  await Promise.all([first, second]);
  expect(await manager.prepared("d")).toEqual([]);
});

test("sslmode encrypts and verifies as in psql", async (context) => {
  const server = await PostgresServer.start(context);
  context.onTestFinished(() => server.stop());
  const database = await server.database();
  const data = String((await database.admin("SHOW data_directory"))[0]?.data_directory);
  const ca = await TestCa.make();
  const stranger = await TestCa.make("stranger");
  const { pem } = await ca.server({ hosts: ["db.example"] });
  const [root = "", leaf = "", key = ""] = pem.split(/(?=-----BEGIN)/);
  const [other = ""] = (await stranger.client()).pem.split(/(?=-----BEGIN)/);
  const files = { "server.crt": leaf, "server.key": key, root, other };
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(path.join(data, name), text, { mode: 0o600 });
    chownSync(path.join(data, name), statSync(data).uid, statSync(data).gid);
  }
  await database.admin("ALTER SYSTEM SET ssl = on");
  await server.kill();
  await server.restart();
  const isEncrypted = async (query: string) => {
    const pool = await openPool(`${database.url}?${query}`, { env: {} });
    const asked = pool.query("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()");
    return asked.then(
      ({ rows }) => rows[0].ssl,
      (error) => databaseFailure(error).code,
    );
  };
  for (const [query, expected] of [
    ["", true],
    ["sslmode=disable", false],
    ["sslmode=require", true],
    // Channel binding is not defined for the Ed25519 signature of this certificate.
    ["sslmode=require&channel_binding=prefer", "database_unusable"],
    ["sslmode=disable&channel_binding=prefer", false],
    [`sslmode=require&sslrootcert=${data}/other`, "database_unusable"],
    [`sslmode=verify-ca&sslrootcert=${data}/root`, true],
    [`sslmode=verify-full&sslrootcert=${data}/root`, "database_unusable"],
    ["sslmode=verify-ca", "database_unusable"],
  ] as const) {
    expect(await isEncrypted(query), query).toBe(expected);
  }
  for (const [name, text] of Object.entries(await ecdsaFiles())) {
    writeFileSync(path.join(data, name), text);
  }
  await server.kill();
  await server.restart();
  expect(await isEncrypted("sslmode=require&channel_binding=prefer")).toBe(true);
});

async function ecdsaFiles(): Promise<Record<string, string | Buffer>> {
  const { X509CertificateGenerator } = await import("@peculiar/x509");
  const signingAlgorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const keys = await webcrypto.subtle.generateKey(signingAlgorithm, true, ["sign", "verify"]);
  const options = { name: "CN=db.example", keys: keys as never, signingAlgorithm };
  const made = await X509CertificateGenerator.createSelfSigned(options, webcrypto as never);
  const key = KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" });
  return { "server.crt": made.toString("pem"), "server.key": key };
}

test("an inspection warns of a transaction that is prepared for a minute", async (context) => {
  const pool = (await freshDatabase(context)).pool();
  await (await (await postgresResourceManager(pool)).begin()).prepare("postgres:shop:1", "a");
  const problems = async () => (await inspectPostgres(pool)).filter(({ level }) => level !== "ok");
  expect(await problems()).toEqual([]);
  await pool.query("SELECT pg_sleep(60)");
  expect(await problems()).toMatchObject([
    { level: "warn", text: expect.stringMatching(/^1 transaction .* waits for postgres:shop:1$/) },
  ]);
});

test("an inspection changes nothing, and warns of old rows only", async (context) => {
  const database = await freshDatabase(context);
  const pool = database.pool();
  const problems = async () => (await inspectPostgres(pool)).filter(({ level }) => level !== "ok");
  expect(await problems()).toEqual([]);
  expect(await database.query("SELECT to_regnamespace('lockd') AS s")).toEqual([{ s: null }]);
  const adapter = await postgresAdapter(pool);
  for (const hours of [0, 1, 3]) {
    await adapter.outcome(`${randomXid(Date.now() - hours * 3_600_000, new Uint8Array(12))}@x`);
  }
  expect(await problems()).toMatchObject([{ text: "1 outcome row older than 2 hours" }]);
});
