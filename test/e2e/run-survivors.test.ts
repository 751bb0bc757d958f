/** `lockd run` by an ordinary user whose command switches to another user, as with sudo. */
import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, copyFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { type ProcessResult, type RunningProcess, Sandbox } from "./sandbox.ts";

const sandboxes: Sandbox[] = [];
afterAll(() => {
  for (const sandbox of sandboxes) sandbox.remove();
});

/**
 * A sandbox of an ordinary user, with a program that becomes root and does not detach from its
 * parent.
 */
function userSandbox() {
  const sandbox = new Sandbox();
  sandboxes.push(sandbox);
  const { directory } = sandbox;
  const becomeRoot = path.join(directory, "become-root");
  const setpriv = execFileSync("sh", ["-c", "command -v setpriv"], { encoding: "utf8" }).trim();
  copyFileSync(setpriv, becomeRoot);
  // Only for that user: nobody else on this machine may become root through it.
  chownSync(becomeRoot, 0, 65_534);
  chmodSync(becomeRoot, 0o4750);
  chmodSync(directory, 0o777);
  mkdirSync(path.join(directory, "tmp"));
  chmodSync(path.join(directory, "tmp"), 0o777);
  const asUser = [setpriv, "--reuid=65534", "--regid=65534", "--clear-groups"];
  const env = { TMPDIR: path.join(directory, "tmp"), HOME: directory, XDG_CACHE_HOME: "" };
  const start = (words: readonly string[]): RunningProcess =>
    sandbox.startAs(asUser, words, { env });
  const run = (words: readonly string[]): Promise<ProcessResult> => start(words).ended;
  /** Writes its process id, then the time once a second, for the given duration. */
  const job = (file: string, seconds: number): readonly string[] => {
    const beat = `for i in $(seq ${seconds}); do date +%s >${file}; sleep 1; done`;
    const script = `echo $$ >${file}.pid; ${beat}`;
    return [becomeRoot, "--reuid=0", "--regid=0", "--clear-groups", "sh", "-c", script];
  };
  return { sandbox, start, run, job, file: (name: string) => path.join(directory, name) };
}

describe.concurrent("a command that runs as root", () => {
  beforeEach((context) => {
    needsProgram("setpriv", context);
    if (process.getuid?.() !== 0) context.skip("needs root");
  });

  test("keeps its key while it lives, and nobody says that it was killed", async () => {
    const { start, run, job, file } = userSandbox();
    const words = ["run", "own", "--ttl", "12s", "--"];
    // The shell can be killed, what it started cannot.
    const command = ["sh", "-c", '"$@"; exit 0', "sh", ...job(file("own"), 25)];
    const running = start([...words, ...command]);
    await until(() => existsSync(file("own")));
    running.child.kill("SIGTERM");
    await running.waitForStderr("sudo kill");
    expect(running.stderr()).not.toContain("killed\n");
    expect((await run(["run", "own", "--no-wait", "--", "true"])).code).toBe(5);
    await running.ended;
    expect((await run(["run", "own", "--no-wait", "--", "true"])).code).toBe(0);
  });

  test("keeps its key while it lives when lockd run itself is killed", async () => {
    const { start, run, job, file } = userSandbox();
    // Each renewal is a new process now, which a busy machine may take ten seconds to start.
    const running = start(["run", "orphan", "--ttl", "21s", "--", ...job(file("orphan"), 32)]);
    await until(() => existsSync(file("orphan")));
    // The command may run before lockd run has had the time to tell its watchdog the process id.
    await sleep(2_000);
    running.child.kill("SIGKILL");
    const second = await run(["run", "orphan", "--wait", "100s", "--", "date", "+%s"]);
    expect(second.code).toBe(0);
    expect(Number(second.stdout)).toBeGreaterThanOrEqual(
      Number(readFileSync(file("orphan"), "utf8")),
    );
    const pid = Number(readFileSync(`${file("orphan")}.pid`, "utf8"));
    expect(existsSync(`/proc/${pid}`)).toBe(false);
  });
});
