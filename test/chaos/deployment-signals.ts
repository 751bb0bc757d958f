/**
 * Restarts of `lockd work` by a signal to all its processes, in the orders of pm2 and systemd. Each
 * job finishes, although a single failure would make it a dead letter.
 */
import assert from "node:assert/strict";
import { openLockd } from "../../src/index.ts";
import { processTable } from "../../src/runner/process/process-table.ts";
import { sendTo } from "../../src/runner/process/process-tree.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { until } from "../support/until.ts";

const jobsPerRestart = 12;

/** At a signal, a job exits with 0, exits with 1, or dies. */
const script = `job=$(cat)
[ $((job % 3)) = 2 ] || trap "exit $((job % 3))" INT TERM
echo "begun $job"
sleep 0.$((job % 4))5 && echo "finished $job"`;

/** The ids of the processes below `pid`: children before their parents, and the oldest first. */
function descendantsOf(pid: number, table = processTable()): number[] {
  const children = table.filter(({ parent }) => parent === pid);
  children.sort((left, right) => left.startTime - right.startTime || left.pid - right.pid);
  return children.flatMap((child) => [...descendantsOf(child.pid, table), child.pid]);
}

/** @returns a summary @throws when a job is lost or has failed */
export async function signalWholeTrees(restarts: number): Promise<string> {
  const sandbox = new Sandbox();
  const lockd = await openLockd({ store: sandbox.storeUrl });
  const words = ["work", "jobs", "--concurrency", "4", "--close-timeout", "10m"];
  const start = (flags: string[]) => sandbox.start([...words, ...flags, "--", "sh", "-c", script]);
  const linesOf = (text: string, word: string) => text.match(RegExp(`${word} \\d+`, "g")) ?? [];
  let worker: ReturnType<typeof start> | undefined;
  let output = "";
  let jobs = 0;
  try {
    for (let restart = 0; restart < restarts; restart += 1) {
      for (let added = 0; added < jobsPerRestart; added += 1) {
        await lockd.enqueue("jobs", String(++jobs), { maxAttempts: 1 });
      }
      worker = start(restart % 4 < 2 ? [] : ["--transaction"]);
      const { child, stdout, ended } = worker;
      const begun = Math.random() * jobsPerRestart;
      await until(() => linesOf(stdout(), "begun").length > begun);
      const pid = Number(child.pid);
      const below = descendantsOf(pid);
      if (restart % 2 === 0) for (const target of [...below, pid]) sendTo(target, "SIGINT");
      else for (const target of [pid, ...below]) sendTo(target, "SIGTERM");
      const { code, stderr } = await ended;
      assert.equal(code, 0, stderr);
      output += stdout();
    }
    worker = start(["--no-wait"]);
    output += (await worker.ended).stdout;
    assert.deepEqual(await Array.fromAsync(lockd.queues.list()), [], "jobs that are left or dead");
    assert.equal(new Set(linesOf(output, "finished")).size, jobs, "jobs that have finished");
    const repeats = linesOf(output, "begun").length - jobs;
    return `${restarts} signals to all processes: ${jobs} jobs, ${repeats} repeats, no failure`;
  } finally {
    worker?.child.kill("SIGKILL");
    await lockd.close();
    sandbox.remove();
  }
}
