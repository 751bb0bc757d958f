/** Creating a directory with its parents, and failing promptly where that is impossible. */
import {
  chmodSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { makeDirectory } from "../../../src/platform/files/make-directory.ts";

let root: string;
beforeEach(() => {
  root = mkdtempSync(path.join(tmpdir(), "lockd-directory-"));
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

test("creates missing directories and leaves existing ones alone", async () => {
  const deep = path.join(root, "a", "b", "c");
  await makeDirectory(deep, 0o700);
  await makeDirectory(deep, 0o755);
  expect(statSync(deep).mode & 0o777).toBe(0o700);
  expect(statSync(path.dirname(deep)).mode & 0o777).toBe(0o700);
  await makeDirectory("/", 0o700);
});

test("accepts a link to a directory, but not a file or a dangling link", async () => {
  symlinkSync(root, path.join(root, "link"));
  await makeDirectory(path.join(root, "link", "a"), 0o700);
  expect(statSync(path.join(root, "a")).isDirectory()).toBe(true);
  writeFileSync(path.join(root, "file"), "");
  await expect(makeDirectory(path.join(root, "file"), 0o700)).rejects.toThrow(/^not a directory$/);
  await expect(makeDirectory(path.join(root, "file", "a"), 0o700)).rejects.toThrow("ENOTDIR");
  symlinkSync("nothing", path.join(root, "dangling"));
  await expect(makeDirectory(path.join(root, "dangling", "a"), 0o700)).rejects.toThrow("EEXIST");
});

test("fails instead of looping where nothing can be created", async ({ skip }) => {
  skip(process.platform !== "linux", "needs Linux");
  // Node's own recursive mkdir loops forever here.
  await expect(makeDirectory("/proc/lockd/store", 0o700)).rejects.toThrow(/ENOENT|EACCES/);
});

test("leaves no temporary directory if a group's directory cannot get its name", async () => {
  chmodSync(root, 0o2770);
  symlinkSync("nothing", path.join(root, "taken"));
  await expect(makeDirectory(path.join(root, "taken"), 0o700, "access")).rejects.toThrow("ENOTDIR");
  expect(readdirSync(root)).toEqual(["taken"]);
});
