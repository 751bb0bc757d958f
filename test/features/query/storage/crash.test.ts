/** After any crash or damage to the index files, a publication makes everything findable. */

import { fork } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  cpSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { Worker } from "node:worker_threads";
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import type { NamespaceIndex } from "../../../../src/features/query/engine/candidates.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import type { AccessMode } from "../../../../src/storage/open.ts";
import { until } from "../../../support/until.ts";
import { expectIndexEqualsScan } from "./index-truth.ts";
import { IndexedStore, marker, serverBundle } from "./indexed-store.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-index-crash-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const program = path.join(import.meta.dirname, "index-process.ts");

/** Starts a writer; resolves when it has reported `reports` rounds. */
async function startWriter(
  accessMode: AccessMode,
  name: string,
  reports: number,
  ...bundle: string[]
) {
  const child = fork(program, [directory, accessMode, name, ...bundle], {
    execArgv: ["--no-warnings"],
  });
  await new Promise<void>((resolve, reject) => {
    let seen = 0;
    child.on("message", () => {
      seen += 1;
      if (seen === reports) resolve();
    });
    child.once("exit", () => reject(new Error("the writer ended by itself")));
  });
  return child;
}

async function reopened(accessMode: AccessMode): Promise<IndexedStore> {
  return IndexedStore.onDisk(accessMode, { directory });
}

/** Closes without deleting the directory. */
async function closed(indexed: IndexedStore): Promise<void> {
  await indexed.index.close();
  await indexed.store.close();
}

/** A store with forty documents, published and closed. */
async function prepared(): Promise<void> {
  const indexed = await reopened("multi-process");
  for (let n = 0; n < 40; n += 1) {
    const document = { round: n, at: n % 7, owner: "a", text: `text of round ${n}` };
    await indexed.put(`default:key-${n}`, JSON.stringify(document));
  }
  await indexed.index.flush("default");
  await closed(indexed);
}

function indexFiles(): string[] {
  const place = path.join(directory, "index");
  return readdirSync(place)
    .filter((name) => name.endsWith(".db-v2"))
    .map((name) => path.join(place, name));
}

/** Files that hold three consecutive characters of the marker, in either case. */
function filesWithMarker(): string[] {
  const trigrams = [marker, marker.toLowerCase()].flatMap((text) =>
    Array.from({ length: text.length - 2 }, (_, at) => text.slice(at, at + 3)),
  );
  return readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((name) => {
    const file = path.join(directory, name);
    if (!statSync(file).isFile()) return false;
    const bytes = readFileSync(file);
    return trigrams.some((trigram) => bytes.includes(trigram));
  });
}

describe("a process killed while it commits and publishes", () => {
  for (const accessMode of ["exclusive", "multi-process"] as const) {
    test(`${accessMode} mode`, async () => {
      for (const reports of [1, 2, 5, 12, 31]) {
        const child = await startWriter(accessMode, "a", reports);
        child.kill("SIGKILL");
        await once(child, "exit");
        // The same search finds nothing in an encrypted store.
        if (reports === 31) expect(filesWithMarker().join()).toContain("index/");
        const indexed = await reopened(accessMode);
        await indexed.index.flush("default");
        expect(await expectIndexEqualsScan(indexed)).toBeGreaterThan(0);
        await closed(indexed);
      }
    });
  }

  test("leaves no part of a document or query in the files of an encrypted store", async () => {
    const bundle = `${directory}.pem`;
    onTestFinished(() => rmSync(bundle));
    writeFileSync(bundle, await serverBundle());
    const children = await Promise.all(
      ["a", "b"].map((name) => startWriter("multi-process", name, 9, bundle)),
    );
    await until(() => existsSync(path.join(directory, "index", "1.sealed-v2")));
    for (const child of children) {
      child.kill("SIGKILL");
      await once(child, "exit");
    }
    expect(filesWithMarker()).toEqual([]);
    const indexed = await IndexedStore.onDisk("multi-process", { directory, bundle });
    await indexed.index.flush("default");
    expect(indexed.log).toMatchObject([{ event: "index.snapshot_loaded" }]);
    expect(await expectIndexEqualsScan(indexed)).toBeGreaterThan(40);
    await closed(indexed);
    expect(filesWithMarker()).toEqual([]);
  });

  test("what was committed and not published is found after the next publication", async () => {
    await prepared();
    const before = await reopened("exclusive");
    await before.put("default:late", '{"round":1000}');
    // Not closed: the process is gone, the journal stays.
    cpSync(directory, `${directory}-copy`, { recursive: true });
    await closed(before);
    const own = directory;
    directory = `${own}-copy`;
    try {
      const after = await reopened("exclusive");
      await after.index.flush("default");
      expect(await expectIndexEqualsScan(after)).toBe(41);
      await closed(after);
    } finally {
      rmSync(directory, { recursive: true });
      directory = own;
    }
  });
});

