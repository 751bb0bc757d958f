/** Directories of dead processes are found, and those of live ones never. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { procEntry } from "../../../src/runner/process/process-tree.ts";
import {
  abandonedDirectories,
  makePayloadDirectory,
} from "../../../src/runner/work/payload-directories.ts";
import { until } from "../../support/until.ts";

let parent: string;
beforeEach(() => {
  parent = mkdtempSync(path.join(tmpdir(), "ops-owned-"));
});
afterEach(() => rmSync(parent, { recursive: true, force: true }));

/** The id and start time of a process that has since exited. */
async function deadProcess(): Promise<string> {
  const child = spawn("sleep", ["60"]);
  const name = `${child.pid}-${procEntry(child.pid ?? 0)?.startTime}`;
  child.kill("SIGKILL");
  await once(child, "exit");
  return name;
}

/** A directory as that process would have made it. */
async function abandoned(owner?: string): Promise<string> {
  const own = await makePayloadDirectory(parent);
  const name = own.replace(/\d+-\d+(?=-.{6}$)/, owner ?? (await deadProcess()));
  renameSync(own, name);
  return name;
}

test("a live owner's directory stays, a dead owner's is found", async () => {
  await makePayloadDirectory(parent);
  expect(abandonedDirectories(parent)).toEqual([]);
  const left = await abandoned();
  expect(abandonedDirectories(parent)).toEqual([left]);
});

test("another process with the same id is not the owner", async () => {
  const left = await abandoned(`${process.pid}-1`);
  expect(abandonedDirectories(parent)).toEqual([left]);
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
