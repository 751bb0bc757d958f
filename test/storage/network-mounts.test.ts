/** A store on a network file system. Only the type and the options of the mount are made up. */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeEach, expect, test, vi } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { openWitness } from "../../src/features/islands/storage/open-witness.ts";
import { openLockd } from "../../src/index.ts";
import { readMountInfo } from "../../src/platform/files/mount-table.ts";
import { openStandby } from "../../src/storage/open.ts";

// The made-up type is one of Linux.
vi.spyOn(process, "platform", "get").mockReturnValue("linux");

vi.mock("node:fs/promises", async (original) => {
  const fs = await original<typeof import("node:fs/promises")>();
  const nfs = 0x6969;
  const fuse = 0x65735546;
  const typeOf = (file: string): number => (file.includes("/fuse") ? fuse : nfs);
  const statfs = async (file: string) => ({ ...(await fs.statfs(file)), type: typeOf(file) });
  return { ...fs, statfs };
});

vi.mock("../../src/platform/files/mount-table.ts", async (original) => ({
  ...(await original<object>()),
  readMountInfo: vi.fn(),
}));

function mountAs(type: string, options: string): void {
  vi.mocked(readMountInfo).mockReturnValue(`9 1 0:5 / / rw - ${type} files:/x rw,${options}\n`);
}

beforeEach(() => mountAs("nfs4", "hard,lookupcache=pos"));

const top = mkdtempSync(path.join(tmpdir(), "lockd-network-"));
afterAll(() => rmSync(top, { recursive: true, force: true }));

async function noticesOf(name: string): Promise<string[]> {
  const notices: string[] = [];
  const onNotice = (text: string) => void notices.push(text);
  const lockd = new LocalLockd({ store: `disk://${top}/${name}`, onNotice });
  await lockd.open();
  await lockd.close();
  return notices;
}

test("a new store says once that it becomes a shared log", async () => {
  expect(await noticesOf("new")).toEqual([expect.stringContaining("on NFS, so it becomes")]);
  expect(await noticesOf("new")).toEqual([]);
});

async function serve(url: string): Promise<void> {
  const standby = await openStandby(url, {});
  await standby.check(10_000).finally(() => standby.close());
}

const refusal = (text: string) => ({
  code: "store_unusable",
  detail: expect.stringContaining(text),
});

test("a database is refused, until one of the two cures is applied", async () => {
  const url = `disk://${top}/old`;
  expect(await noticesOf("old?shared=0")).toEqual([]);
  await expect(noticesOf("old")).rejects.toMatchObject(refusal(`name it '${url}?shared=0'`));
  await expect(noticesOf("old?shared=1")).rejects.toMatchObject(refusal("start lockd serve"));
  await expect(openWitness(url, { settings: {} })).rejects.toMatchObject(refusal("held twice"));
  expect(await noticesOf("old?shared=0")).toEqual([]);
  await serve(url);
  expect(await noticesOf("old")).toEqual([]);
});

test.each([
  ["nfs", "hard", "lookupcache=positive"],
  ["nfs4", "hard,nocto", "lookupcache=positive"],
  ["cifs", "cache=loose", "cache=none"],
])("a log on %s with %s is refused, and the error names %s", async (type, options, cure) => {
  mountAs(type, options);
  const store = `disk://${top}/stale`;
  for (const open of [
    () => openLockd({ store }),
    () => openLockd({ store: `${store}?shared=1` }),
    () => serve(store),
    () => openWitness(store, { settings: {} }),
  ]) {
    await expect(open()).rejects.toMatchObject(refusal(`mount / with ${cure}`));
  }
  expect(existsSync(path.join(top, "stale"))).toBe(false);
});

test("on a mount with stale reads, one machine may go on, and nothing is converted", async () => {
  await noticesOf("log");
  await noticesOf("database?shared=0");
  mountAs("nfs4", "hard");
  await expect(noticesOf("log")).rejects.toMatchObject(refusal("?shared=0"));
  expect(await noticesOf("log?shared=0")).toEqual([]);
  await expect(serve(`disk://${top}/database`)).rejects.toMatchObject(refusal("lookupcache"));
  expect(existsSync(path.join(top, "database/shared-log"))).toBe(false);
});

test("a new store on an unknown FUSE driver warns once", async () => {
  mkdirSync(path.join(top, "fuse"));
  expect(await noticesOf("fuse/new")).toEqual([expect.stringContaining("locks do nothing")]);
  expect(await noticesOf("fuse/new")).toEqual([]);
});
