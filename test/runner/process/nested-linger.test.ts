/** A run reports its wait for leftovers to every command around it. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  addLingerFile,
  beginOvertime,
  reportLinger,
} from "../../../src/runner/process/nested-linger.ts";

/** Gives this process the environment of a run inside two commands, and returns their files. */
function insideTwoCommands() {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-linger-"));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true, force: true });
  });
  const files = { outer: path.join(directory, "outer"), inner: path.join(directory, "inner") };
  const env: NodeJS.ProcessEnv = {};
  addLingerFile(env, files.outer);
  addLingerFile(env, files.inner);
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  return files;
}

test.each(["outer", "inner"] as const)(
  "the %s command gets overtime for a wait, and its overtime ends further waits",
  (command) => {
    const file = insideTwoCommands()[command];
    expect(reportLinger(300)).toBe(true);
    expect(beginOvertime(file, 60_000)).toBe(300);
    expect(reportLinger(300)).toBe(false);
  },
);
