/** The index of an encrypted store: snapshots, the memory limit, and use without a server. */

import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { Engine } from "../../../../src/engine/engine.ts";
import { keyIdIn } from "../../../../src/features/encryption/storage/data-keys.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { scannedKeysMax } from "../../../../src/features/query/storage/open-index.ts";
import type { StoreIndex } from "../../../../src/features/query/storage/store-index.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";
import { newRootKey } from "../../../../src/security/storage-keys.ts";
import { TestCa } from "../../../support/certificates.ts";
import { countingRandom } from "../../../support/test-engine.ts";
import { until } from "../../../support/until.ts";
import { IndexedStore, type StoreOptions, serverBundle } from "./indexed-store.ts";

// Starting a worker would take most of each test's time; other files test it.
vi.mock("../../../../src/storage/common/worker-thread.ts", async (original) => {
  return { ...(await original<object>()), findProgram: () => undefined };
});

const keys = Array.from({ length: 12 }, (_, n) => `k${n}`).sort();
let indexed: IndexedStore;

beforeEach(async () => {
  indexed = await filled({ bundle: await serverBundle() });
});
afterEach(() => indexed.close());

/** A store with a dozen documents and a snapshot of them. */
async function filled(options: StoreOptions): Promise<IndexedStore> {
  const made = await IndexedStore.onDisk("exclusive", options);
  await Promise.all(keys.map((key) => made.put(`default:${key}`, `{"name":"${key}"}`)));
  await made.index.flush("default");
  await made.reopenIndex();
  return made;
}

const snapshot = (number = 1, { directory } = indexed): string =>
  path.join(directory, "index", `${number}.sealed-v2`);
const indexFiles = (): string[] =>
  readdirSync(path.join(indexed.directory, "index"), { recursive: true }).map(String).sort();
const logged = (event: string) => indexed.log.filter((line) => line.event === `index.${event}`);

function found(text: string, index = indexed.index, namespace = "default"): Promise<string[]> {
  return indexed.candidates(namespace, checkSelector(parseSelector(text)), 1_000, index);
}

/** Flushes, and returns how many records that took from the store. */
async function recordsReadByFlush(index = indexed.index): Promise<number> {
  const changes = vi.spyOn(indexed.store as Required<typeof indexed.store>, "changesSince");
  await index.flush("default");
  const pages = await Promise.all(changes.mock.results.map(({ value }) => value));
  changes.mockRestore();
  return pages.flatMap(({ objects }) => objects).length;
}

/** Ends a server's index as a crash would: what it had not saved is lost. */
async function crash(index: StoreIndex): Promise<void> {
  const saved = readFileSync(snapshot());
  await index.close();
  writeFileSync(snapshot(), saved);
}

describe("a snapshot", () => {
  test("spares the next process all but the changes since", async () => {
    await indexed.put("default:k3", '{"name":"changed"}');
    expect(await recordsReadByFlush()).toBe(1);
    expect(await found("/name=changed")).toEqual(["k3"]);
    expect(await found("/name=k3")).toEqual([]);
    expect(await found("/name=k4")).toEqual(["k4"]);
  });

  test("is not written again when nothing has changed", async () => {
    const before = readFileSync(snapshot());
    await indexed.index.flush("default");
    await indexed.reopenIndex();
    expect(readFileSync(snapshot())).toEqual(before);
  });

  test("is written by a running server at most once a minute", async () => {
    await indexed.reopenIndex(true);
    await indexed.index.flush("default");
    await indexed.clock.advance(0);
    indexed.log.length = 0;
    for (let round = 0; round < 5; round += 1) {
      await Promise.all(keys.map((key) => indexed.put(`default:${key}`, `{"n":${round}}`)));
      await indexed.index.flush("default");
      await indexed.clock.advance(11_000);
    }
    expect(logged("snapshot_saved")).toEqual([]);
    await indexed.clock.advance(5_000);
    await until(() => logged("snapshot_saved").length === 1);
  });

  test("from before the last publications hides nothing and lowers no number", async () => {
    const server = indexed.openIndex(true);
    let seq = 0;
    for (const name of ["one", "two", "k3"]) {
      await indexed.put("default:k3", `{"name":"${name}"}`);
      await indexed.put("default:k4", `{"name":"late","after":"${name}"}`);
      const next = await server.flush("default");
      expect(next.seq).toBeGreaterThan(seq);
      seq = next.seq;
    }
    await crash(server);
    await indexed.reopenIndex(true);
    const stalled = Promise.withResolvers<never>();
    const changes = vi.spyOn(indexed.store as Required<typeof indexed.store>, "changesSince");
    changes.mockReturnValueOnce(stalled.promise);
    const starting = indexed.index.flush("default");
    await until(() => changes.mock.calls.length > 0);
    // Loaded, but not caught up.
    expect(await found("/name=late")).toEqual(keys);
    expect((await indexed.index.status("default")).seq).toBe(0);
    stalled.reject(new Error("try again"));
    await expect(starting).rejects.toThrow("try again");
    expect(await indexed.index.flush("default")).toMatchObject({ seq });
    expect(await found("/name=late")).toEqual(["k4"]);
  });

  test("that cannot be written costs nothing but time", async () => {
    await indexed.reopenIndex(true);
    const temporaries = path.join(indexed.directory, "index", "tmp");
    rmSync(temporaries, { recursive: true });
    writeFileSync(temporaries, "");
    await indexed.put("default:k3", '{"name":"changed"}');
    await indexed.index.flush("default");
    await expect(indexed.index.rebuild("default", {})).rejects.toThrow(temporaries);
    expect(await found("/name=changed")).toEqual(["k3"]);
    await indexed.reopenIndex();
    expect(logged("snapshot_failed")).not.toEqual([]);
    expect(await recordsReadByFlush()).toBe(1);
  });

  test("replaces plaintext index files and what a crash left half written", async () => {
    const inIndex = (name: string): string => path.join(indexed.directory, "index", name);
    const left = ["7.db", "7.db-v2", "7.db-v2-wal", "8.db-journal", "tmp/2147483646-abandoned"];
    for (const name of left) writeFileSync(inIndex(name), "plain");
    utimesSync(inIndex("tmp/2147483646-abandoned"), 0, 0);
    await indexed.index.flush("default");
    expect(indexFiles()).toEqual(["1.sealed-v2", "tmp"]);
  });
});

