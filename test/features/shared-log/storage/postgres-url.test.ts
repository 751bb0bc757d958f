import { expect, test } from "vitest";
import { exitCodeOf } from "../../../../src/api/usage-error.ts";
import { configConflictsOf } from "../../../../src/cli/serve/config-conflicts.ts";
import { readSettings } from "../../../../src/cli/serve/settings.ts";
import { witnessUrl } from "../../../../src/features/islands/storage/open-witness.ts";
import { voterLocation } from "../../../../src/features/islands/storage/voter-location.ts";
import { openBlobs } from "../../../../src/features/shared-log/storage/blobs/open-blobs.ts";
import { storeDirectory } from "../../../../src/features/shared-log/storage/log/cache/cache-layout.ts";
import { poolOf } from "../../../../src/features/sql/cli/postgres.ts";
import { locationOf } from "../../../../src/storage/store-location.ts";
import { type LogUrl, parseStoreUrl, storeLabel } from "../../../../src/storage/store-url.ts";

async function identities(text: string): Promise<string[]> {
  const cache = storeDirectory("/cache", parseStoreUrl(text) as LogUrl);
  return [cache, await voterLocation(await locationOf(text), {}), storeLabel(text)];
}

test.each([
  "postgresql://other:hunter2@DB:5432/shop",
  " POSTGRES://db/sh%6Fp?schema=lockd&sslmode=require&password=hunter2",
  "postgres://app@/shop?host=db&port=5432&prefix=/",
  "postgres://app@:5432?host=db&dbname=shop",
  "postgres://db,DB:5432/shop?durable_without_fsync=true&target_session_attrs=primary",
])("%s is the same store as postgres://db/shop", async (text) => {
  expect(await identities(text)).toEqual(await identities("postgres://db/shop"));
});

test.each([
  "postgres://db2/shop",
  "postgres://db,db2/shop",
  "postgres://db:5433/shop",
  "postgres://db/Shop",
  "postgres://db/shop?schema=Lockd",
  "postgres://db/shop?prefix=a",
])("%s is another store", async (text) => {
  const usual = await identities("postgres://db/shop");
  expect((await identities(text)).filter((one) => usual.includes(one))).toEqual([]);
});

test.each([
  ["postgres://[::1]:6432/a%20b?schema=x%26y&prefix=p/q", { host: "::1", port: 6432 }],
  ["postgres:///shop?host=/run/PostgreSQL", { host: "/run/PostgreSQL", port: 5432 }],
  ["postgres://app@%2Frun%2FPostgreSQL/shop", { host: "/run/PostgreSQL" }],
  ["postgres://b:1,[::1],%2Ftmp:2/shop", { host: "/tmp,::1,b", port: "2,5432,1" }],
])("%s has a label that names the same store", async (text, parts) => {
  expect(parseStoreUrl(text)).toMatchObject(parts);
  expect(await identities(storeLabel(text))).toEqual(await identities(text));
});

test.each([
  ["postgres://app:hunter2@db", "name a host and a database"],
  ["postgres://app:hunter2@/shop", "name a host and a database"],
  ["postgres://app:hunter2@db/shop?shema=x", 'no option "shema"'],
  ["postgres://app:hunter2@db/shop?schema=", "schema"],
  [`postgres://app:hunter2@db/shop?schema=${"ä".repeat(32)}`, "63 bytes"],
  ["postgres://app:hunter2@db/shop?schema=a&schema=b", "twice"],
  ["postgres://app:hunter2@db/shop?port=x", "port"],
  ["postgres://app:hunter2@a,,b/shop", "a name for each"],
  ["postgres://app:hunter2@a:1,b:70000/shop", "port"],
  ["postgres://app:hunter2@db/shop?sslmode=on", "sslmode must be"],
  ["postgres://app@db/shop?password=a&sslmode=hunter2", "sslmode must be"],
  ["postgres://app:hunter2@db/shop?durable_without_fsync=yes", "true, false"],
  ["postgres://app@db/shop?password=a&hunter2", "%26"],
  ["postgres://app:hunter2?hunter2@db/shop", "%3F"],
  ["postgres://app:hunter2#hunter2@db/shop", "%3F"],
  ["postgres://app:1/hunter2@db/shop", "%3F"],
  ["postgres://app:1?hunter2@db/shop", "%3F"],
  ["postgress://app:hunter2@db/shop", "is unknown"],
  ["postgress://app:hunter2?x@db/shop", "is unknown"],
  ["app:hunter2@db:5432/shop", "is not a store URL"],
  ["app:hunter2#x@db/shop", "is not a store URL"],
  ["host=db password=hunter2", "is not a store URL"],
])("%s is refused without showing its password", (text, cause) => {
  expect(() => parseStoreUrl(text)).toThrow(cause);
  expect(() => parseStoreUrl(text)).not.toThrow("hunter2");
});

