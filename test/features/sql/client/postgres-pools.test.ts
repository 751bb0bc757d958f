/** `lockd.postgres` on pools that run out of connections, and pools that are made of a URL. */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type pg from "pg";
import { expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { PoolConnections } from "../../../../src/features/sql/client/postgres/connections.ts";
import { databaseFailure } from "../../../../src/features/sql/platform/failures.ts";
import { openPool } from "../../../../src/features/sql/platform/pool.ts";
import { openLockd } from "../../../../src/index.ts";
import { freshDatabase, postgresPassword, sharedPostgres } from "../../../support/postgres.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";

test("waiters for a prepared row leave a connection for its commit", async (context) => {
  const first = await freshDatabase(context);
  const second = await freshDatabase(context);
  await second.query("CREATE TABLE stock AS SELECT 0 AS sold");
  await using lockd = await openLockd({ store: "mem://" });
  const shop = await lockd.postgres(first.pool({ max: 16 }));
  await expect(shop.with(second.pool({ max: 1 }))).rejects.toThrow(/a max of 2 or more/);
  const stock = await shop.with(second.pool({ max: 3 }));
  const sell = () =>
    shop.transaction(async (tx) => {
      await tx.sql((db) => void expectTypeOf(db).toEqualTypeOf<pg.PoolClient>());
      await tx.on(stock).sql((db) => db.query("UPDATE stock SET sold = sold + 1"));
    });
  await Promise.all(Array.from({ length: 16 }, sell));
  expect(await second.query("TABLE stock")).toEqual([{ sold: 16 }]);
});

test.each([
  [{}, 15],
  [{ connectionString: "postgres://db/shop?connect_timeout=5" }, 15],
  [{ connectionString: "postgres://db/shop?connect_timeout=60" }, 60],
  [{ connectionTimeoutMillis: 40_000 }, 40],
])("lockd waits for a connection of a pool with %j for %i s", async (options, seconds) => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const pool = { options, listenerCount: () => 1, connect: () => new Promise(() => {}) };
  const failed = new PoolConnections(pool as never, 15_000).alone(["SELECT 1"]).catch(String);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(await failed).toContain(`has not responded within ${seconds} s`);
});

/** The name of the session, or the text of the failure. */
async function login(url: string, env: NodeJS.ProcessEnv): Promise<string> {
  const pool = await openPool(url, { env: { PGPASSFILE: "/nonexistent", ...env } });
  return pool
    .query("SHOW application_name")
    .then(
      ({ rows }) => rows[0].application_name,
      (error) => databaseFailure(error).message,
    )
    .finally(() => pool.end());
}

test("the password comes from the URL, PGPASSWORD or a private file", async (context) => {
  const { port } = await sharedPostgres(context);
  const url = `postgres://app@127.0.0.1:${port}/app`;
  const home = mkdtempSync(path.join(tmpdir(), "lockd-pgpass-"));
  context.onTestFinished(() => rmSync(home, { recursive: true }));
  const warn = vi.spyOn(process, "emitWarning");
  expect(await login(`${url}?password=${postgresPassword}`, { PGPASSWORD: "no" })).toBe("lockd");
  expect(await login(url, { PGPASSWORD: postgresPassword, PGAPPNAME: "mine" })).toBe("mine");
  expect(await login(url, { PGPASSWORD: "no" })).toMatch(/unusable.*authentication failed/);
  const file = path.join(home, ".pgpass");
  const lines = ["# a note", "*:*:*:other:no", `127.0.0.1:${port}:*:a\\pp:${postgresPassword}`];
  writeFileSync(file, lines.join("\n"), { mode: 0o600 });
  expect(await login(url, { HOME: home, PGPASSFILE: "" })).toBe("lockd");
  chmodSync(file, 0o644);
  expect(await login(url, { PGPASSFILE: file })).toMatch(/unusable.*wants a password.*0600/);
  expect(warn).not.toHaveBeenCalled();
});

test("a server without TLS is refused only if sslmode requires it", async (context) => {
  const { url } = await freshDatabase(context);
  expect(await login(`${url}?sslmode=prefer`, { PGSSLMODE: "require" })).toBe("lockd");
  expect(await login(url, { PGSSLMODE: "require" })).toMatch(/unusable.*not support SSL.*sslmode/);
  await expect(login(`${url}?sslmode=on`, {})).rejects.toThrow(/sslmode must be one of/);
});

test("a server that never responds to the login is given up", async (context) => {
  const { url } = await freshDatabase(context);
  const proxy = await TcpProxy.before(url);
  context.onTestFinished(() => proxy.close());
  proxy.decide = () => "stall";
  const silent = url.replace(/127[^/]*/, new URL(proxy.url).host);
  expect(await login(`${silent}?connect_timeout=1`, {})).toMatch(/unavailable.*timeout expired/);
});
