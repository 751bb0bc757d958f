/** Output files are replaced atomically: either the new content in full, or the old. */
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { replaceFile } from "../../../src/platform/files/replace-file.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(path.join(tmpdir(), "lockd-replace-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const at = (name: string): string => path.join(folder, name);

test("a new file is for its owner alone, an old one keeps its mode", async () => {
  await replaceFile(at("new"), "one");
  expect(statSync(at("new")).mode & 0o777).toBe(0o600);
  chmodSync(at("new"), 0o640);
  await replaceFile(at("new"), Buffer.from("two"));
  expect(statSync(at("new")).mode & 0o777).toBe(0o640);
  expect(readFileSync(at("new"), "utf8")).toBe("two");
});

test("content that fails midway leaves the old file", async () => {
  writeFileSync(at("file"), "old");
  const broken = (async function* () {
    yield "half";
    await Promise.resolve();
    throw new Error("the line broke");
  })();
  await expect(replaceFile(at("file"), broken)).rejects.toThrow("the line broke");
  expect(readFileSync(at("file"), "utf8")).toBe("old");
  expect(readdirSync(folder)).toEqual(["file"]);
});

test("a link stays a link: the file it names is replaced", async () => {
  mkdirSync(at("elsewhere"));
  writeFileSync(at("elsewhere/file"), "old");
  symlinkSync("elsewhere/file", at("link"));
  await replaceFile(at("link"), "new");
  expect(lstatSync(at("link")).isSymbolicLink()).toBe(true);
  expect(readFileSync(at("elsewhere/file"), "utf8")).toBe("new");
  expect(readdirSync(at("elsewhere"))).toEqual(["file"]);
});

test("a device is written directly, not replaced by a file", async () => {
  // Through a symlink, so that even broken code cannot replace the real /dev/null.
  symlinkSync("/dev/null", at("null"));
  await replaceFile(at("null"), "nothing");
  expect(lstatSync(at("null")).isSymbolicLink()).toBe(true);
  expect(readdirSync(folder)).toEqual(["null"]);
});

test.each([
  ["in no directory", "missing/file", "ENOENT: no such file or directory"],
  ["below a file", "plain/file", "ENOTDIR: not a directory"],
  ["a directory", "folder", "EISDIR: illegal operation on a directory"],
])("%s: the error names the file that was asked for", async (_what, name, reason) => {
  writeFileSync(at("plain"), "");
  mkdirSync(at("folder"));
  await expect(replaceFile(at(name), "x")).rejects.toMatchObject({
    code: "file_unwritable",
    detail: `${at(name)} cannot be written: ${reason}`,
  });
  expect(readdirSync(folder).sort()).toEqual(["folder", "plain"]);
});