test.each(["db", "sealed"])("a .%s index of format 1 is deleted", async (kind) => {
  const other = await filled(kind === "db" ? {} : { bundle: await serverBundle() });
  onTestFinished(() => other.close());
  const directory = path.join(other.directory, "index");
  const former = path.join(directory, `1.${kind}`);
  async function outlivesUse(): Promise<boolean> {
    writeFileSync(former, "of lockd 0.1.0");
    await other.reopenIndex();
    await other.index.rebuild("default", {});
    expect(await found("/name=k3", other.index)).toEqual(["k3"]);
    await other.reopenIndex();
    return readdirSync(directory).includes(`1.${kind}`);
  }
  for (const name of readdirSync(directory))
    rmSync(path.join(directory, name), { recursive: true });
  expect(await outlivesUse()).toBe(false);
});

describe("a snapshot is named in the log and rebuilt when it is", () => {
  const flipped = (at: number) => () => {
    const bytes = readFileSync(snapshot());
    const place = at < 0 ? bytes.length + at : at;
    bytes.writeUInt8(bytes.readUInt8(place) ^ 1, place);
    writeFileSync(snapshot(), bytes);
  };
  const notAuthentic = "cannot be decrypted";
  const cases: readonly (readonly [string, () => unknown, string])[] = [
    ["changed in its first chunk", flipped(100), notAuthentic],
    ["changed in its last byte", flipped(-1), notAuthentic],
    ["under an unknown key", flipped(5), "unknown key"],
    ["cut after a chunk", () => truncateSync(snapshot(), 52 + 65_536 + 16), notAuthentic],
    ["empty", () => truncateSync(snapshot(), 0), "not encrypted"],
    ["plaintext", () => writeFileSync(snapshot(), "SQLite format 3\0"), "not encrypted"],
    ["under another number", () => renameSync(snapshot(), snapshot(4)), notAuthentic],
    [
      "of another store with the same bundle",
      async () => {
        const other = await filled({ bundle: await serverBundle() });
        cpSync(snapshot(1, other), snapshot());
        await other.close();
      },
      notAuthentic,
    ],
    [
      "of the store that this one was copied from",
      async () => {
        const directory = `${indexed.directory}-copy`;
        await indexed.store.close();
        cpSync(indexed.directory, directory, { recursive: true });
        await indexed.close();
        indexed = await IndexedStore.onDisk("multi-process", {
          directory,
          bundle: await serverBundle(),
        });
      },
      "another store",
    ],
  ];

  test.each(cases)("%s", async (_name, spoil, reason) => {
    await spoil();
    const file = existsSync(snapshot()) ? snapshot() : snapshot(4);
    expect(await recordsReadByFlush()).toBe(keys.length);
    expect(logged("snapshot_refused")).toMatchObject([
      { file, reason: expect.stringContaining(reason) },
    ]);
    expect(await found("/name=k4")).toEqual(["k4"]);
    await indexed.reopenIndex();
    expect(await recordsReadByFlush()).toBe(0);
  });
});

test("a snapshot under a retired key is used, and re-encrypted with the active one", async () => {
  const ca = await TestCa.make();
  await indexed.close();
  indexed = await filled({ bundle: (await ca.server()).pem });
  await indexed.store.close();
  const storageKeys = { active: newRootKey(), retired: [ca.storageKeys.active] };
  const { pem } = await ca.server({ storageKeys });
  indexed = await IndexedStore.onDisk("exclusive", { directory: indexed.directory, bundle: pem });
  expect(await recordsReadByFlush()).toBe(0);
  await indexed.clock.advance(0);
  await until(() => keyIdIn(readFileSync(snapshot())) === storageKeys.active.id);
});

