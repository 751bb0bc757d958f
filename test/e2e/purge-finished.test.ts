/** `queue purge --finished` deletes outcomes, and no messages. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const purge = ["queue", "purge", "jobs", "--finished"];

function sandboxOfTest(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

test("the command asks, counts and deletes outcomes, and leaves the messages", async () => {
  const sandbox = sandboxOfTest();
  const json = async (words: readonly string[]) =>
    JSON.parse((await sandbox.run([...words, "--json"])).stdout);
  await sandbox.run(["queue", "set", "jobs", "--keep", "1h"]);
  const done = await json(["enqueue", "jobs", "--data", "a"]);
  await sandbox.run(["work", "jobs", "--no-wait", "--", "true"]);
  const waiting = await json(["enqueue", "jobs", "--data", "b"]);
  expect((await sandbox.run(purge)).code).toBe(2);
  expect(await json([...purge, "--dry-run"])).toMatchObject({ dry_run: true, purged: 1 });
  expect((await sandbox.run([...purge, "--yes"])).stdout).toBe("purged=1\n");
  expect((await sandbox.run(["queue", "wait", "jobs", done.message_id])).code).toBe(3);
  expect((await sandbox.run(["queue", "show", "jobs", waiting.message_id])).code).toBe(0);
});
