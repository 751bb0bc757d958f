/** On a file system that needs room even to overwrite, a full disk is still transient. */
import { type ChildProcess, execFileSync, fork, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, statfsSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import { type AccessMode, openStore } from "../../src/storage/open.ts";
import { needsProgram } from "../support/needs.ts";

const root = mkdtempSync(path.join(tmpdir(), "lockd-btrfs-"));
const directory = path.join(root, "mounted");

/** False where there is no Btrfs, or no right to mount one. */
const isMounted = (() => {
  const image = path.join(root, "image");
  writeFileSync(image, "");
  truncateSync(image, 200 * 1024 * 1024);
  mkdirSync(directory);
  const made = spawnSync("mkfs.btrfs", ["-q", "--mixed", image]);
  return made.status === 0 && spawnSync("mount", ["-o", "loop", image, directory]).status === 0;
})();

afterAll(() => {
  if (isMounted) execFileSync("umount", ["-l", directory]);
  rmSync(root, { recursive: true, force: true });
});

describe("on a full copy-on-write file system", () => {
  const ballast = path.join(directory, "ballast");

  /** Fills the disk except for `leaveBytes`, and flushes the kernel's cache. */
  function fill(leaveBytes: number): void {
    const { bavail, bsize } = statfsSync(directory);
    let left = bavail * bsize - leaveBytes;
    for (const block of [Buffer.alloc(1024 * 1024, "x"), Buffer.alloc(bsize, "x")]) {
      try {
        for (; left > 0; left -= block.length) writeFileSync(ballast, block, { flag: "a" });
      } catch (error) {
        expect(error).toMatchObject({ code: "ENOSPC" });
        // The reported free space differs from what can be allocated.
        left = Number.POSITIVE_INFINITY;
      }
    }
    execFileSync("sync", ["-f", directory]);
  }

  beforeEach((context) => {
    needsProgram("mkfs.btrfs", context);
    if (!isMounted) context.skip("needs a kernel with Btrfs, and the right to mount it");
    rmSync(ballast, { force: true });
  });

  test.each(["exclusive", "multi-process"] as const)(
    "in %s mode writes are refused until there is room; reads keep working",
    async (accessMode) => {
      const url = `disk://${directory}/${accessMode}`;
      const store = await openStore(url, { accessMode });
      const put = async (name: string, size: number): Promise<string> => {
        const step = { kind: "put", name, bytes: Buffer.alloc(size, "x") } as const;
        return store.apply([{ ...step, when: { kind: "any" } }]).then(
          (result) => (result.kind === "unknown" ? `unknown: ${result.cause}` : result.kind),
          (error: unknown) => String((error as { kind?: unknown }).kind),
        );
      };
      expect(await put("kept", 10)).toBe("applied");
      fill(12 * 1024 * 1024);
      const outcomes = new Set<string>();
      for (let n = 0; n < 400 && !outcomes.has("full"); n += 1) {
        outcomes.add(await put(`n/${n}`, 100_000));
      }
      fill(0);
      outcomes.add(await put("again", 100_000));
      expect([...outcomes].filter((one) => one !== "applied")).toEqual(["full"]);
      expect((await store.get("kept"))?.bytes.length).toBe(10);
      rmSync(ballast);
      execFileSync("sync", ["-f", directory]);
      expect(await put("later", 10)).toBe("applied");
      await store.close();
    },
    60_000,
  );

  test("what a killed owner acknowledged can be read", async () => {
    const store = path.join(directory, "killed");
    const owner = await storeProcess(store, "exclusive");
    owner.kill("SIGKILL");
    await once(owner, "exit");
    fill(0);
    const beside = await openStore(`disk://${store}`, { accessMode: "multi-process" });
    expect((await beside.get("k/1"))?.bytes.toString()).toBe("one");
    expect((await beside.list("", { limit: 10 })).names).toEqual(["k/1"]);
    const step = { kind: "delete", name: "k/1", when: { kind: "any" } } as const;
    await expect(beside.apply([step])).rejects.toMatchObject({ kind: "full" });
    rmSync(ballast);
    execFileSync("sync", ["-f", directory]);
    expect(await beside.apply([step])).toMatchObject({ kind: "applied" });
    expect(await beside.get("k/1")).toBeUndefined();
    await beside.close();
  });

  test.each(["exclusive", "multi-process"] as const)(
    "a process that used a store in %s mode exits normally",
    async (accessMode) => {
      const used = await storeProcess(path.join(directory, `ended-${accessMode}`), accessMode);
      fill(0);
      used.send("end");
      expect(await once(used, "exit")).toEqual([7, null]);
    },
    60_000,
  );
});

/** A process that has written to a store and to its index, and has both open. */
async function storeProcess(store: string, accessMode: AccessMode): Promise<ChildProcess> {
  const child = fork(path.join(import.meta.dirname, "store-process.ts"), [store, accessMode]);
  await once(child, "message");
  return child;
}