describe("an index file that is", () => {
  const damages: Readonly<Record<string, (file: string) => void>> = {
    "cut off in the middle": (file) => truncateSync(file, Math.floor(statSync(file).size / 2)),
    "cut to nothing": (file) => truncateSync(file, 0),
    "no database": (file) => writeFileSync(file, "this is no database".repeat(1_000)),
    "overwritten in the middle": (file) => {
      const descriptor = openSync(file, "r+");
      const { size } = statSync(file);
      for (let at = 4_096; at < size; at += 8_192) {
        writeSync(descriptor, Buffer.alloc(4_096, 0x5a), 0, 4_096, at);
      }
      closeSync(descriptor);
    },
    gone: (file) => rmSync(file),
  };
  for (const [name, damage] of Object.entries(damages)) {
    test(`${name}: queries stay correct, and it is rebuilt`, async () => {
      await prepared();
      for (const file of indexFiles()) damage(file);
      const indexed = await reopened("multi-process");
      await expectNothingMissed(indexed);
      await indexed.put("default:one-more", '{"round":7,"at":3,"owner":"a"}');
      await indexed.index.flush("default");
      await expectNothingMissed(indexed);
      // A query may have been the first to see the damage.
      await indexed.index.flush("default");
      // A query that began without an index scans to its end.
      (indexed.index as NamespaceIndex).beginQuery?.();
      expect(await expectIndexEqualsScan(indexed)).toBe(41);
      await closed(indexed);
    });
  }

  test("deleted under a process that uses it", async () => {
    await prepared();
    const indexed = await reopened("multi-process");
    await indexed.index.flush("default");
    expect(await expectIndexEqualsScan(indexed)).toBe(40);
    rmSync(path.join(directory, "index"), { recursive: true });
    await expectNothingMissed(indexed);
    await indexed.put("default:one-more", '{"round":7,"at":3,"owner":"a"}');
    await indexed.index.flush("default");
    expect(await expectIndexEqualsScan(indexed)).toBe(41);
    expect(indexFiles()).toHaveLength(1);
    await closed(indexed);
  });
});

/** Nothing that a scan finds is missed; the index need not narrow. */
async function expectNothingMissed(indexed: IndexedStore): Promise<void> {
  const selector = checkSelector({ eq: { field: "/at", value: 3 } });
  const found = await indexed.candidates("default", selector);
  const expected = Array.from({ length: 40 }, (_, n) => n).filter((n) => n % 7 === 3);
  expect(found).toEqual(expect.arrayContaining(expected.map((n) => `key-${n}`)));
}

describe("an index that belongs to another store", () => {
  test("is rebuilt when the directory was copied and the copy diverged", async () => {
    await prepared();
    const copy = `${directory}-copy`;
    cpSync(directory, copy, { recursive: true });
    // The original continues; the copy's store is reset to the time of the copy.
    const original = await reopened("multi-process");
    for (let n = 0; n < 20; n += 1) await original.put(`default:new-${n}`, '{"round":5}');
    await original.index.flush("default");
    await closed(original);
    cpSync(path.join(directory, "index"), path.join(copy, "index"), { recursive: true });
    const own = directory;
    directory = copy;
    try {
      const indexed = await reopened("multi-process");
      await indexed.put("default:own", '{"round":3,"at":3,"owner":"a"}');
      await indexed.index.flush("default");
      expect(await expectIndexEqualsScan(indexed)).toBe(41);
      await closed(indexed);
    } finally {
      rmSync(copy, { recursive: true });
      directory = own;
    }
  });

  test("is rebuilt when the store's file was rolled back under it", async () => {
    await prepared();
    const saved = path.join(directory, "saved.db");
    cpSync(path.join(directory, "lockd.db"), saved);
    const indexed = await reopened("multi-process");
    for (let n = 0; n < 20; n += 1) await indexed.put(`default:new-${n}`, '{"round":5}');
    await indexed.index.flush("default");
    await closed(indexed);
    // The same file with its former content.
    writeFileSync(path.join(directory, "lockd.db"), readFileSync(saved));
    for (const side of ["-wal", "-shm"])
      rmSync(path.join(directory, `lockd.db${side}`), { force: true });
    const back = await reopened("multi-process");
    await back.put("default:own", '{"round":3,"at":3,"owner":"a"}');
    await back.index.flush("default");
    expect(await expectIndexEqualsScan(back)).toBe(41);
    expect(existsSync(path.join(directory, "index"))).toBe(true);
    await closed(back);
  });
});

describe("several processes on one store", () => {
  test("each publishes what all of them commit", async () => {
    const children = await Promise.all(
      ["a", "b"].map((name) => startWriter("multi-process", name, 12)),
    );
    const indexed = await reopened("multi-process");
    await indexed.index.flush("default");
    for (const child of children) {
      child.kill("SIGKILL");
      await once(child, "exit");
    }
    await indexed.index.flush("default");
    expect(await expectIndexEqualsScan(indexed)).toBeGreaterThan(40);
    await closed(indexed);
  });
});

test("queries scan when the worker of an encrypted index dies, until it is back", async () => {
  const workers: Worker[] = [];
  const started = (worker: Worker): number => workers.push(worker);
  process.on("worker", started);
  onTestFinished(() => void process.off("worker", started));
  const indexed = await IndexedStore.onDisk("multi-process", {
    directory,
    bundle: await serverBundle(),
  });
  await indexed.reopenIndex(true);
  await Promise.all([1, 2].map((n) => indexed.put(`default:k${n}`, `{"n":${n}}`)));
  await indexed.index.flush("default");
  const found = () =>
    indexed.candidates("default", checkSelector({ eq: { field: "/n", value: 1 } }));
  expect(await found()).toEqual(["k1"]);
  await workers.at(-1)?.terminate();
  expect(await found()).toEqual(["k1", "k2"]);
  await until(async () => {
    await indexed.clock.advance(0);
    expect(await found()).toEqual(["k1"]);
  });
  await closed(indexed);
});
