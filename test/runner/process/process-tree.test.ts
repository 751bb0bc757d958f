/** Finding a command's processes where their mark cannot be read, as on a system without /proc. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { expect, test, vi } from "vitest";
import { hasProc } from "../../../src/runner/process/process-table.ts";
import {
  leftovers,
  type ProcessTree,
  runLeasesVariable,
  sendTo,
  signalLeftovers,
  signalTree,
} from "../../../src/runner/process/process-tree.ts";
import { psTable } from "../../../src/runner/process/ps.ts";
import { needsProgram } from "../../support/needs.ts";
import { until } from "../../support/until.ts";

test("a process that was signalled is still found when its parent has died", async (context) => {
  const parent = spawn("sh", ["-c", `sh -c 'trap "" TERM; echo $$; exec sleep 600'; exit 0`]);
  const child = Number(String((await once(parent.stdout, "data"))[0]));
  context.onTestFinished(() => void sendTo(child, "SIGKILL"));
  const tree: ProcessTree = {
    leaseId: "unmarked",
    scope: "tree",
    pid: parent.pid,
    seen: new Map(),
  };
  signalTree(tree, "SIGTERM");
  await once(parent, "exit");
  expect(leftovers(tree, new Set()).map(({ pid }) => pid)).toEqual([child]);
});

test.for([0, 100_000])(
  "an orphan is found in the middle of exec, with %i more bytes of environment",
  async (bytes, context) => {
    if (!hasProc()) context.skip("needs /proc");
    const leaseId = randomUUID();
    const env = { PATH: process.env.PATH, FILL: "x".repeat(bytes), [runLeasesVariable]: leaseId };
    const again = `kill -0 ${process.pid} && exec sh -c "$0" "$0"`;
    const child = spawn("sh", ["-c", again, again], { env, stdio: "ignore" });
    context.onTestFinished(() => void child.kill("SIGKILL"));
    await once(child, "spawn");
    // The wait for it must not run out on a busy machine.
    const clock = vi.spyOn(performance, "now").mockReturnValue(0);
    context.onTestFinished(() => clock.mockRestore());
    const outsiders = new Set<number>();
    for (let round = 0; round < 100; round += 1) {
      const found = leftovers({ leaseId, scope: "tree", pid: undefined }, outsiders);
      expect(found.map(({ pid }) => pid)).toEqual([child.pid]);
    }
  },
);

test("ps gives the start time by which such a process is recognized", async (context) => {
  needsProgram("ps", context);
  const child = spawn("sleep", ["600"]);
  context.onTestFinished(() => void child.kill());
  const found = await until(() => psTable().find(({ pid }) => pid === child.pid) ?? false);
  expect(found).toMatchObject({ parent: process.pid, name: "sleep" });
  expect(found.startTime).toBeGreaterThan(0);
  vi.stubEnv("TZ", "America/St_Johns");
  context.onTestFinished(() => void vi.unstubAllEnvs());
  expect(psTable().find(({ pid }) => pid === child.pid)?.startTime).toBe(found.startTime);
});

test.for([false, true])("leftovers are resumed unless overdue: %s", (isOverdue, context) => {
  const kill = vi.spyOn(process, "kill").mockReturnValue(true);
  context.onTestFinished(() => kill.mockRestore());
  const pid = 2 ** 30;
  signalLeftovers({ leaseId: "late", scope: "group", pid, isOverdue: () => isOverdue }, "SIGCONT");
  const resumed = kill.mock.calls.filter(([, signal]) => signal === "SIGCONT");
  expect(resumed).toEqual(isOverdue ? [] : [[-pid, "SIGCONT"]]);
});
