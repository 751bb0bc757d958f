/** Concurrent changes to the contexts file, and holders of its lock that are paused or killed. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, readdirSync, readFileSync, utimesSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { exitCodeOf } from "../../src/api/usage-error.ts";
import { lockFileName, withFileLock } from "../../src/platform/files/file-lock.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
let directory: string;
beforeEach(() => {
  sandbox = new Sandbox();
  directory = path.join(sandbox.directory, "config");
});
afterEach(() => sandbox.remove());

const added = (): string[] =>
  Object.keys(JSON.parse(readFileSync(path.join(directory, "contexts.json"), "utf8")).contexts);

const add = (name: string) => sandbox.run(["context", "add", name, "--server", "https://a:9341"]);

/** Starts a process that takes the lock, and keeps it until it is killed or its input ends. */
async function startHolder(): Promise<ChildProcess> {
  mkdirSync(directory, { recursive: true });
  const module = new URL("../../src/platform/files/file-lock.ts", import.meta.url);
  const script = `const { withFileLock } = await import("${module}");
    await withFileLock(process.argv[1], async () => {
      console.log("held");
      await process.stdin.toArray();
    });`;
  const holder = spawn(process.execPath, ["--input-type=module", "--eval", script, directory]);
  onTestFinished(() => void holder.kill("SIGKILL"));
  await once(holder.stdout, "data");
  return holder;
}

test("20 processes add one each: none is lost, and only the lock file is left", async () => {
  const names = Array.from({ length: 20 }, (_, at) => `c${String(at).padStart(2, "0")}`);
  const ended = await Promise.all(names.map(add));
  expect(ended.map(({ code, stderr }) => [code, stderr])).toEqual(names.map(() => [0, ""]));
  expect(added()).toEqual(names);
  expect(readdirSync(directory).sort()).toEqual([lockFileName, "contexts.json"]);
});

test("of two processes that add the same name, one is refused", async () => {
  const ended = await Promise.all(["one", "one", "one"].map(add));
  expect(ended.map(({ code }) => code).sort()).toEqual([0, 4, 4]);
  expect(added()).toEqual(["one"]);
});

test("the lock ends with a holder that is killed", async () => {
  (await startHolder()).kill("SIGKILL");
  const names = ["a", "b", "c"];
  expect((await Promise.all(names.map(add))).map(({ code }) => code)).toEqual([0, 0, 0]);
  expect(readdirSync(directory).sort()).toEqual([lockFileName, "contexts.json"]);
});

test("a paused holder keeps the lock however old it is, and the error names the file", async () => {
  (await startHolder()).kill("SIGSTOP");
  const file = path.join(directory, lockFileName);
  utimesSync(file, 0, 0);
  let seconds = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => 1_000 * seconds++);
  onTestFinished(() => clock.mockRestore());
  const change = vi.fn();
  const waiting = withFileLock(directory, change);
  const message = expect.stringContaining(`another process has held ${file} for 15 s`);
  await expect(waiting).rejects.toMatchObject({ code: "file_busy", message });
  expect([await waiting.catch(exitCodeOf), change.mock.calls]).toEqual([8, []]);
});

test("a lock file that cannot be opened is named at once", async () => {
  mkdirSync(path.join(directory, lockFileName), { recursive: true });
  const { code, stderr } = await add("one");
  expect([code === 0, stderr]).toEqual([false, expect.stringMatching(/lock cannot be written/)]);
});

test("in a sticky directory each user has a lock file, which keeps no other user out", async () => {
  mkdirSync(directory);
  chmodSync(directory, 0o1777);
  await withFileLock(directory, async () => {});
  expect(readdirSync(directory)).toEqual([`${lockFileName}.${process.geteuid?.()}`]);
});

test("dry runs and lists do not wait for the lock", async () => {
  expect((await add("one")).code).toBe(0);
  await startHolder();
  const { code, stdout } = await sandbox.run(["context", "remove", "one", "--dry-run"]);
  expect([code, stdout]).toEqual([0, "would remove context one\n"]);
  expect((await sandbox.run(["context", "list"])).stdout).toContain("one");
});
