/** On a directory without a server, a query misses no commit, whatever state the index is in. */
import { existsSync } from "node:fs";
import Database from "better-sqlite3";
import { expect, onTestFinished, test, vi } from "vitest";
import { indexDirectory, indexFile } from "../../../../src/features/query/storage/index-files.ts";
import { SqliteTermStore } from "../../../../src/features/query/storage/sqlite-term-store.ts";
import { StoreIndex } from "../../../../src/features/query/storage/store-index.ts";
import { openLockd } from "../../../../src/index.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { storeDirectory } from "../../../embedded/local-fixture.ts";
import { until } from "../../../support/until.ts";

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
  return { directory, here, there, found };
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

test("neither the next query nor closing waits for the rest of a long update", async () => {
  const { here, found } = await fixture();
  const page = Promise.withResolvers<"applied">();
  const apply = vi.spyOn(SqliteTermStore.prototype, "apply").mockReturnValue(page.promise);
  const flush = vi.spyOn(StoreIndex.prototype, "flush");
  const close = vi.spyOn(StoreIndex.prototype, "close");
  await Promise.all(Array.from({ length: 300 }, (_, at) => here.modify(`x${at}`, () => at)));
  expect([await found(), await found()]).toEqual(["abcd", "abcd"]);
  await until(() => apply.mock.calls.length > 0);
  const closing = here.close();
  await until(() => close.mock.calls.length > 0);
  page.resolve("applied");
  await closing;
  expect([flush.mock.calls.length, apply.mock.calls.length]).toEqual([1, 1]);
});

test("a query finds the only commit that the index lacks", async () => {
  const { there, found } = await fixture();
  await there.query({ lql: "", refresh: "wait_for" });
  await there.modify("e", () => ({ open: true }));
  expect(await found()).toBe("abcde");
});
