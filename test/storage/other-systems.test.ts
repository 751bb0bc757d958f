/** Stores on the mounts of macOS, Windows and containers. What the system reports is made up. */
import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { checkFence } from "../../src/cli/lease/fence-file.ts";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { classifyFuseMount, kindAt } from "../../src/platform/files/file-systems.ts";
import { openStore, prepareLocation } from "../../src/storage/open.ts";
import { parseStoreUrl } from "../../src/storage/store-url.ts";

const system = vi.hoisted(() => ({ type: 0, mounts: "", server: "" }));

vi.mock("node:fs/promises", async (original) => {
  const fs = await original<typeof import("node:fs/promises")>();
  const isShare = (file: string): boolean => file.includes("/my share");
  async function statfs(file: string) {
    return { ...(await fs.statfs(file)), type: isShare(file) ? system.type : 26 };
  }
  async function realpath(file: string) {
    return (isShare(file) ? system.server : "") + (await fs.realpath(file));
  }
  return { ...fs, statfs, realpath };
});

vi.mock("../../src/platform/files/mount-table.ts", async (original) => {
  const table = await original<typeof import("../../src/platform/files/mount-table.ts")>();
  return { ...table, readMacMounts: async () => table.parseMacMounts(system.mounts) };
});

let top: string;
let share: string;

beforeEach(async () => {
  top = realpathSync(mkdtempSync(path.join(tmpdir(), "lockd-systems-")));
  share = path.join(top, "my share (2)");
  mkdirSync(share);
  vi.stubEnv("LOCKD_CONFIG_DIR", path.join(top, "config"));
  Object.assign(system, { type: 26, mounts: "", server: "" });
  // This also loads SQLite for the real system.
  await noticesOf("old");
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  rmSync(top, { recursive: true, force: true });
});

async function noticesOf(name: string): Promise<string[]> {
  const notices: string[] = [];
  const onNotice = (text: string) => void notices.push(text);
  const lockd = new LocalLockd({ store: `disk://${share}/${name}`, onNotice });
  await lockd.open().finally(() => lockd.close());
  return notices;
}

function runOn(platform: NodeJS.Platform): void {
  vi.spyOn(process, "platform", "get").mockReturnValue(platform);
}

function mountOnMac(words: string, volume = ""): void {
  runOn("darwin");
  system.type = 30;
  system.mounts = [
    "/dev/disk3s1s1 on / (apfs, sealed, local, read-only, journaled)",
    `//anna@nas/work on ${volume}${share} (${words})`,
    `/dev/disk5s1 on ${share.slice(0, -4)} (exfat, local)`,
  ].join("\n");
}

describe.for([
  ["smbfs", () => mountOnMac("smbfs, nodev, nosuid, mounted by anna")],
  ["nfs", () => mountOnMac("nfs, automounted", "/System/Volumes/Data")],
  [
    "a share of Docker Desktop",
    () => {
      runOn("linux");
      system.type = 0x6a656a63;
    },
  ],
] as const)("on %s", ([name, mount]) => {
  beforeEach(mount);

  test("a new store becomes a shared log", async () => {
    expect(await noticesOf("new")).toEqual([expect.stringContaining(`on ${name}, so it becomes`)]);
    expect(existsSync(`${share}/new/shared-log`)).toBe(true);
  });

  test("a database is refused, and a server converts it only when asked", async () => {
    await expect(noticesOf("old")).rejects.toThrow(/held twice.*with \?shared=1/);
    const store = `disk://${share}/old`;
    expect(await prepareLocation(store, {})).toMatchObject({ kind: "sqlite" });
    expect(await prepareLocation(`${store}?shared=1`, {})).toMatchObject({ kind: "log" });
  });

  test("a fence file works, with a warning", async () => {
    const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    const check = { file: `${share}/report`, token: 1, key: undefined, replacement: undefined };
    expect(await checkFence(check, new Date())).toMatchObject({ token: 1 });
    expect(write.mock.calls.join()).toContain("a former holder on another machine may pass");
  });
});

test("a server converts a database on NFS under Linux", async () => {
  runOn("linux");
  system.type = 0x6969;
  expect(await prepareLocation(`disk://${share}/old`, {})).toMatchObject({ kind: "log" });
});

test("virtiofs is a share of the host", () => {
  const found = classifyFuseMount("90 1 0:41 / /work rw - virtiofs mac rw", 41);
  expect(found).toMatchObject({ trait: "network", isTolerated: true });
});

test.for([
  ["exfat, local, nodev", "local"],
  ["macfuse, local, synchronous", "fuse"],
  ["AppleVirtIOFS, local", "network"],
] as const)("on macOS, a mount with (%s) counts as %s", async ([words, trait]) => {
  mountOnMac(words);
  expect(await kindAt(`${share}/new`)).toMatchObject({ trait });
});

test("a Mac that lists no mounts warns of a new store, except on its own disk", async () => {
  mountOnMac("smbfs");
  system.mounts = "";
  expect(await noticesOf("new")).toEqual([expect.stringContaining("an unknown file system")]);
  expect(await kindAt(top)).toMatchObject({ trait: "local" });
});

describe("on Windows", () => {
  beforeEach(() => runOn("win32"));

  test.for([
    ["disk:///D:/my%20data/", "D:/my data"],
    ["disk://D:/data", "D:/data"],
    ["disk://d:\\data\\lockd", "d:/data/lockd"],
    ["disk:///tmp/my-app", "C:/tmp/my-app"],
  ] as const)("%s is %s", ([url, directory]) => {
    vi.stubEnv("SystemDrive", "C:");
    expect(parseStoreUrl(url)).toMatchObject({ directory });
  });

  test.for([
    ["disk://\\\\nas\\work", "a local drive"],
    ["disk://nas/work", "a local drive"],
    ["disk://D:data", "a local drive"],
    ["disk:///D:/", "a local drive"],
    ["disk://D:\\a\\..\\b", "must not contain"],
    ["D:\\data", "write disk://D:\\data"],
  ] as const)("%s is refused", ([url, advice]) => {
    expect(() => parseStoreUrl(url)).toThrow(advice);
  });

  test("a journal and a shared log are refused by name", async () => {
    const owning = openStore(`disk://${share}/old`, { accessMode: "exclusive" });
    await expect(owning).rejects.toThrow(/journal.*native Windows/);
    await expect(noticesOf("new?shared=1")).rejects.toThrow(/shared log.*native Windows/);
  });

  test("a mapped network drive gets no new store, and its database is refused", async () => {
    expect(await noticesOf("old")).toEqual([]);
    system.server = "\\\\nas";
    await expect(noticesOf("new")).rejects.toThrow(/native Windows.*a local drive/);
    await expect(noticesOf("old")).rejects.toThrow(/on a network drive.*a local disk/);
  });
});

test("a drive letter is an ordinary name on Linux", () => {
  runOn("linux");
  expect(parseStoreUrl("disk:///C:/a\\b")).toMatchObject({ directory: "/C:/a\\b" });
});
