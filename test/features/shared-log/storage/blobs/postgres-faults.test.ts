/** A store on a PostgreSQL that crashes, is replicated, or is set up unsafely. */
import { describe, expect, type TestContext, test } from "vitest";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import { openWitness } from "../../../../../src/features/islands/storage/open-witness.ts";
import { createClient } from "../../../../../src/index.ts";
import { largeBody, textAt } from "../../../../conformance/blob-suite.ts";
import { patient } from "../../../../conformance/lockd-suite.ts";
import { openInline, openServer } from "../../../../conformance/shared-log/open-store.ts";
import { TestCa } from "../../../../support/certificates.ts";
import { PostgresServer } from "../../../../support/postgres.ts";
import { temporaryDirectory } from "../../../../support/shared-stores.ts";
import { blobsAt } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

const x = Buffer.from("x");

async function ownServer(context: TestContext, settings = {}) {
  const server = await PostgresServer.start(context, settings);
  context.onTestFinished(() => server.stop());
  return { server, database: await server.database() };
}

async function open(context: TestContext, url: string) {
  const blobs = await blobsAt(url, { env: {} });
  context.onTestFinished(() => blobs.close());
  return blobs;
}

describe.for([
  ["a server", openServer],
  ["a program without a server", openInline],
] as const)("%s", ([, openLockd]) => {
  test("counts exactly while PostgreSQL crashes", async (context) => {
    // Without the raised setting, each crash would take the last ten seconds back.
    const settings = { synchronous_commit: "off", wal_writer_delay: "10s" };
    const { server, database } = await ownServer(context, settings);
    const store = { url: database.bareUrl, env: database.env };
    const first = await openLockd(store);
    const client = createClient({ ...patient, transport: first.lockd, failureRetries: -1 });
    const request = { key: "n", owner: "w", ttlMs: 600_000, waitMs: "forever" } as const;
    let count = 0;
    let isDone = false;
    const counting = (async () => {
      for (; !isDone; count += 1) {
        await client.acquireForUpdate(request, async (lease) => {
          await lease.save((await lease.loadOr(0)) + 1);
        });
      }
    })();
    for (let crash = 0; crash <= 3; crash += 1) {
      const before = count;
      await Promise.race([counting, until(() => count > before + 3)]);
      if (crash < 3) await server.kill().then(() => server.restart());
    }
    isDone = true;
    await counting;
    await first.close();
    const { lockd, close } = openInline(store);
    context.onTestFinished(close);
    const read = createClient({ ...patient, transport: lockd });
    await read.acquireForUpdate(request, async (lease) => {
      expect([await lease.loadOr(0), lease.session.fencingToken]).toEqual([count, count + 1]);
    });
  });
});

test("a standby is refused, and verify store says how its primary waits", async (context) => {
  const { server, database } = await ownServer(context);
  const primary = await open(context, database.url);
  await primary.create("log/1", x);
  const standby = await server.standby();
  context.onTestFinished(() => standby.stop());
  const { url } = database.at(standby.port);
  for (const blobs of [await open(context, url), await open(context, `${url}?schema=none`)]) {
    const refused = { kind: "failed", message: expect.stringContaining("read-only standby") };
    await expect(blobs.get("log/1")).rejects.toMatchObject(refused);
    await expect(blobs.create("log/2", x)).rejects.toMatchObject(refused);
    await expect(blobs.create("content/a/0", largeBody(2_000_000))).rejects.toMatchObject(refused);
  }
  const check = async () =>
    (await verifyStore(database.url)).checks.find(({ name }) => name === "Replication");
  await until(async () => expect((await check())?.warning).toContain("asynchronously"));
  await database.admin("ALTER SYSTEM SET synchronous_standby_names = '*'");
  await database.admin("SELECT pg_reload_conf()");
  await until(async () => expect((await check())?.info).toContain("synchronous standby"));

  // A write that no standby has confirmed is neither acknowledged nor readable.
  await standby.kill();
  expect(await primary.create("log/2", x)).toMatchObject({ made: false });
  expect(await primary.create("log/2", x)).toMatchObject({ made: false });
  expect(await textAt(primary, "log/2")).toBeUndefined();
  await standby.restart();
  await until(async () => (await textAt(primary, "log/2")) === "x");
});

