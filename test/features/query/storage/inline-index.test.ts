/** On a directory without a server, a query misses no commit, whatever state the index is in. */
import { existsSync } from "node:fs";
import Database from "better-sqlite3";
import { expect, onTestFinished, test, vi } from "vitest";
import { indexDirectory, indexFile } from "../../../../src/features/query/storage/index-files.ts";
import { SqliteTermStore } from "../../../../src/features/query/storage/sqlite-term-store.ts";
import { openLockd } from "../../../../src/index.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { storeDirectory } from "../../../embedded/local-fixture.ts";

async function fixture() {
  const directory = await storeDirectory();
  const store = `disk://${directory}`;
  const [here, there] = [await openLockd({ store }), await openLockd({ store })];
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await Promise.all([here.close(), there.close()]);
  });
  const commit = (key: string) => there.modify(key, () => ({ open: true }));
  const found = async () =>
    (await Array.fromAsync(here.queryAll({ lql: "/open=true", pageSize: 1 }))).join("");
  await commit("a");
  expect(await found()).toBe("a");
  expect(existsSync(indexDirectory(directory))).toBe(false);
  await there.query({ lql: "", refresh: "wait_for" });
  for (const key of "bcd") await commit(key);
  return { directory, there, found };
}

test("a query updates an index that another process has built meanwhile", async () => {
  const { found } = await fixture();
  const apply = vi.spyOn(SqliteTermStore.prototype, "apply");
  expect(await found()).toBe("abcd");
  await vi.waitFor(() => expect(apply).toHaveResolvedWith("applied"), 30_000);
});

test("an index that is up to date is checked once, and used without its writer", async () => {
  const { there, found } = await fixture();
  await there.query({ lql: "", refresh: "wait_for" });
  const methods = ["cursor", "readableCursor", "find"] as const;
  const spies = methods.map((method) => vi.spyOn(SqliteTermStore.prototype, method));
  expect(await found()).toBe("abcd");
  expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 1, 4]);
});

test("every page scans if the index cannot be written", async () => {
  const { found } = await fixture();
  vi.spyOn(SqliteTermStore.prototype, "apply").mockRejectedValue(new StoreFailure("full", "full"));
  expect(await found()).toBe("abcd");
});

test("every page scans while another writer holds the index", async () => {
  const { directory, found } = await fixture();
  const holder = new Database(indexFile(directory, 1)).exec("BEGIN IMMEDIATE");
  expect(await found().finally(() => holder.close())).toBe("abcd");
});

test("a query finds the only commit that the index lacks", async () => {
  const { there, found } = await fixture();
  await there.query({ lql: "", refresh: "wait_for" });
  await there.modify("e", () => ({ open: true }));
  expect(await found()).toBe("abcde");
});
