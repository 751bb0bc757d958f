/** lockd in a coding agent's sandbox: calls on sockets fail, and its own streams are sockets. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const refusing = ["python3", path.join(import.meta.dirname, "refused-sockets.py")];

function confined(context: TestContext) {
  needsProgram("python3", context);
  if (process.platform !== "linux") context.skip("needs seccomp");
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  Object.assign(sandbox.env, sandbox.pathEnv());
  const start = (words: readonly string[], input = "") => {
    const options = { env: {}, input };
    return sandbox.startAs(refusing, words, options);
  };
  const appears = (name: string) => until(() => existsSync(path.join(sandbox.directory, name)));
  return { sandbox, start, appears };
}

describe.concurrent("without calls on sockets", () => {
  test("a nested command reads the run's input", async (context) => {
    const { start } = confined(context);
    const ran = await start(["run", "k", "--", "lockd", "update"], '{"a":1}').ended;
    expect(ran.code, ran.stderr).toBe(0);
    expect(JSON.parse((await start(["get", "k", "--public"]).ended).stdout)).toEqual({ a: 1 });
  });

  test("a large payload goes from standard input to a worker's output", async (context) => {
    const { start } = confined(context);
    const payload = "0123456789".repeat(200_000);
    await start(["enqueue", "q", "--file", "-"], payload).ended;
    const { code, stdout } = await start(["work", "q", "--no-wait", "--", "cat"]).ended;
    expect([code, stdout === payload]).toEqual([0, true]);
  });

  test.for(["run", "work"])("the watchdog acts after kill -9 of %s", async (verb, context) => {
    const { start, appears } = confined(context);
    await start(["enqueue", "q", "-d", "x"]).ended;
    // The first sleep may get its signal before the shell does, which must not end the script.
    const waiting = "sleep 600 & wait; sleep 600 & wait";
    const script = `trap 'touch stopped; exit' TERM; touch begun; ${waiting}`;
    const running = start([verb, "q", "--", "sh", "-c", script]);
    await appears("begun");
    running.child.kill("SIGKILL");
    await appears("stopped");
  });

  test("a signal ends a command whose input stays open", async (context) => {
    const { env } = confined(context).sandbox;
    const child = spawn("env", [...refusing, "lockd", "mcp"], { env });
    context.onTestFinished(() => void child.kill("SIGKILL"));
    child.stdin.write('{"jsonrpc":"2.0","id":1,"method":"ping"}\n');
    await once(child.stdout, "data");
    child.kill("SIGTERM");
    await until(() => child.exitCode !== null);
  });

  test("the library works on a directory", async (context) => {
    const { sandbox, start } = confined(context);
    const program = `import { openLockd } from "${new URL("../../dist/index.js", import.meta.url)}";
      const lockd = await openLockd({ store: "${sandbox.storeUrl}" });
      await lockd.enqueue("q", { a: 1 });
      await lockd.close();`;
    await sandbox.runProgram([...refusing, process.execPath, "--input-type=module", "-e", program]);
    expect((await start(["work", "q", "--no-wait", "--", "cat"]).ended).stdout).toBe('{"a":1}');
  });
});