test("a server adopts the index that another process has rebuilt", async () => {
  const server = indexed.openIndex(true);
  const { seq } = await server.flush("default");
  expect(await indexed.index.rebuild("default", {})).toEqual({ seq, rebuilt: true });
  expect(indexFiles()).toEqual(["2.sealed-v2", "tmp"]);
  indexed.log.length = 0;
  expect(await server.flush("default")).toMatchObject({ seq });
  expect(logged("snapshot_loaded")).toHaveLength(1);
  expect(await found("/name=k4", server)).toEqual(["k4"]);
  await server.close();
  expect(indexFiles()).toEqual(["2.sealed-v2", "tmp"]);
});

test("the largest namespace is scanned when the index does not fit into memory", async () => {
  const limits = { bytesMax: 400_000 };
  const large = Array.from({ length: 40 }, (_, n) => `l${n}`).sort();
  const list = (key: string) => Array.from({ length: 200 }, (_, n) => `${key}: item ${n}`);
  await indexed.reopenIndex(true, limits);
  await Promise.all(
    large.map((name) => indexed.put(`large:${name}`, JSON.stringify({ name, list: list(name) }))),
  );
  expect((await indexed.index.flush("large")).seq).toBeGreaterThan(0);
  expect(logged("namespace_left_out")).toMatchObject([{ namespace: "large", bytes_max: 400_000 }]);
  expect(await found("/name=l4", indexed.index, "large")).toEqual(large);
  expect(await found("/name=k4")).toEqual(["k4"]);

  // A restart does not try again; a rebuild does, and so does a process with more memory.
  await indexed.reopenIndex(true, limits);
  expect(await recordsReadByFlush()).toBe(0);
  await expect(indexed.index.rebuild("large", {})).rejects.toThrow("large does not fit");
  await indexed.reopenIndex(true);
  await indexed.index.flush("large");
  expect(await found("/name=l4", indexed.index, "large")).toEqual(["l4"]);
});

describe("without a server", () => {
  /** Scans until the index is loaded in the background. */
  async function scanALot(index = indexed.index): Promise<void> {
    for (let scanned = 0; scanned <= scannedKeysMax; scanned += keys.length) {
      expect(await found("/name=k4", index)).toEqual(keys);
    }
  }

  test("a short query scans, even one that waits for the index", async () => {
    const { store, clock, index } = indexed;
    const engine = new Engine({
      store,
      clock,
      random: countingRandom(),
      telemetry: silentTelemetry,
      index: () => index,
      defaultNamespace: "default",
      jsonBytesMax: 1_000_000,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
    });
    const request = { selector: parseSelector("/name=k4"), refresh: "wait_for" };
    expect(await engine.queries.keys(request)).toMatchObject({ keys: ["k4"] });
    await engine.close();
    expect(logged("snapshot_loaded")).toEqual([]);
  });

  test("the index takes over after much scanning, and then sees every commit", async () => {
    await scanALot();
    await until(async () => expect(await found("/name=k4")).toEqual(["k4"]));
    await indexed.put("default:k5", '{"name":"k4"}');
    expect(await found("/name=k4")).toEqual(["k4", "k5"]);
  });

  test("a query does not wait for a long backlog to be indexed", async () => {
    await indexed.index.flush("default");
    const more = Array.from({ length: 300 }, (_, n) => `m${n}`);
    await Promise.all(more.map((key) => indexed.put(`default:${key}`, "{}")));
    expect(await found("/name=k4")).toEqual([...keys, ...more].sort());
    await until(async () => expect(await found("/name=k4")).toEqual(["k4"]));
  });

  test("closing does not wait for the index, whose progress is kept", async () => {
    const more = Array.from({ length: 300 }, (_, n) => `m${n}`);
    await Promise.all(more.map((key) => indexed.put(`default:${key}`, "{}")));
    const flushing = closedAtSecondPage();
    await expect(flushing).rejects.toThrow("being closed");
    await indexed.reopenIndex();
    expect(await recordsReadByFlush()).toBe(300 - 256);
  });

  test("an unfinished index does not replace the one another process has saved", async () => {
    const more = Array.from({ length: 300 }, (_, n) => `m${n}`);
    await Promise.all(more.map((key) => indexed.put(`default:${key}`, "{}")));
    const flushing = closedAtSecondPage(async () => {
      const other = indexed.openIndex();
      await other.flush("default");
      await other.close();
    });
    await expect(flushing).rejects.toThrow("being closed");
    await indexed.reopenIndex();
    expect(await recordsReadByFlush()).toBe(0);
  });

  /** Flushes, and closes the index when it has applied one page of changes. */
  async function closedAtSecondPage(before = async () => {}): Promise<unknown> {
    const store = indexed.store as Required<typeof indexed.store>;
    const { changesSince } = store;
    const changes = vi.spyOn(store, "changesSince").mockImplementationOnce(changesSince);
    let closing: Promise<void> | undefined;
    changes.mockImplementationOnce(async (...args) => {
      changes.mockRestore();
      await before();
      closing = indexed.index.close();
      return changesSince(...args);
    });
    return indexed.index.flush("default").finally(() => closing);
  }
});
