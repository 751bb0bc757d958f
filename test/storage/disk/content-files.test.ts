/** Large bodies: syncs that begin while a body is still being written. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, describe, expect, test, vi } from "vitest";
import { ContentFiles } from "../../../src/storage/disk/content-files.ts";
import { errnoOf } from "./journal/journal-fixture.ts";

const cleanUps: (() => void)[] = [];
afterEach(() => {
  vi.restoreAllMocks();
  for (const cleanUp of cleanUps.splice(0).reverse()) cleanUp();
});

function directoryOf(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-content-"));
  cleanUps.push(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

async function* megabytes(count: number): AsyncGenerator<Uint8Array> {
  for (let n = 0; n < count; n += 1) yield Buffer.alloc(1024 * 1024, n);
}

/** The prototype of all file handles. */
async function handlesOf(directory: string): Promise<FileHandle> {
  const probe = await open(directory, "r");
  await probe.close();
  return Object.getPrototypeOf(probe) as FileHandle;
}

/** Counts the syncs of files, and lets one of them fail. */
async function watchSyncs(directory: string, failing: number): Promise<() => number> {
  const prototype = await handlesOf(directory);
  const original = prototype.datasync;
  let calls = 0;
  vi.spyOn(prototype, "datasync").mockImplementation(async function (this: FileHandle) {
    calls += 1;
    if (calls === failing) throw errnoOf("EIO");
    await original.call(this);
  });
  return () => calls;
}

async function textOf(content: ContentFiles, name: string): Promise<string> {
  const found = await content.read(name);
  if (found === undefined) return "absent";
  const sizes = new Map<number, number>();
  for await (const chunk of found.body) {
    for (const byte of chunk) sizes.set(byte, (sizes.get(byte) ?? 0) + 1);
  }
  return [...sizes.values()].map((size) => size / 1024 / 1024).join(" ");
}

test("a long body is synced while it is written, and at its end", async () => {
  const directory = directoryOf();
  const calls = await watchSyncs(directory, 0);
  const content = new ContentFiles(directory);
  await content.write("long", megabytes(9));
  expect(calls()).toBeGreaterThan(1);
  expect(await textOf(content, "long")).toBe("1 1 1 1 1 1 1 1 1");
});

test("a failed background sync fails the body: no later sync would report it", async () => {
  const directory = directoryOf();
  const calls = await watchSyncs(directory, 1);
  const content = new ContentFiles(directory);
  await expect(content.write("long", megabytes(6))).rejects.toMatchObject({ kind: "failed" });
  expect(calls()).toBe(1);
  expect(await textOf(content, "long")).toBe("absent");
  expect(readdirSync(path.join(directory, "content", "tmp"))).toEqual([]);
});

test("a source that breaks during an early sync leaves nothing", async () => {
  const directory = directoryOf();
  const content = new ContentFiles(directory);
  const breaking = async function* () {
    yield* megabytes(5);
    throw new RangeError("source broke");
  };
  await expect(content.write("long", breaking())).rejects.toThrow("source broke");
  expect(await textOf(content, "long")).toBe("absent");
  expect(readdirSync(path.join(directory, "content", "tmp"))).toEqual([]);
});

test("lent chunks share one buffer", async () => {
  const content = new ContentFiles(directoryOf());
  await content.write("long", megabytes(3));
  const found = await content.read("long");
  const memories = new Set<ArrayBufferLike>();
  let size = 0;
  for await (const chunk of found?.body.lent?.() ?? []) {
    memories.add(chunk.buffer);
    size += chunk.length;
  }
  expect(size).toBe(3 * 1024 * 1024);
  expect(memories.size).toBe(1);
  await found?.body.close();
});

test("a failed write frees its buffers only when they are no longer in use", async () => {
  const directory = directoryOf();
  const prototype = await handlesOf(directory);
  const { promise: broke, resolve: breakNow } = Promise.withResolvers<void>();
  const lengths: number[] = [];
  vi.spyOn(prototype, "write").mockImplementation(async (bytes: unknown) => {
    breakNow();
    await new Promise((resolve) => setTimeout(resolve, 20));
    const { length } = bytes as Uint8Array;
    lengths.push(length);
    return { bytesWritten: length, buffer: "" };
  });
  const breaking = async function* () {
    yield Buffer.alloc(1024 * 1024);
    await broke;
    throw new RangeError("source broke");
  };
  const content = new ContentFiles(directory);
  await expect(content.write("long", breaking())).rejects.toThrow("source broke");
  expect(lengths).toEqual([1024 * 1024]);
});

