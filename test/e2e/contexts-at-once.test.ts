/** Concurrent changes to the contexts file, and lock files left by killed processes. */

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { exitCodeOf } from "../../src/cli/output/failure-report.ts";
import { withFileLock } from "../../src/cli/output/file-lock.ts";
import { until } from "../support/until.ts";
import { Place } from "./lockd-process.ts";

let place: Place;
let directory: string;
beforeEach(() => {
  place = new Place();
  directory = path.join(place.directory, "config");
});
afterEach(() => place.remove());

const added = (): string[] =>
  Object.keys(JSON.parse(readFileSync(path.join(directory, "contexts.json"), "utf8")).contexts);

const add = (name: string) => place.run(["context", "add", name, "--server", "https://a:9341"]);

/** Leaves a lock file whose modification time is `seconds` from now. */
function leaveLock(seconds: number): void {
  mkdirSync(directory, { recursive: true });
  const lock = path.join(directory, "contexts.json.lock");
  const made = Date.now() / 1_000 + seconds;
  writeFileSync(lock, "");
  utimesSync(lock, made, made);
}

test("20 processes add one each: none is lost, and nothing is left behind", async () => {
  const names = Array.from({ length: 20 }, (_, at) => `c${String(at).padStart(2, "0")}`);
  const ended = await Promise.all(names.map(add));
  expect(ended.map(({ code, stderr }) => [code, stderr])).toEqual(names.map(() => [0, ""]));
  expect(added()).toEqual(names);
  expect(readdirSync(directory)).toEqual(["contexts.json"]);
});

test("of two processes that add the same name, one is refused", async () => {
  const ended = await Promise.all(["one", "one", "one"].map(add));
  expect(ended.map(({ code }) => code).sort()).toEqual([0, 4, 4]);
  expect(added()).toEqual(["one"]);
});

test("the lock file of a killed process is removed", async () => {
  leaveLock(-60);
  const names = ["a", "b", "c"];
  expect((await Promise.all(names.map(add))).map(({ code }) => code)).toEqual([0, 0, 0]);
  expect(readdirSync(directory)).toEqual(["contexts.json"]);
});

test("a lock that is never released gives an error naming the file", async () => {
  leaveLock(60);
  let looks = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => 1_000 * looks++);
  onTestFinished(() => clock.mockRestore());
  const change = vi.fn();
  const waiting = withFileLock(path.join(directory, "contexts.json.lock"), change);
  const message = expect.stringContaining("contexts.json.lock was there for 15 s");
  await expect(waiting).rejects.toMatchObject({ code: "file_busy", message });
  expect([await waiting.catch(exitCodeOf), change.mock.calls]).toEqual([8, []]);
});

test("dry runs and lists do not wait for the lock", async () => {
  expect((await add("one")).code).toBe(0);
  leaveLock(0);
  const { code, stdout } = await place.run(["context", "remove", "one", "--dry-run"]);
  expect([code, stdout]).toEqual([0, "would remove context one\n"]);
  expect((await place.run(["context", "list"])).stdout).toContain("one");
  expect(existsSync(path.join(directory, "contexts.json.lock"))).toBe(true);
});

test("of two that find a lock stale, the slower leaves the new lock of the faster", async () => {
  leaveLock(-60);
  const lock = path.join(directory, "contexts.json.lock");
  writeFileSync(`${lock}.stale`, "");
  // One random number is drawn for each pause between attempts.
  const pauses = vi.spyOn(Math, "random");
  onTestFinished(() => pauses.mockRestore());
  const change = vi.fn();
  const slower = withFileLock(lock, change);
  expect(existsSync(lock)).toBe(true);
  leaveLock(3_600);
  rmSync(`${lock}.stale`);
  await until(() => pauses.mock.calls.length > 3 || change.mock.calls.length > 0);
  expect(change).not.toHaveBeenCalled();
  rmSync(lock);
  await slower;
  expect(change).toHaveBeenCalledOnce();
});
