/** A server whose store fails exits if, and only if, nothing but a restart helps. */
import { execFileSync } from "node:child_process";
import { renameSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, type TestContext, test } from "vitest";
import { call } from "../server/raw-http.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

/** Longer than a server takes to notice a failure. */
const noticedMs = 2_500;

function setUp(context: TestContext) {
  needsProgram("prlimit", context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const directory = path.join(sandbox.directory, "failing");
  const start = async (...words: string[]) => {
    const where = ["--store", `disk://${directory}`, "--listen", "127.0.0.1:0"];
    const started = sandbox.start([...words, ...where], { env: { LOCKD_LOG_MODE: "json" } });
    context.onTestFinished(async () => {
      started.child.kill("SIGKILL");
      await started.ended;
    });
    await started.waitForStderr('"network":"tcp"');
    const url = /"address":"(http:[^"]+)"/.exec(started.stderr())?.[1];
    const acquire = async (key: string) => {
      const body = JSON.stringify({ key, owner: "w", ttl_seconds: 600, block_seconds: -1 });
      return (await call(`${url}/v1/acquire`, { body })).json;
    };
    return { ...started, acquire };
  };
  return { directory, start };
}

/** From now on each write of the process to a file fails. */
function breakDisk({ child }: RunningProcess): void {
  execFileSync("prlimit", ["--pid", String(child.pid), "--fsize=0"]);
}

test("a server exits without a drain, and its standby takes over", async (context) => {
  const { start } = setUp(context);
  const owner = await start("serve", "--drain-grace", "10m", "--shutdown-timeout", "11m");
  const standby = await start("serve");
  expect(await owner.acquire("held")).toMatchObject({ fencing_token: 1 });
  breakDisk(owner);
  await owner.acquire("other").catch(() => {});
  const { code, stderr } = await owner.ended;
  expect(code).toBe(8);
  expect(stderr).toMatch(/store_failed: the server has stopped, to be restarted: .*EFBIG/);
  await until(async () => (await standby.acquire("new")).fencing_token === 1);
  expect(await standby.acquire("held")).toMatchObject({ error: "waiting" });
});

test("a server without a standby does not wait for its holders either", async (context) => {
  const { start } = setUp(context);
  const server = await start("serve", "--drain-grace", "10m", "--shutdown-timeout", "11m");
  await server.acquire("held");
  breakDisk(server);
  await server.acquire("other").catch(() => {});
  expect((await server.ended).code).toBe(8);
  expect(await (await start("serve")).acquire("held")).toMatchObject({ error: "waiting" });
});

test("a server stays when its directory is gone, and makes no empty store", async (context) => {
  const { start, directory } = setUp(context);
  const server = await start("serve");
  await server.acquire("held");
  renameSync(directory, `${directory}.moved`);
  await until(async () => (await server.acquire(`${Math.random()}`)).error === "store_replaced");
  await sleep(noticedMs);
  renameSync(`${directory}.moved`, directory);
  await until(async () => (await server.acquire("new")).fencing_token === 1);
});