test("a body whose size cannot be read is closed again", async () => {
  const directory = directoryOf();
  const content = new ContentFiles(directory);
  await content.write("one", megabytes(1));
  const handles: FileHandle[] = [];
  vi.spyOn(await handlesOf(directory), "stat").mockImplementation(async function (
    this: FileHandle,
  ) {
    handles.push(this);
    throw errnoOf("EIO");
  });
  await expect(content.read("one")).rejects.toMatchObject({ kind: "failed" });
  expect(handles.map(({ fd }) => fd)).toEqual([-1]);
});

test("a listing removes uploads that stopped a day ago, and no others", async () => {
  const directory = directoryOf();
  const temporaries = path.join(directory, "content", "tmp");
  mkdirSync(temporaries, { recursive: true });
  for (const hours of [23, 25]) {
    // No process has this id.
    const file = path.join(temporaries, `99999999-${hours}`);
    const written = new Date(Date.now() - hours * 3_600_000);
    writeFileSync(file, "half");
    utimesSync(file, written, written);
  }
  await new ContentFiles(directory).list("", { limit: 1 });
  expect(readdirSync(temporaries)).toEqual(["99999999-23"]);
});

test("a listing works although a leftover cannot be removed", async () => {
  const directory = directoryOf();
  const leftover = path.join(directory, "content", "tmp", "folder");
  mkdirSync(leftover, { recursive: true });
  utimesSync(leftover, 0, 0);
  expect((await new ContentFiles(directory).list("", { limit: 1 })).names).toEqual([]);
});

test("a new owner spares the upload of a process that it cannot see", async () => {
  const directory = directoryOf();
  const temporaries = path.join(directory, "content", "tmp");
  mkdirSync(temporaries, { recursive: true });
  writeFileSync(path.join(temporaries, "99999999-running"), "half");
  await new ContentFiles(directory).clean(Date.now());
  expect(readdirSync(temporaries)).toEqual(["99999999-running"]);
});

describe("a deleted body", () => {
  async function withBody() {
    const directory = directoryOf();
    const content = new ContentFiles(directory);
    await content.write("one", megabytes(1));
    return { content, kept: path.join(directory, "content", "kept") };
  }

  test("is retained for a snapshot whose process cannot be seen", async () => {
    const { content } = await withBody();
    const retained = await content.retainDeleted();
    vi.spyOn(process, "kill").mockImplementation(() => {
      throw errnoOf("ESRCH");
    });
    await content.delete("one");
    const found = await retained.read("one");
    await found?.body.close();
    expect(found?.size).toBe(1024 * 1024);
    await retained.close();
  });

  test("is retained under a name that older releases take for a living process", async () => {
    const { content, kept } = await withBody();
    const retained = await content.retainDeleted();
    expect(readdirSync(kept)).toEqual([expect.stringMatching(/^0-[\w-]+$/)]);
    await retained.close();
    expect(readdirSync(kept)).toEqual([]);
  });

  test("is not retained for a snapshot whose lock is free", async () => {
    const { content, kept } = await withBody();
    mkdirSync(path.join(kept, "0-killed"), { recursive: true });
    writeFileSync(path.join(kept, "0-killed", "lock.db"), "");
    await content.delete("one");
    expect(readdirSync(kept)).toEqual([]);
  });

  test("is retained for a day for a snapshot without a lock", async () => {
    const { content, kept } = await withBody();
    const snapshot = path.join(kept, "99999999-old");
    mkdirSync(snapshot, { recursive: true });
    await content.delete("one");
    expect(readdirSync(snapshot)).toContainEqual(expect.stringMatching(/^[0-9a-f]{64}$/));
    const yesterday = new Date(Date.now() - 25 * 3_600_000);
    utimesSync(path.join(snapshot, "seen"), yesterday, yesterday);
    await content.list("", { limit: 1 });
    expect(readdirSync(kept)).toEqual([]);
  });
});
