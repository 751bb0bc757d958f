/** Notifications on a real PostgreSQL. */
import { expect, type TestContext, test } from "vitest";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import { openChannels } from "../../../../../src/features/shared-log/storage/blobs/open-blobs.ts";
import type { Channels } from "../../../../../src/features/shared-log/storage/log/log-ports.ts";
import { openPersistentStore } from "../../../../../src/storage/open.ts";
import { type PostgresUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { freshDatabase, sharedPostgres } from "../../../../support/postgres.ts";
import { temporaryDirectory } from "../../../../support/shared-stores.ts";
import { TcpProxy } from "../../../../support/tcp-proxy.ts";
import { blobsAt } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

const channel = "f123456789abcdef";
const settings = { env: {} };
const listenerPids = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ShareLock'";

async function channelsAt(context: TestContext, url: string): Promise<Channels> {
  const blobs = await blobsAt(url, settings);
  context.onTestFinished(() => blobs.close());
  return (await openChannels(parseStoreUrl(url) as PostgresUrl, settings, blobs)) as Channels;
}

function listen(channels: Channels, signal: AbortSignal) {
  const listening = Promise.withResolvers<void>();
  const payloads: string[] = [];
  const listener = {
    onListening: listening.resolve,
    onPayload: (one: string) => payloads.push(one),
  };
  const ended = channels.listen(channel, listener, signal).catch(() => undefined);
  return { listening: listening.promise, payloads, ended };
}

async function notificationCheck(url: string) {
  const { checks } = await verifyStore(url, { log: { settings } });
  return checks.find(({ name }) => name === "Notifications");
}

test("pg keeps the announced process id in its undocumented field", async (context) => {
  const client = await (await freshDatabase(context)).pool().connect();
  context.onTestFinished(() => client.release(true));
  const { rows } = await client.query("SELECT pg_backend_pid() AS pid");
  expect(Reflect.get(client, "processID")).toBe(rows[0].pid);
});

test("a sender learns whether anybody listens", async (context) => {
  const channels = await channelsAt(context, (await freshDatabase(context)).url);
  const send = (payload: string) => channels.send(channel, payload, context.signal);
  expect(await send("early")).toBe("unheard");
  const stop = new AbortController();
  const { listening, payloads, ended } = listen(channels, stop.signal);
  await listening;
  expect(await send("it's")).toBe("heard");
  await until(() => expect(payloads).toEqual(["it's"]));
  stop.abort();
  await ended;
  await until(async () => (await send("late")) === "unheard");
});

test("one process wakes another, also after its session was ended", async (context) => {
  const database = await freshDatabase(context);
  const open = async () => {
    const log = { settings, cacheDirectory: temporaryDirectory() };
    const store = await openPersistentStore(database.url, { accessMode: "multi-process", log });
    context.onTestFinished(() => store.close());
    return store;
  };
  const writer = await open();
  const waiter = await open();
  let wakes = 0;
  waiter.log?.notifications?.subscribe("jobs", () => wakes++, 10);
  await until(() => wakes === 1);
  await database.admin(`SELECT pg_terminate_backend(pid) FROM (${listenerPids}) AS listeners`);
  await until(() => wakes === 2);
  writer.log?.notifications?.notify("jobs");
  await writer.close();
  await until(() => wakes === 3);
  await waiter.close();
  await until(async () => (await database.admin(listenerPids)).length === 0);
  expect(await notificationCheck(database.url)).toEqual({ name: "Notifications", ok: true });
});

test("nobody listens behind PgBouncer, and verify store says so", async (context) => {
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  const database = (await freshDatabase(context)).at(pooler.port);
  const channels = await channelsAt(context, database.url);
  expect(await listen(channels, context.signal).ended).toBe("pooler");
  // The pool has one session so far.
  expect(await database.query("SELECT pg_listening_channels()")).toEqual([]);
  expect(await notificationCheck(database.url)).toMatchObject({
    ok: true,
    warning: expect.stringContaining("they do not arrive (the URL leads to a pooler)"),
  });
});

test("a listener leaves a database's last connections to others", async (context) => {
  const database = await freshDatabase(context);
  const channels = await channelsAt(context, database.url);
  await database.admin(`ALTER DATABASE ${database.name} CONNECTION LIMIT 1`);
  await until(async () => (await listen(channels, context.signal).ended) === "crowded");
});

test("a listener gives up a server that has fallen silent", async (context) => {
  const database = await freshDatabase(context);
  const proxy = await TcpProxy.before(database.url);
  context.onTestFinished(() => proxy.close());
  proxy.decide = (_direction, chunk) => (chunk.includes("pg_backend_pid") ? "stall" : undefined);
  const channels = await channelsAt(context, database.at(new URL(proxy.url).port).url);
  await listen(channels, context.signal).ended;
  expect(proxy.faults).toBe(1);
});
