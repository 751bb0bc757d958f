import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { lostBytes } from "../../../src/runner/process/raw-bytes.ts";
import {
  type SpawnArguments,
  spawnArgumentsOf,
} from "../../../src/runner/process/spawn-arguments.ts";

const directory = mkdtempSync(path.join(tmpdir(), "lockd-spawn-"));
afterAll(() => rmSync(directory, { recursive: true }));

const env = { PATH: `${directory}:/usr/bin:/bin` };
const plain = { ignored: [], openFilesMax: undefined };
const nohup = { ignored: [1], openFilesMax: undefined };

function output(spawning: SpawnArguments): string {
  return spawnSync(spawning.file, spawning.args, { env: spawning.env, encoding: "latin1" }).stdout;
}

test("no shell is started where nothing has to be restored", () => {
  expect(spawnArgumentsOf(["ls", "é"], env, plain)).toEqual({ file: "ls", args: ["é"], env });
});

test("every byte of an argument arrives, and so do the arguments around it", () => {
  const bytes = Array.from({ length: 255 }, (_, at) => at + 1);
  const word = String.fromCharCode(...bytes.map((byte) => (byte < 128 ? byte : 0xdc00 + byte)));
  const around = ["", "\\c'%s\\0101", "*", "$(id)\n\n"];
  const printed = output(spawnArgumentsOf(["printf", "[%s]", word, ...around], env, plain));
  expect(printed).toBe(`[${[String.fromCharCode(...bytes), ...around].join("][")}]`);
});

test.each([true, false])("variables of any name survive the shell (bash: %s)", (hasBash) => {
  writeFileSync(path.join(directory, "a=b"), "#!/bin/bash\nenv", { mode: 0o755 });
  const spawning = spawnArgumentsOf(["a=b"], { ...env, "db.url": "a b" }, nohup, () => hasBash);
  expect(output(spawning).split("\n")).toContain("db.url=a b");
  expect(spawning.args.join().includes("a b")).toBe(!hasBash);
});

test.each([
  ["missing", undefined, 0, "command_not_started", "missing: not found"],
  ["data", "", 0o644, "command_not_executable", "data: permission denied"],
  ["dos", "#!/bin/sh\r\n", 0o755, "command_not_started", "Windows line ends"],
  ["old", "#! /no/python2 -u\n", 0o755, "command_not_started", "interpreter /no/python2 is not"],
])("the command %j fails before a shell can hide why", (name, text, mode, code, reason) => {
  if (text !== undefined) writeFileSync(path.join(directory, name), text, { mode });
  expect(() => spawnArgumentsOf([name], env, nohup)).toThrow(
    expect.objectContaining({ code, message: expect.stringContaining(reason) }),
  );
});

test("a script without #! runs, and a file that cannot be run does not hide a later one", () => {
  writeFileSync(path.join(directory, "bare"), "echo bare", { mode: 0o755 });
  writeFileSync(path.join(directory, "printf"), "", { mode: 0o644 });
  expect(output(spawnArgumentsOf(["bare"], env, nohup))).toBe("bare\n");
  expect(output(spawnArgumentsOf(["printf", "later"], env, nohup))).toBe("later");
});

test("bytes that could not be read again are refused", () => {
  expect(() => spawnArgumentsOf(["ls", `caf${lostBytes}`], env, plain)).toThrow("is not UTF-8");
});
