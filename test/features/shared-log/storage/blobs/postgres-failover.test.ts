/** A store on a PostgreSQL whose standby lags or is promoted, or whose dump is restored. */
import { describe, expect, onTestFinished, type TestContext, test } from "vitest";
import { LocalLockd } from "../../../../../src/embedded/local-lockd.ts";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import {
  type WitnessDependencies,
  Witnesses,
} from "../../../../../src/features/islands/engine/consensus/witnesses.ts";
import { openWitness } from "../../../../../src/features/islands/storage/open-witness.ts";
import {
  openLogStore,
  openNode,
} from "../../../../../src/features/shared-log/storage/log/open-log.ts";
import { inspectPostgres } from "../../../../../src/features/sql/client/postgres/inspect.ts";
import { createClient } from "../../../../../src/index.ts";
import { SystemClock } from "../../../../../src/platform/clock.ts";
import { LeaseClock } from "../../../../../src/platform/lease-clock.ts";
import { systemRandom } from "../../../../../src/platform/random.ts";
import { type LogUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { patient } from "../../../../conformance/lockd-suite.ts";
import { openServer } from "../../../../conformance/shared-log/open-store.ts";
import {
  freshDatabase,
  PostgresServer,
  setStandbyNames,
  type TestDatabase,
} from "../../../../support/postgres.ts";
import { temporaryDirectory } from "../../../../support/shared-stores.ts";
import { TcpProxy } from "../../../../support/tcp-proxy.ts";
import { until, withGrowingTime } from "../../../../support/until.ts";

const x = Buffer.from("x");
const long = { owner: "w", ttlMs: 600_000 };
const raised = 1_000_000;

/** A program without a server, on a machine of its own. */
function program(store: string) {
  const notices: string[] = [];
  const settings = { env: { LOCKD_CACHE_DIR: temporaryDirectory() }, retry: { baseDelayMs: 20 } };
  const lockd = new LocalLockd({ store, log: { settings }, onNotice: (t) => notices.push(t) });
  onTestFinished(() => lockd.close());
  const client = createClient({ ...patient, transport: lockd });
  return { lockd, client, notices, token: (key = "k") => tokenOf(client, key) };
}

function tokenOf(client: ReturnType<typeof createClient>, key = "k"): Promise<number> {
  return client.withLease(key, (lease) => lease.fencingToken, long);
}

async function serverOn(url: string) {
  const server = await openServer({ url, env: {} });
  onTestFinished(server.close);
  return createClient({ ...patient, transport: server.lockd, failureRetries: -1 });
}

function witnesses(env: NodeJS.ProcessEnv): Witnesses {
  const settings = { env: { ...env, LOCKD_CACHE_DIR: temporaryDirectory() } };
  const opened = new Witnesses({
    clock: new SystemClock(),
    random: systemRandom(),
    fanOut: { timeoutMs: 600_000 } as WitnessDependencies["fanOut"],
    ended: new AbortController().signal,
    openWitness: (url) => openWitness(url, { settings }),
  });
  onTestFinished(() => opened.retain([]));
  return opened;
}

async function replicated(context: TestContext) {
  const primary = await PostgresServer.start(context);
  context.onTestFinished(() => primary.stop());
  const database = await primary.database();
  const standby = await primary.standby();
  context.onTestFinished(() => standby.stop());
  return { primary, standby, database };
}

/** Returns what puts today's rows back, as the restore of a dump does. */
async function dump(database: TestDatabase): Promise<() => Promise<unknown>> {
  await database.query("CREATE TABLE dump AS TABLE lockd.store");
  return () => database.query("TRUNCATE lockd.store; INSERT INTO lockd.store TABLE dump");
}

test("nothing is promised before the synchronous standby has it", async (context) => {
  const { database } = await replicated(context);
  const first = program(database.url);
  const second = program(database.url);
  await first.token();
  await second.token();
  const waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
  /** A cancelled wait makes its row visible, as a restart of the primary does. */
  async function expectWaits(call: () => Promise<unknown>, cancels: number) {
    await setStandbyNames(database, "away");
    const state = () => database.admin("SELECT sync_state FROM pg_stat_replication");
    await until(async () => expect(await state()).toEqual([{ sync_state: "async" }]));
    let isSettled = false;
    const settled = call().finally(() => {
      isSettled = true;
    });
    const cancel = () => database.admin(`SELECT pg_cancel_backend(pid) ${waiting}`);
    for (let count = 0; count < cancels; count += 1) {
      await until(async () => isSettled || (await cancel()).length > 0);
      await until(async () => isSettled || (await database.admin(`SELECT ${waiting}`)).length > 0);
    }
    expect(isSettled).toBe(false);
    await setStandbyNames(database, "*");
    // Any new WAL makes the standby report its position.
    await database.admin("SELECT txid_current()");
    return await settled;
  }

  // The writer's own frame: reported with a warning first, and then found by a read.
  expect(await expectWaits(() => first.client.tryAcquire("held", long), 2)).toMatchObject({
    acquired: true,
  });

  // An object that exists already.
  const node = await openNode(parseStoreUrl(database.url) as LogUrl, {
    accessMode: "multi-process",
  });
  onTestFinished(node.close);
  await expectWaits(() => node.requests.ensure("content/a/0", x), 2);

  // Answers that write nothing. A pure read does not wait.
  const enqueue = ({ client }: typeof first) => client.enqueue("jobs", "a", { dedupeKey: "a" });
  await enqueue(first);
  await setStandbyNames(database, "away");
  expect(await Array.fromAsync(second.client.queues.list())).toMatchObject([{ ready: 1 }]);
  expect(await expectWaits(() => enqueue(second), 1)).toMatchObject({ duplicate: true });
  await first.client.tryAcquire("once", long);
  const again = () =>
    second.client.tryAcquire("once", { ...long, ifNotExists: true }).catch(String);
  expect(await expectWaits(again, 1)).toContain("already_exists");
  const url = `${database.bareUrl}?prefix=witness`;
  const one = witnesses(database.env);
  const other = witnesses(database.env);
  await one.label(url);
  await expectWaits(() => other.at(url).standing({}), 1);
});

test("a server goes on after an asynchronous failover, with higher tokens", async (context) => {
  const { primary, standby, database } = await replicated(context);
  const address = await TcpProxy.before(database.url);
  context.onTestFinished(() => address.close());
  const client = await serverOn(database.at(new URL(address.url).port).url);
  await tokenOf(client);
  const held = await client.acquire("held", long);
  const promoted = database.at(standby.port);
  const last = "SELECT max(name) FROM lockd.store";
  await until(async () => expect(await promoted.query(last)).toEqual(await database.query(last)));
  await standby.kill();
  await tokenOf(client);
  await primary.kill();
  await standby.restart();
  await promoted.admin("SELECT pg_promote()");
  address.serverUrl = promoted.url;

  expect(await tokenOf(client)).toBeGreaterThan(raised);
  expect(await tokenOf(client, "new")).toBeGreaterThan(raised);
  // A lease that the replica has stays valid, and the next one is raised too.
  await held.save("still mine");
  await held.release();
  expect(await tokenOf(client, "held")).toBeGreaterThan(raised);
  const { checks } = await verifyStore(promoted.url, { msMax: 120_000 });
  expect(checks.filter(({ ok }) => !ok)).toEqual([]);
});

describe("after a dump is restored", () => {
  async function setBack(context: TestContext) {
    const database = await freshDatabase(context);
    const running = program(database.url);
    await running.token();
    const restore = await dump(database);
    await running.token();
    await restore();
    return { database, running, restore };
  }

  test("a program warns once and raises the tokens, and again the second time", async (context) => {
    const { running, restore } = await setBack(context);
    const token = await running.token();
    expect(token).toBeGreaterThan(raised);
    expect(await running.token()).toBe(token + 1);
    expect(running.notices).toEqual([expect.stringContaining("has lost frame")]);
    await restore();
    expect(await running.token()).toBeGreaterThan(token + 1);
  });

  test.for(["a program", "a server"])(
    "the versions jump, and a watch of %s goes on",
    async (who, context) => {
      const database = await freshDatabase(context);
      const client =
        who === "a server" ? await serverOn(database.url) : program(database.url).client;
      const save = (key: string) =>
        client.withLease(key, (lease) => lease.save(lease.fencingToken), long);
      await save("k");
      const restore = await dump(database);
      await save("k");
      await save("k-later");
      const versions: Record<string, number | undefined> = {};
      const over = new AbortController();
      const watch = async () => {
        const request = { prefix: "k", fromVersion: 0 };
        for await (const event of client.observation.events(request, { signal: over.signal })) {
          if (event.kind.startsWith("state_")) versions[event.key ?? ""] = event.version;
        }
      };
      const watching = watch();
      await until(() => expect(versions).toEqual({ k: 2, "k-later": 1 }));
      await restore();
      await tokenOf(client, "other");
      await until(() => expect(versions).toEqual({ k: 1, "k-later": 0 }));
      await save("k");
      await until(() => expect(versions.k).toBeGreaterThan(raised));
      over.abort();
      await watching;
    },
  );

  test("the second raise is higher although the machines' clocks differ", async (context) => {
    const database = await freshDatabase(context);
    const url = parseStoreUrl(database.url) as LogUrl;
    const ageAt = async (aheadMs: number) => {
      const wallMs = () => Date.now() + aheadMs;
      const steadyMs = () => performance.now();
      const machine = new SystemClock(new LeaseClock({ steadyMs, wallMs, bootMs: undefined }));
      const log = { ports: { machine } };
      const store = await openLogStore(url, { accessMode: "multi-process", log });
      onTestFinished(() => store.close());
      await database.query("INSERT INTO lockd.store VALUES ('lost-frames', 0, 1, now(), 'x')");
      const ages: number[] = [];
      await store.log?.afterLoss(async (ageMs) => void ages.push(ageMs));
      return ages[0] ?? Number.NaN;
    };
    const ages = [await ageAt(950), await ageAt(950), await ageAt(0)] as const;
    expect(ages[1]).toBeGreaterThan(ages[0]);
    expect(ages[2]).toBeGreaterThan(ages[1]);
  });

  test("a delivery that was lost does not share its token with the next", async (context) => {
    const database = await freshDatabase(context);
    const { client } = program(database.url);
    const deliver = async () => (await client.dequeue("jobs", { owner: "a" }))?.fencingToken;
    await client.enqueue("jobs", "x");
    const restore = await dump(database);
    expect(await deliver()).toBe(1);
    await restore();
    expect(await deliver()).toBeGreaterThan(raised);
  });

  test.for([1, 3])("a reader notices %i leases under the same numbers", async (count, context) => {
    const { database, running } = await setBack(context);
    const unaware = program(database.url);
    for (let at = 0; at < count; at += 1) await unaware.token("other");
    await Array.fromAsync(running.client.queues.list());
    expect(running.notices).toHaveLength(1);
    expect(await unaware.token()).toBeGreaterThan(raised);
  });

  test("a server that saw nothing raises the tokens for a program that did", async (context) => {
    const { database, running } = await setBack(context);
    const client = await serverOn(database.url);
    await Array.fromAsync(running.client.queues.list());
    expect(await tokenOf(client)).toBeGreaterThan(raised);
  });

  test("a cache that is ahead raises them, unless the store is a new one", async (context) => {
    const database = await freshDatabase(context);
    const url = parseStoreUrl(database.url) as LogUrl;
    const log = { cacheDirectory: temporaryDirectory() };
    const events: string[] = [];
    const visit = async () => {
      const onNotice = (event: string) => void events.push(event);
      await (await openLogStore(url, { accessMode: "exclusive", log, onNotice })).close();
    };
    await visit();
    const restore = await dump(database);
    await visit();
    await restore();
    await visit();
    expect(await program(database.url).token()).toBeGreaterThan(raised);
    await database.query("DROP TABLE lockd.store");
    await visit();
    expect(await program(database.url).token()).toBe(1);
    expect(events).toEqual(["storage.log.set_back", "storage.log.set_back"]);
  });

  test("no frame refers to a body that is lost", async (context) => {
    const database = await freshDatabase(context);
    const url = parseStoreUrl(database.url) as LogUrl;
    const store = await openLogStore(url, { accessMode: "multi-process" });
    onTestFinished(() => store.close());
    const restore = await dump(database);
    await store.putStream("body", ReadableStream.from([x]));
    await restore();
    const put = store.apply([{ kind: "put", name: "a", bytes: x, when: { kind: "any" } }]);
    await expect(put).rejects.toMatchObject({ kind: "outdated" });
  });

  test("a hole stays damage, and no lifecycle rule is blamed", async (context) => {
    const { database, running } = await setBack(context);
    await running.token();
    await database.query("DELETE FROM lockd.store WHERE name = 'log/000000000000003'");
    await expect(program(database.url).token()).rejects.toThrow(/0+3 is missing(?!.*lifecycle)/);
  });
});

test("a table without its primary key grants nothing, full or empty", async (context) => {
  const database = await freshDatabase(context);
  const running = program(database.url);
  await running.token();
  const restore = await dump(database);
  await database.query("ALTER TABLE lockd.store DROP CONSTRAINT store_pkey");
  for (const change of ["SELECT", "TRUNCATE lockd.store"]) {
    await database.query(change);
    await expect(running.token()).rejects.toThrow("no primary key");
    const reading = Array.fromAsync(program(database.url).client.queues.list());
    await expect(reading).rejects.toThrow("no primary key");
  }
  await restore();
  await database.query((await running.token().catch(String)).toString().replace(/.*run: /, ""));
  expect(await running.token()).toBe(2);
});

test("verify store and doctor tell the kinds of replication apart", async (context) => {
  const { standby, database } = await replicated(context);
  async function expectSaid(level: string, text: RegExp, url = database.url) {
    const pool = database.pool({ connectionString: url, maxUses: 1 });
    await until(async () => {
      const found = (await inspectPostgres(pool)).find(({ check }) => /replication/.test(check));
      expect(found).toMatchObject({ level, text: expect.stringMatching(text) });
    });
  }
  const withLevel = (level: string) => `${database.url}?options=-csynchronous_commit%3D${level}`;
  await expectSaid("warn", /asynchronously/);
  await setStandbyNames(database, "*");
  await expectSaid("ok", /on disk \(on\).*pg_monitor/, withLevel("off"));
  await expectSaid("ok", /promote only walreceiver$/, database.adminUrl);
  await expectSaid("ok", /on disk \(remote_apply\)/, withLevel("remote_apply"));
  await expectSaid("ok", /not to sync them/, withLevel("remote_write"));
  await expectSaid("warn", /wait for no standby/, withLevel("local"));
  await setStandbyNames(database, "ANY 1 (*)");
  await expectSaid("ok", /quorum/);
  const { checks } = await verifyStore(database.url, { msMax: 120_000 });
  expect(checks.find(({ name }) => name === "Replication")?.info).toContain("quorum");
  await setStandbyNames(database, "FIRST 2 (*)");
  await expectSaid("warn", /2 synchronous standbys, but 1 /);
  await setStandbyNames(database, "another");
  await expectSaid("warn", /but 0 /, database.adminUrl);
  await withGrowingTime(async (seconds) => {
    const { checks } = await verifyStore(database.adminUrl, { msMax: 2_000 * seconds });
    return checks.some(({ warning }) => warning?.includes("writes hang"));
  });
  await setStandbyNames(database, "");
  await standby.kill();
  await expectSaid("ok", /no replica.*cannot see/);
  await database.admin("SELECT pg_create_physical_replication_slot('away')");
  await expectSaid("warn", /asynchronously/);
});