// Release 0.3.0 computed these.
test.each([
  [
    "postgres://app@DB/shop",
    "5d9b154035b18d60cffa8f369ff10eab",
    "postgres|endpoint=db:5432|database=shop|schema=lockd|prefix=",
  ],
  [
    "postgres://db:6432/shop?schema=public&sslmode=require",
    "2fa6c93399ac44eaf08f13ec95006af5",
    "postgres|endpoint=db:6432|database=shop|schema=public|prefix=",
  ],
  [
    "postgres://db/a+b?schema=c+d&prefix=e+f/g",
    "cf5b40a7925d1a1238adbb9a1269a9bf",
    "postgres|endpoint=db:5432|database=a+b|schema=c d|prefix=e f/g",
  ],
  [
    "postgres://[0::1]:5433/shop",
    "01c7232a4bdd6e5158c9e7504c14978a",
    "postgres|endpoint=::1:5433|database=shop|schema=lockd|prefix=",
  ],
  [
    "postgres://app@/shop?host=/run/a,b+c&port=5433",
    "e92d72dc118947f0486f7d1f8220acde",
    "postgres|endpoint=/run/a,b c:5433|database=shop|schema=lockd|prefix=",
  ],
  [
    "postgres://other:1/shop?host=db&port=2",
    "ff7130ded0a72b2a577751efc8e9457e",
    "postgres|endpoint=db:2|database=shop|schema=lockd|prefix=",
  ],
])("%s keeps its cache and its location as a voter", async (text, cache, location) => {
  expect((await identities(text)).slice(0, 2)).toEqual([`/cache/${cache}`, location]);
});

test("the order of hosts is kept for connecting, and is no part of the store's name", async () => {
  const text = "postgres://b:2,a:1/shop";
  expect(await identities(text)).toEqual(await identities("postgres:///shop?host=a,b&port=1,2"));
  expect(await identities(text)).not.toEqual(await identities("postgres://b:1,a:2/shop"));
  expect(witnessUrl(text, {})).toBe(`${text}?schema=lockd`);
});

test.each([
  ["Neon", "sslmode=require&channel_binding=require&options=endpoint%3Dep-a-1"],
  ["Supabase", "sslmode=require&supa=base-pooler.x&pgbouncer=true"],
  ["RDS", "ssl=true&sslmode=verify-full&keepalives=1&keepalives_count=3"],
  ["Prisma", "schema=public&connection_limit=5&pool_timeout=0&sslaccept=accept_invalid_certs"],
])("the options of %s serve for a store and for --postgres", async (_service, query) => {
  const url = `postgresql://app.ref:hunter2@127.0.0.1:6543/shop?${query}`;
  await (await openBlobs(parseStoreUrl(url) as LogUrl, { env: {} })).close();
  await (await poolOf({ url, source: "--postgres" })).end();
});

test.each([
  ["sslrootcert=/nonexistent", {}, "sslrootcert /nonexistent cannot be read"],
  ["", { PGSSLMODE: "on" }, "PGSSLMODE"],
])("a store with the options %j and the variables %j exits 2", async (query, env, cause) => {
  const url = parseStoreUrl(`postgres://127.0.0.1/shop?${query}`) as LogUrl;
  const error = await openBlobs(url, { env }).catch((thrown: unknown) => thrown);
  expect([exitCodeOf(error), `${error}`]).toEqual([2, expect.stringContaining(cause)]);
});

test("a witness's URL is the same for every island, and holds no password", () => {
  const url = witnessUrl("postgresql://app@DB/shop?sslmode=require&schema=votes", {});
  expect(url).toBe("postgres://app@db:5432/shop?schema=votes&sslmode=require");
  expect(witnessUrl(url, {})).toBe(url);
  for (const text of ["postgres://app:hunter2@db/shop", "postgres://db/shop?password=hunter2"]) {
    expect(() => witnessUrl(text, {})).toThrow(/^(?!.*hunter2).*PGPASSWORD/);
  }
});

test("a server's warning about another store in its config file shows no secret", async () => {
  const store = "azure://account/container?sas=sig=hunter2";
  const config = { path: "config.yaml", values: { store } };
  const flags = { store: "postgres://app:hunter2@db/shop" };
  const conflicts = await configConflictsOf(readSettings({ flags, env: {}, config }), config, {});
  expect(conflicts).toHaveLength(1);
  expect(JSON.stringify(conflicts)).not.toContain("hunter2");
});
