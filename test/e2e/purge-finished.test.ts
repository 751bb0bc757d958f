/** `queue purge --finished` deletes outcomes, and no server takes it for a purge of messages. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "../../src/index.ts";
import { checkoutOf, releasesBefore } from "../support/releases.ts";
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

const tooOld = releasesBefore("0.5.0");

test.each(tooOld)("a server of %s refuses it, and keeps its messages", async (release) => {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = sandboxOfTest();
  const flags = ["--store=mem://", "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...program, "serve", ...flags]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await server.waitForStderr('"address":"http:');
  const endpoints = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire });
    const { messageId } = await lockd.enqueue(wire, "x");
    const purging = lockd.queues.purgeMessages(wire, { finished: true });
    await expect(purging).rejects.toMatchObject({ code: "server_too_old" });
    expect(await lockd.dequeue(wire, { owner: "w" })).toMatchObject({ messageId });
  }
});
