/** Without its contexts, a client would work on a local store of its own. */
import { fstatSync, mkdtempSync, rmSync, statSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { changeContexts } from "../../src/cli/connection/contexts.ts";

test("the contexts are synced, with each directory that was made for them", async () => {
  const top = mkdtempSync(path.join(tmpdir(), "lockd-contexts-"));
  const probe = await open(top, "r");
  await probe.close();
  const synced: number[] = [];
  const spy = vi.spyOn(Object.getPrototypeOf(probe) as FileHandle, "sync");
  spy.mockImplementation(async function (this: FileHandle) {
    synced.push(fstatSync(this.fd).ino);
  });
  onTestFinished(() => {
    spy.mockRestore();
    rmSync(top, { recursive: true });
  });
  await changeContexts({ LOCKD_CONFIG_DIR: path.join(top, "new/config") }, (before) => before);
  const names = ["new/config/contexts.json", "new/config", "new", "."];
  const inodes = names.map((name) => statSync(path.join(top, name)).ino);
  expect(synced).toEqual(expect.arrayContaining(inodes));
});
