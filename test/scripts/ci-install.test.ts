/** `.ci/install` as a program, with a stand-in for the script that installs one thing. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { needsProgram } from "../support/needs.ts";

const root = path.join(import.meta.dirname, "../..");

/** Runs a copy of it. `steps` are branches of a shell's `case` on the name to install. */
function install(steps: string, env: NodeJS.ProcessEnv = {}) {
  const tree = mkdtempSync(path.join(tmpdir(), "lockd-install-"));
  onTestFinished(() => rmSync(tree, { recursive: true }));
  for (const name of [".ci/install", "test/support/releases.json"]) {
    cpSync(path.join(root, name), path.join(tree, name));
  }
  mkdirSync(path.join(tree, "scripts"));
  const script = `#!/bin/sh\ncase $2 in ${steps} esac\n`;
  writeFileSync(path.join(tree, "scripts/service.sh"), script, { mode: 0o755 });
  return spawnSync(path.join(tree, ".ci/install"), {
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "pipe", "pipe"],
    encoding: "utf8",
    timeout: 50_000,
  });
}

test("a step that stalls is ended and named, and the later steps run", (context) => {
  needsProgram("timeout", context);
  // Like npm, the download outlives SIGTERM. It keeps the test's pipe open until it is killed.
  const download = "(trap '' TERM; exec sleep 60 >&3)";
  const steps = `minio) echo downloading; ${download} ;; pnpm) echo refused; exit 7 ;;`;
  const result = install(steps, { TEST_INSTALL_SECONDS: "5" });
  expect(result.error).toBeUndefined();
  expect(result).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(
      new RegExp(
        "^downloading\n.*could not install minio: it did not finish within 5 s\n" +
          "refused\ncould not install pnpm: it ended with exit code 7\n$",
        "s",
      ),
    ),
  });
}, 60_000);

test("a process that a step leaves running holds nothing up", (context) => {
  needsProgram("timeout", context);
  const steps = "pgbouncer) (while [ -e scripts ]; do sleep 0.1; done) 3>&- & ;;";
  expect(install(steps)).toMatchObject({ status: 0, stderr: "" });
}, 60_000);
