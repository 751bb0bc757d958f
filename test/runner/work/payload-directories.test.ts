/** Directories of dead processes are found, and those of live ones never. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  abandonedDirectories,
  PayloadDirectory,
} from "../../../src/runner/work/payload-directories.ts";
import { until } from "../../support/until.ts";

let parent: string;
beforeEach(() => {
  parent = mkdtempSync(path.join(tmpdir(), "ops-owned-"));
});
afterEach(() => rmSync(parent, { recursive: true, force: true }));

/** A directory as a killed worker leaves it: nobody holds its lock. */
async function abandoned(): Promise<string> {
  const directory = await PayloadDirectory.make(parent);
  await directory.remove();
  mkdirSync(directory.path);
  writeFileSync(path.join(directory.path, ".lock"), "");
  return directory.path;
}

test("a live owner's directory stays, a dead owner's is found", async () => {
  const live = await PayloadDirectory.make(parent);
  expect(abandonedDirectories(parent)).toEqual([]);
  const left = await abandoned();
  expect(abandonedDirectories(parent)).toEqual([left]);
  await live.remove();
});

test("a directory without a lock file is left alone, whatever its name says", async () => {
  const left = await abandoned();
  rmSync(path.join(left, ".lock"));
  renameSync(left, left.replace(/.{6}$/, "2147483646-1-abcdef"));
  expect(abandonedDirectories(parent)).toEqual([]);
});

test("a directory that was removed is made again, private and locked", async () => {
  const directory = await PayloadDirectory.make(parent);
  rmSync(parent, { recursive: true });
  await directory.restore();
  expect(statSync(directory.path).mode & 0o777).toBe(0o700);
  expect(readdirSync(directory.path)).toContain(".lock");
  expect(abandonedDirectories(parent)).toEqual([]);
  await directory.remove();
});

test("a link that has taken the directory's place is refused", async () => {
  const directory = await PayloadDirectory.make(parent);
  rmSync(directory.path, { recursive: true });
  symlinkSync(parent, directory.path);
  await expect(directory.restore()).rejects.toMatchObject({ code: "file_unwritable" });
  await directory.remove();
});

test("a directory is kept while a command still uses a payload in it", async () => {
  const left = await abandoned();
  const env = { ...process.env, LOCKD_QUEUE_PAYLOAD_PATH: path.join(left, "payload.bin") };
  const command = spawn("sleep", ["60"], { env });
  await until(() => expect(abandonedDirectories(parent)).toEqual([]));
  command.kill("SIGKILL");
  await once(command, "exit");
  expect(abandonedDirectories(parent)).toEqual([left]);
});

test("directories of another machine, and lookalikes, are left alone", async () => {
  const left = await abandoned();
  const [name = ""] = readdirSync(parent);
  renameSync(left, path.join(parent, name.replace(/^lockd-work-.{8}/, "lockd-work-00000000")));
  const elsewhere = path.join(parent, "elsewhere");
  mkdirSync(elsewhere);
  symlinkSync(elsewhere, left);
  mkdirSync(path.join(parent, "lockd-work-123456"));
  expect(abandonedDirectories(parent)).toEqual([]);
  expect(abandonedDirectories(path.join(parent, "nothing"))).toEqual([]);
});
