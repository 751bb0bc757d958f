/** What the file adapter does beyond the suite of all adapters. */
import { readdirSync, renameSync, utimesSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test, vi } from "vitest";
import { numberedName } from "../../../../../src/features/shared-log/storage/log/log-objects.ts";
import { directoryBlobs } from "../../../../../src/features/shared-log/storage/log-directory.ts";
import { namesBelow, textAt } from "../../../../conformance/blob-suite.ts";
import { ownDirectory } from "../../../../support/test-blobs.ts";

const bytes = Buffer.from("x");
const frame = (number: number): string => numberedName("log/", number);

function opened(context: TestContext) {
  const directory = ownDirectory(context);
  return { directory, root: path.join(directory, "shared-log"), blobs: directoryBlobs(directory) };
}

test("a thousand numbers share a directory, and a listing goes on across them", async (context) => {
  const { root, blobs } = opened(context);
  for (const number of [999, 1000, 2000]) await blobs.create(frame(number), bytes);
  const groups = readdirSync(path.join(root, "log"));
  expect(groups).toHaveLength(3);
  const numbers = Array.from({ length: 1002 }, (_, at) => 999 + at);
  for (const number of numbers.slice(2, -1)) {
    writeFileSync(path.join(root, "log", groups[1] ?? "", path.basename(frame(number))), bytes);
  }
  expect((await blobs.list("log/")).next).toBeDefined();
  expect(await namesBelow(blobs, "log/")).toEqual(numbers.map(frame));
});

test("deleting removes empty directories and old temporary files only", async (context) => {
  const { directory, root, blobs } = opened(context);
  await blobs.create(frame(1), bytes);
  for (const name of ["old", "young"]) writeFileSync(path.join(root, ".tmp", name), bytes);
  utimesSync(path.join(root, ".tmp/old"), 1, 1);
  await directoryBlobs(directory).delete([frame(1)]);
  expect(readdirSync(root, { recursive: true })).toEqual([".tmp", ".tmp/young"]);

  expect(await blobs.create(frame(2), bytes)).toMatchObject({ made: true });
  expect(await textAt(blobs, frame(2))).toBe("x");
});

test("times are the file system's, also before the directory exists", async (context) => {
  const blobs = directoryBlobs(path.join(ownDirectory(context), "not/yet"));
  const trueMs = Date.now();
  vi.useFakeTimers({ toFake: ["Date"], now: trueMs + 86_400_000 });
  context.onTestFinished(() => void vi.useRealTimers());
  const answers = [await blobs.get(frame(1)), await blobs.list("log/")];
  for (const { at } of answers) expect(Math.abs(at - trueMs)).toBeLessThan(600_000);
});

test("a log that has lost its mount is neither empty nor made anew", async (context) => {
  const { root, blobs } = opened(context);
  await blobs.create(frame(1), bytes);
  renameSync(root, `${root}-away`);
  await expect(blobs.get(frame(2))).rejects.toThrow("is gone");
  await expect(blobs.create(frame(2), bytes)).rejects.toThrow("is gone");
  await expect(blobs.create(frame(2), bytes)).rejects.toMatchObject({ kind: "failed" });
});