test("fsync = off is refused, also when set later, unless the URL allows it", async (context) => {
  const { database } = await ownServer(context);
  const blobs = await open(context, database.url);
  await blobs.create("log/1", x);
  await database.admin("ALTER SYSTEM SET fsync = off");
  await database.admin("SELECT pg_reload_conf()");
  await until(() => expect(blobs.get("log/1")).rejects.toThrow("fsync = off"));
  await expect(blobs.create("log/2", x)).rejects.toThrow("fsync = off");
  const other = await open(context, `${database.url}?schema=other`);
  await expect(other.create("log/1", x)).rejects.toThrow("fsync = off");
  const left = "SELECT name, to_regnamespace('other') AS other FROM lockd.store";
  expect(await database.query(left)).toEqual([{ name: "log/1", other: null }]);
  const option = "durable_without_fsync=true";
  await expect(blobs.get("log/1")).rejects.toThrow(option);
  const allowed = await open(context, `${database.url}?${option}`);
  expect(await allowed.create("log/2", x)).toMatchObject({ made: true });
  expect(await textAt(allowed, "log/1")).toBe("x");
});

test("over TLS, large bodies pass and closing ends every session", async (context) => {
  const { database } = await ownServer(context);
  const bundle = await (await TestCa.make()).server();
  // PostgreSQL takes the first certificate for its own, and a bundle begins with the CA's.
  const pem = bundle.pem.replace(/^.*?END CERTIFICATE-----/s, "");
  await database.admin(`COPY (SELECT regexp_split_to_table($$${pem}$$, '\\n'))
    TO PROGRAM 'umask 077; tee server.key > server.crt'`);
  await database.admin("ALTER SYSTEM SET ssl = on");
  await database.admin("SELECT pg_reload_conf()");
  const blobs = await open(context, `${database.url}?sslmode=require`);
  const body = largeBody(3_000_000);
  await until(async () => (await blobs.create("content/a/0", body)).made);
  expect((await blobs.get("content/a/0")).blob?.bytes.equals(body.whole)).toBe(true);
  const sessions = () =>
    database.admin(`SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
      WHERE application_name = 'lockd'`);
  expect(await sessions()).toContainEqual({ ssl: true });
  await blobs.close();
  await until(async () => (await sessions()).length === 0);
});

test("two islands write to one witness", async (context) => {
  const { database } = await ownServer(context);
  const settings = { env: { ...database.env, LOCKD_CACHE_DIR: temporaryDirectory() } };
  const openOne = async () => {
    const witness = await openWitness(`${database.bareUrl}?prefix=witness`, { settings });
    context.onTestFinished(() => witness.store.close());
    return witness;
  };
  const [one, other] = await Promise.all([openOne(), openOne()]);
  const put = { kind: "put", name: "v", bytes: x, when: { kind: "absent" } } as const;
  expect((await one.store.apply([put])).kind).toBe("applied");
  expect((await other.store.apply([put])).kind).toBe("conflict");
  expect(other.place).toBe(one.place);
});

test("a body above the limit of a bytea passes in little memory", async (context) => {
  const { database } = await ownServer(context);
  const blobs = await open(context, database.url);
  const chunk = largeBody(1024 * 1024).whole;
  const count = 1025;
  const before = process.memoryUsage().rss;
  let growth = 0;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < count; at += 1) yield chunk;
    growth = process.memoryUsage().rss - before;
  }
  const size = count * chunk.length;
  expect(await blobs.create("checkpoint/1", { size, open: chunks })).toMatchObject({ made: true });
  expect(growth).toBeLessThan(size / 4);
  const range = { from: size - chunk.length, length: size };
  const { blob } = await until(() => blobs.get("checkpoint/1", range));
  expect([blob?.size, blob?.bytes.equals(chunk)]).toEqual([size, true]);
});
