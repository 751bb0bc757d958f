/** Where `fstat` refuses SQLite's descriptors, as in Deno. `test/runtimes` has the real one. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { expect, onTestFinished, test, vi } from "vitest";
import { checkOf, databaseLock, descriptorsOf } from "../../../src/platform/files/own-locks.ts";

vi.mock("node:fs", async (original) => ({
  ...(await original<typeof import("node:fs")>()),
  fstatSync() {
    throw new Error("EBADF: bad file descriptor, fstat");
  },
}));

test("without fstat, a lock is still found, and so is its loss", ({ skip }) => {
  skip(!existsSync("/proc/locks"), "needs /proc/locks");
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-own-locks-"));
  const file = path.join(directory, "locked.db");
  const db = new Database(file).exec("BEGIN EXCLUSIVE");
  const check = checkOf([databaseLock(file)]);
  onTestFinished(() => {
    check?.close();
    db.close();
    rmSync(directory, { recursive: true });
  });
  expect(descriptorsOf(file)).toHaveLength(1);
  expect(descriptorsOf(`${file}-absent`)).toEqual([]);
  expect(check?.isHeld()).toBe(true);
  readFileSync(file);
  expect(check?.isHeld()).toBe(false);
});
