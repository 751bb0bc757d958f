import { appendFileSync, linkSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { CommitWatcher } from "../../../src/storage/disk/commit-watcher.ts";
import { openStore } from "../../../src/storage/open.ts";
import { until } from "../../support/until.ts";

function newDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-commits-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

function watching(directory: string, readVersion: () => number | undefined) {
  const file = path.join(directory, "lockd.db");
  const read = vi.fn(readVersion);
  const changed = vi.fn();
  const watcher = new CommitWatcher(file, read, changed);
  onTestFinished(() => watcher.close());
  return { read, changed, writeWal: () => writeFileSync(`${file}-wal`, "frames") };
}

test("a commit is reported although its sync ends long after its write", async () => {
  let version = 1;
  const { read, changed, writeWal } = watching(newDirectory(), () => version);
  writeWal();
  await until(() => read.mock.calls.length >= 3);
  expect(changed).not.toHaveBeenCalled();
  version = 2;
  await until(() => changed.mock.calls.length > 0);
});

test("a commit is reported where the directory cannot be watched", async () => {
  let version = 1;
  const { changed } = watching(path.join(newDirectory(), "missing"), () => version);
  version = 2;
  await until(() => changed.mock.calls.length > 0);
});

test("while the version cannot be read, a write to the WAL counts as a commit", async () => {
  const { changed, writeWal } = watching(newDirectory(), () => {
    throw new Error("busy");
  });
  writeWal();
  await until(() => changed.mock.calls.length > 0);
});

test("a store reports its own commits and those of others", async () => {
  const url = `disk://${newDirectory()}/store`;
  const own = await openStore(url, { accessMode: "multi-process" });
  const other = await openStore(url, { accessMode: "multi-process" });
  const changed = vi.fn();
  const watcher = own.watch?.(changed);
  onTestFinished(async () => {
    watcher?.close();
    await Promise.all([own.close(), other.close()]);
  });
  const step = { kind: "put", name: "a", bytes: Buffer.from("1"), when: { kind: "any" } } as const;
  for (const writer of [own, other]) {
    changed.mockClear();
    await writer.apply([step]);
    await until(() => changed.mock.calls.length > 0);
  }
});

test("events are followed again after one has been reported", async () => {
  const { changed, writeWal } = watching(newDirectory(), () => undefined);
  for (const count of [1, 2]) {
    writeWal();
    await until(() => changed.mock.calls.length >= count);
  }
});

test("a write that the directory does not report is noticed, also in a replaced WAL", async () => {
  const directory = newDirectory();
  const { changed } = watching(directory, () => undefined);
  for (const name of ["first", "replacement"]) {
    // Linux reports a write through another link only for the file, as macOS does with any write.
    const link = path.join(newDirectory(), name);
    writeFileSync(link, "");
    linkSync(link, path.join(directory, name));
    changed.mockClear();
    renameSync(path.join(directory, name), path.join(directory, "lockd.db-wal"));
    await until(() => changed.mock.calls.length > 0);
    changed.mockClear();
    appendFileSync(link, "frames");
    await until(() => changed.mock.calls.length > 0);
  }
});
