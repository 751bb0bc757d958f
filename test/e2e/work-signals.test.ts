/** `lockd work` when a process manager signals more than the worker. */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { exists, processTable } from "../../src/runner/process/process-table.ts";
import { sendTo } from "../../src/runner/process/process-tree.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";
import { withoutProc } from "./without-proc.ts";

const working = "echo $$ >>begun; until [ -e go ]; do sleep 0.05; done";
const trapping = (code: number) => `trap 'exit ${code}' TERM; ${working}`;
const cure = /treekill: false.*KillMode=mixed/;
const givenBack = [{ ready: 1, dead: 0, delayed: 0, inFlight: 0 }];

/** A worker in the middle of a job that a single failure would make a dead letter. */
async function busyWorker(context: TestContext, words: string, script: string, env = {}) {
  const sandbox = new Sandbox();
  const lockd = await openLockd({ store: sandbox.storeUrl });
  const file = (name: string): string => path.join(sandbox.directory, name);
  await lockd.enqueue("q", "x", { maxAttempts: 1 });
  const command = words.startsWith("work") ? ["--", "sh", "-c", script] : ["--exec", script];
  const flags = ["--close-timeout", "10m", "--store", sandbox.storeUrl];
  const running = sandbox.start([...words.split(" "), ...flags, ...command], { env });
  context.onTestFinished(async () => {
    running.child.kill("SIGKILL");
    await lockd.close();
    sandbox.remove();
  });
  const begun = () => readFileSync(file("begun"), "utf8").match(/\d+/g)?.map(Number) ?? [];
  const job = await until(() => begun()[0] ?? false);
  const worker = Number(running.child.pid);
  const watchdog = () =>
    until(() => {
      const children = processTable().filter(({ parent, zombie }) => parent === worker && !zombie);
      return children.find(({ pid, group }) => pid === group && pid !== job)?.pid ?? false;
    });
  return {
    ...running,
    job,
    worker,
    watchdog,
    begun,
    go: () => writeFileSync(file("go"), ""),
    left: () => Array.fromAsync(lockd.queues.list()),
  };
}

describe.concurrent("a signal to all processes", () => {
  test.for([
    ["work q --quiet", trapping(0), {}],
    ["work q", trapping(0), { NODE_OPTIONS: withoutProc }],
    ["work q --transaction", trapping(0), {}],
    ["work q --linger forever", `(${working}) & exit 0`, {}],
    ["work q --concurrency 2", working, {}],
    ["work q --permanent-exit 65", trapping(65), {}],
    ["subscribe q", trapping(0), {}],
  ] as const)("gives the job back: %s, %s, %j", async ([words, script, env], context) => {
    const busy = await busyWorker(context, words, script, env);
    for (const pid of [await busy.watchdog(), -busy.job, busy.worker]) sendTo(pid, "SIGTERM");
    const { code, stderr } = await busy.ended;
    expect([code, cure.test(stderr)]).toEqual([0, script.includes("exit 0")]);
    expect([await busy.left(), busy.begun()]).toMatchObject([givenBack, [busy.job]]);
  });

  test("is noticed although the watchdog is paused", async (context) => {
    const busy = await busyWorker(context, "work q", trapping(0));
    const watchdog = await busy.watchdog();
    sendTo(watchdog, "SIGSTOP");
    for (const pid of [busy.worker, watchdog, -busy.job]) sendTo(pid, "SIGTERM");
    await busy.ended;
    expect(await busy.left()).toMatchObject(givenBack);
  });
});

describe.concurrent("other signals", () => {
  test("to the worker alone: the job is acked, even with a paused watchdog", async (context) => {
    const busy = await busyWorker(context, "work q", working);
    sendTo(await busy.watchdog(), "SIGSTOP");
    sendTo(busy.worker, "SIGTERM");
    await busy.waitForStderr("ending");
    busy.go();
    expect([(await busy.ended).code, await busy.left()]).toEqual([0, []]);
  });

  test("to the command alone: the job has failed", async (context) => {
    const busy = await busyWorker(context, "work q --max 1", working);
    sendTo(busy.job, "SIGTERM");
    await busy.ended;
    expect(await busy.left()).toMatchObject([{ dead: 1 }]);
  });

  test("to watchdogs alone, also as they start: only that job runs again", async (context) => {
    const busy = await busyWorker(context, "work q --max 2", working);
    const first = await busy.watchdog();
    sendTo(first, "SIGKILL");
    await until(() => !exists(first));
    for (let sent = 0; sent < 20; sent += 1) sendTo(await busy.watchdog(), "SIGTERM");
    busy.go();
    expect([(await busy.ended).code, await busy.left(), busy.begun().length]).toEqual([0, [], 2]);
  });

  test("a SIGHUP under nohup changes nothing", async (context) => {
    const busy = await busyWorker(context, "work q --max 1", working, { LOCKD_INHERITED: "1 -" });
    for (const pid of [await busy.watchdog(), -busy.job, busy.worker]) sendTo(pid, "SIGHUP");
    busy.go();
    expect([(await busy.ended).code, await busy.left()]).toEqual([0, []]);
  });
});
