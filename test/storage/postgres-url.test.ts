import { expect, test } from "vitest";
import { configConflictsOf } from "../../src/cli/serve/config-conflicts.ts";
import { readSettings } from "../../src/cli/serve/settings.ts";
import { storeDirectory } from "../../src/storage/log/cache/cache-layout.ts";
import { witnessUrl } from "../../src/storage/open-witness.ts";
import { locationOf } from "../../src/storage/store-location.ts";
import { type LogUrl, parseStoreUrl, storeLabel } from "../../src/storage/store-url.ts";
import { voterLocation } from "../../src/storage/voter-location.ts";

async function identities(text: string): Promise<string[]> {
  const cache = storeDirectory("/cache", parseStoreUrl(text) as LogUrl);
  return [cache, await voterLocation(await locationOf(text), {}), storeLabel(text)];
}

test.each([
  "postgresql://other:hunter2@DB:5432/shop",
  " POSTGRES://db/sh%6Fp?schema=lockd&sslmode=require&password=hunter2",
  "postgres://app@/shop?host=db&port=5432&prefix=/",
])("%s is the same store as postgres://db/shop", async (text) => {
  expect(await identities(text)).toEqual(await identities("postgres://db/shop"));
});

test.each([
  "postgres://db2/shop",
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
  ["postgres://app:hunter2@a,b/shop", "one host"],
  ["postgres://app@db/shop?password=a&hunter2", "option"],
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
