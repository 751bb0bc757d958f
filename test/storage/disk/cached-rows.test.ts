/**
 * The record cache of multi-process mode: it saves reads, and never hides a write of anybody else.
 */
import { mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { BatchStep, Store } from "../../../src/ports/store.ts";
import { CachedRows } from "../../../src/storage/disk/cached-rows.ts";
import { SqliteRows } from "../../../src/storage/disk/sqlite-rows.ts";
import { type AccessMode, openStore } from "../../../src/storage/open.ts";
import { fc } from "../../support/seeded-fc.ts";

let top: string;
let directory: string;
const opened: { close(): unknown }[] = [];

beforeEach(() => {
  top = mkdtempSync(path.join(tmpdir(), "lockd-cached-"));
  directory = path.join(top, "store");
});

afterEach(async () => {
  vi.restoreAllMocks();
  for (const one of opened.splice(0).reverse()) await one.close();
  rmSync(top, { recursive: true, force: true });
});

function kept<T extends { close(): unknown }>(one: T): T {
  opened.push(one);
  return one;
}

const open = async (accessMode: AccessMode = "multi-process") =>
  kept(await openStore(`disk://${directory}`, { accessMode }));
const any = { kind: "any" } as const;
const put = (name: string, text: string) =>
  ({ kind: "put", name, bytes: Buffer.from(text), when: any }) as const;
const textOf = (object?: { bytes: Uint8Array }) => object && Buffer.from(object.bytes).toString();
const read = async (store: Store, name: string) => textOf(await store.get(name));

test("concurrent reads share one validation, and known records cost no query", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  const validations = vi.spyOn(SqliteRows.prototype, "dataVersion");
  const queries = vi.spyOn(SqliteRows.prototype, "get");
  const texts = await Promise.all(["a", "none", "a", "none"].map((name) => read(store, name)));
  expect(texts).toEqual(["1", undefined, "1", undefined]);
  expect(validations).toHaveBeenCalledTimes(1);
  expect(queries.mock.calls).toEqual([["none"]]);
});

test("a read sees a write that came after an earlier read of its group", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  const other = kept(new Database(path.join(directory, "lockd.db")));
  const first = read(store, "a");
  other.prepare("UPDATE objects SET bytes = ? WHERE name = 'a'").run(Buffer.from("2"));
  expect(await read(store, "a")).toBe("2");
  await first;
});

test("three connections read what any of them has written last", async () => {
  const stores = [await open(), await open(), await open()] as const;
  const names = ["a", "b", "c"];
  const model = new Map<string, string>();
  const step = fc.record({
    store: fc.constantFrom(0, 0, 0, 1, 2),
    name: fc.constantFrom(...names),
    kind: fc.constantFrom("get", "getMany", "put", "large", "delete", "conflict"),
  });
  const steps = await fc.sample(step, { numRuns: 300 });
  for (const [at, { store: index, name, kind }] of steps.entries()) {
    const store = stores[index] ?? stores[0];
    const text = String(at).padEnd(kind === "large" ? 70_000 : 0);
    if (kind === "get") expect(await read(store, name)).toBe(model.get(name));
    else if (kind === "getMany") {
      expect((await store.getMany(names)).map(textOf)).toEqual(names.map((one) => model.get(one)));
    } else if (kind === "conflict") {
      const again = { ...put(name, text), when: { kind: "absent" } } as const;
      expect(await store.apply([put(name, text), again])).toEqual({ kind: "conflict", step: 1 });
    } else if (kind === "delete") {
      await store.apply([{ kind, name, when: any }]);
      model.delete(name);
    } else {
      await store.apply([put(name, text)]);
      model.set(name, text);
    }
  }
});

test("a long batch, which is not cached, replaces what the cache knew of its names", async () => {
  const store = await open();
  await store.apply([put("0", "old")]);
  expect(await read(store, "1")).toBeUndefined();
  await store.apply(Array.from({ length: 200 }, (_, at) => put(`${at}`, "new")));
  expect([await read(store, "0"), await read(store, "1")]).toEqual(["new", "new"]);
});

test("a server's writes are read while it runs and after it has stopped", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  const owner = await open("exclusive");
  expect(await read(store, "a")).toBe("1");
  await owner.apply([put("a", "2")]);
  expect(await read(store, "a")).toBe("2");
  await owner.apply([put("a", "3")]);
  await owner.close();
  expect(await read(store, "a")).toBe("3");
});

test("a journal that the same connection replays is not hidden", () => {
  const rows = kept(SqliteRows.open({ path: path.join(top, "lockd.db") }));
  const cached = new CachedRows(rows);
  cached.applyBatches([[put("a", "1")]], () => {});
  rows.writeEntries([{ name: "a", bytes: Buffer.from("2"), seq: 2 }], 2);
  cached.validate();
  expect(textOf(cached.get("a"))).toBe("2");
});

test("batches that share a commit have the effect that they would have one by one", async () => {
  const step = fc.record({
    kind: fc.constantFrom("put", "put", "delete"),
    name: fc.nat(40).map((number) => `n${number}`),
    when: fc.constantFrom("any", "absent", "last"),
  });
  const group = fc.array(fc.array(step, { maxLength: 3 }), { maxLength: 60, size: "max" });
  const [together, single] = ["together", "single"].map((name) =>
    kept(SqliteRows.open({ path: path.join(top, name) })),
  ) as [SqliteRows, SqliteRows];
  const check = fc.property(group, (drafts) => {
    const batches = drafts.map((draft, at) =>
      draft.map(({ kind, name, when }): BatchStep => {
        const tag = single.tagOf(name);
        const condition = when === "last" && tag ? ({ kind: "tag", tag } as const) : any;
        return {
          ...put(name, `${at}`),
          kind,
          when: when === "absent" ? { kind: when } : condition,
        };
      }),
    );
    const expected = batches.flatMap((batch) => single.applyBatches([batch], () => {}));
    expect(together.applyBatches(batches, () => {})).toEqual(expected);
    expect(together.scan("", undefined, 100)).toEqual(single.scan("", undefined, 100));
  });
  await fc.assert(check, { numRuns: 10 });
});

test("a cached record is not served once the directory has been moved", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  renameSync(directory, path.join(top, "moved"));
  await expect(store.get("a")).rejects.toMatchObject({ kind: "replaced" });
});

test("a read fails alone, and one that began before closing is served", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  const results = Promise.allSettled([store.changesSince?.("99", 1), read(store, "a")]);
  await store.close();
  expect(await results).toMatchObject([{ reason: { kind: "corrupt" } }, { value: "1" }]);
});

test("a reader that overwrites its bytes does not change the cache", async () => {
  const store = await open();
  await store.apply([put("a", "1")]);
  (await store.get("a"))?.bytes.fill(0);
  expect(await read(store, "a")).toBe("1");
});
