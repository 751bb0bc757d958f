/** `verify store` on stores that cannot be opened any more: it names what is damaged. */

import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { afterEach, expect, test } from "vitest";
import { checkStoredData } from "../../../../src/features/diagnostics/storage/disk-checks.ts";
import { verifyStore } from "../../../../src/features/diagnostics/storage/verify.ts";
import { type AccessMode, type OpenStoreOptions, openStore } from "../../../../src/storage/open.ts";
import { brokenLocks } from "../../../support/broken-locks.ts";

const cleanUps: (() => void | Promise<void>)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

function newDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-verify-"));
  cleanUps.push(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** A store with a few dozen objects that is still open. */
async function filled(directory: string, accessMode: AccessMode) {
  const store = await openStore(`disk://${directory}`, { accessMode });
  for (let n = 0; n < 40; n += 1) {
    const step = { kind: "put", name: `x/${n}`, bytes: Buffer.alloc(2000, n) } as const;
    await store.apply([{ ...step, when: { kind: "any" } }]);
  }
  return store;
}

/** Runs only the StoredData check; the others start processes and are slow. */
function storedData(directory: string) {
  try {
    return { ok: true, info: checkStoredData(directory) };
  } catch (error) {
    return { ok: false, error: (error as Error).message };
  }
}

test("passes a healthy store, a new one, and one that a server owns", async () => {
  const directory = newDirectory();
  expect(storedData(directory)).toEqual({ ok: true, info: "nothing is stored yet" });
  const store = await filled(directory, "exclusive");
  expect(storedData(directory)).toEqual({
    ok: true,
    info: expect.stringContaining("owns the store"),
  });
  await store.close();
  expect(storedData(directory)).toEqual({ ok: true, info: undefined });
});

test("names a damaged database", async () => {
  const directory = newDirectory();
  await (await filled(directory, "multi-process")).close();
  const file = path.join(directory, "lockd.db");
  const { size } = statSync(file);
  const open = openSync(file, "r+");
  for (let at = 4096; at < size; at += 4096) writeSync(open, Buffer.alloc(512, 255), 0, 512, at);
  const { checks, passed } = await verifyStore(`disk://${directory}`);
  expect(passed).toBe(false);
  expect(checks.filter(({ ok }) => !ok)).toMatchObject([
    { name: "StoredData", error: expect.stringContaining(file) },
  ]);
});

test("fails a store of a newer lockd", async () => {
  const directory = newDirectory();
  await (await filled(directory, "multi-process")).close();
  const db = new Database(path.join(directory, "lockd.db"));
  db.prepare("UPDATE meta SET value = 3 WHERE key = 'format'").run();
  db.close();
  const found = storedData(directory);
  expect(found).toMatchObject({ ok: false });
  expect(found.error).toContain("has format 3; this lockd knows formats 1, 2 and 4");
});

test("fails a dead owner's damaged journal", async () => {
  const directory = newDirectory();
  const store = await filled(directory, "exclusive");
  const copy = newDirectory();
  cpSync(directory, copy, { recursive: true });
  await store.close();
  expect(storedData(copy)).toMatchObject({ ok: true });
  const segment = path.join(copy, "journal", "000000000001.seg");
  const bytes = readFileSync(segment);
  bytes[10_000] = (bytes[10_000] ?? 0) ^ 255;
  writeFileSync(segment, bytes);
  const found = storedData(copy);
  expect(found).toMatchObject({ ok: false });
  expect(found.error).toMatch(/000000000001\.seg: damaged at offset \d+, data follows/);
});

test("no store or cache is owned without locks", (context) => {
  const env = { ...process.env, ...brokenLocks("do nothing", tmpdir(), context) };
  const directory = newDirectory();
  const open = path.join(import.meta.dirname, "../../../../src/storage/open.ts");
  const options: OpenStoreOptions = {
    accessMode: "exclusive",
    log: { cacheDirectory: newDirectory() },
  };
  const program = `import { openStore } from ${JSON.stringify(open)};
    const options = ${JSON.stringify(options)};
    for (const query of ["", "?shared=1"]) {
      const onNotice = (event) => console.log(event);
      await openStore("disk://${directory}" + query, { ...options, onNotice }).then(
        (store) => store.close().then(() => console.log("owned")),
        (error) => console.log(error.code, error.message),
      );
    }`;
  const { stdout } = spawnSync(
    process.execPath,
    ["--no-warnings", "--input-type=module", "-e", program],
    { env, encoding: "utf8" },
  );
  expect(stdout).toMatch(
    /^store_unusable .*file locks do nothing.*\?shared=1.*\n.*cache_unusable\nowned\n$/,
  );
});

test("locks and concurrent writes hold between processes here", async () => {
  const { checks } = await verifyStore(`disk://${newDirectory()}`);
  expect(checks.filter(({ ok }) => !ok)).toEqual([]);
  expect(checks.map(({ name }) => name)).toContain("ConcurrentStateCAS");
});
