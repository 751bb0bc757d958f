/** Unique keys, outcomes and schedules on the command line. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

test("a unique key: a replace says so, and a redrive names the letter it skips", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const run = sandbox.run.bind(sandbox);
  const put = ["enqueue", "keyed", "--unique", "k", "--max-attempts", "1"];
  const { message_id: dead } = JSON.parse((await run([...put, "a", "--json"])).stdout);
  expect((await run([...put, "b", "--replace"])).stdout).toBe(
    `message_id=${dead} attempts=0 max_attempts=1 duplicate=true replaced=true\n`,
  );
  await run(["work", "keyed", "--no-wait", "--", "false"]);
  await run(["enqueue", "keyed", "--jsonl", "-"], { input: '{"payload":"c","unique":"k"}' });
  const { code, stderr } = await run(["queue", "dlq", "redrive", "keyed", "--all"]);
  expect([code, stderr]).toEqual([4, expect.stringContaining(`${dead} (unique key "k" is taken`)]);
});

test("a schedule is run by hand, and its job's result or failure is waited for", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const run = sandbox.run.bind(sandbox);
  const runNow = async () => JSON.parse((await run(["schedule", "run", "sum", "--json"])).stdout);
  const work = ["work", "q", "--no-wait", "--permanent-exit", "9", "--", "sh", "-c"];
  await run(["queue", "set", "q", "--keep", "1h"]);
  await run(["schedule", "add", "sum", "0 0 29 2 *", "-q", "q", "--no-overlap", "--ttl=1h", "5"]);
  const { message_id: done } = await runNow();
  expect(await runNow()).toEqual({ queue: "q", message_id: done, outcome: "skipped" });
  await run([...work, 'cat >"$LOCKD_QUEUE_RESULT_FILE"']);
  expect(await run(["queue", "wait", "q", done])).toMatchObject({ code: 0, stdout: "5\n" });
  const { message_id: dead } = await runNow();
  await run([...work, "exit 9"]);
  const failed = await run(["queue", "wait", "q", dead]);
  expect([failed.code, failed.stderr]).toEqual([1, expect.stringContaining("job_dead")]);
  expect((await run(["schedule", "ls"])).stdout).toMatch(/Z +dead +-\n$/);
});
