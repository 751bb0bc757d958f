/** On macOS only F_FULLFSYNC empties the drive's cache. These tests check that lockd asks for it. */
import { constants, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import Database from "better-sqlite3";
import { expect, onTestFinished, test, vi } from "vitest";
import { openLockd } from "../../../src/index.ts";
import { systemFiles } from "../../../src/storage/disk/journal/segment-file.ts";
import { ownDirectory } from "../../support/test-blobs.ts";

vi.mock("node:fs/promises", { spy: true });

test("every connection that may write or checkpoint a store's database has fullfsync", async (context) => {
  const store = `disk://${ownDirectory(context)}/store`;
  const settings: unknown[] = [];
  const { close } = Database.prototype;
  const spy = vi.spyOn(Database.prototype, "close").mockImplementation(function (
    this: Database.Database,
  ) {
    if (this.open && !this.readonly && !this.memory && !this.name.includes(".lockd-verify"))
      settings.push(this.pragma("fullfsync", { simple: true }));
    return close.call(this);
  });
  onTestFinished(() => spy.mockRestore());
  for (const n of [1, 2]) {
    await using lockd = await openLockd({ store });
    await lockd.modify("k", () => ({ n }));
  }
  expect(new Set(settings)).toEqual(new Set([1]));
});

test.for([
  { platform: "darwin", dsync: 0, calls: ["write", "synced", "acknowledged"] },
  { platform: "linux", dsync: constants.O_DSYNC, calls: ["write", "acknowledged"] },
] as const)("on $platform, a write of the journal makes $calls", async (expected, context) => {
  const file = `${ownDirectory(context)}/segment`;
  writeFileSync(file, "....");
  const platform = vi.spyOn(process, "platform", "get").mockReturnValue(expected.platform);
  const segment = await systemFiles.openSynced(file).finally(() => platform.mockRestore());
  onTestFinished(() => segment.close());
  const { lastCall, results } = vi.mocked(open).mock;
  const handle: FileHandle = await results.at(-1)?.value;
  const calls: string[] = [];
  const [write, sync] = [handle.write.bind(handle), handle.sync.bind(handle)];
  handle.write = ((...args: [Uint8Array]) =>
    write(...args).finally(() => calls.push("write"))) as never;
  handle.sync = () => sync().finally(() => calls.push("synced"));
  expect(await segment.write(Buffer.from("ab"), 0, 1)).toBe(2);
  calls.push("acknowledged");
  expect(calls).toEqual(expected.calls);
  expect(Number(lastCall?.[1]) & constants.O_DSYNC).toBe(expected.dsync);
});
