/** `namespace set retention`, and what the last release makes of a store that has had one. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "../../src/index.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const turnOn = ["namespace", "set", "retention", "1s"];
const serving = ["--disable-mtls", "--disable-storage-encryption", "--drain-grace=0s"];

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

function stopAtEnd<Running extends RunningProcess>(running: Running): Running {
  onTestFinished(async () => {
    running.child.kill();
    await running.ended;
  });
  return running;
}

async function lastProgram(): Promise<readonly string[]> {
  return [process.execPath, path.join(await checkoutOf(lastRelease), "bin/lockd.js")];
}

test("the command sets, shows and ends a retention", async () => {
  const sandbox = newSandbox();
  const set = await sandbox.run(["namespace", "set", "retention", "30d", "-n", "orders"]);
  expect(set).toMatchObject({ code: 0, stderr: "" });
  expect(JSON.parse(set.stdout)).toMatchObject({ retention_seconds: 30 * 86_400 });
  const zero = await sandbox.run(["namespace", "set", "retention", "0s", "-n", "orders"]);
  expect(zero).toMatchObject({ code: 2, stderr: expect.stringContaining("or none") });
  const shown = await sandbox.run(["namespace", "get", "-n", "orders", "--output", "text"]);
  expect(shown.stdout).toContain("Retention: 30d\n");
  const off = await sandbox.run(["namespace", "set", "retention", "none", "-n", "orders"]);
  expect([off.stderr, JSON.parse(off.stdout).retention_seconds]).toEqual(["", undefined]);
});

test("a server deletes a key, and a command of the last release goes on above its token", async () => {
  const sandbox = newSandbox();
  const { url } = stopAtEnd(await sandbox.serve([...serving, "--sweeper-interval=100ms"]));
  const target = ["--server", url, "--disable-mtls"];
  expect((await sandbox.run([...turnOn, ...target])).code).toBe(0);
  await using lockd = createClient({ endpoints: url });
  const key = "order";
  const last = await lockd.withLease(key, async ({ fencingToken }) => fencingToken);
  await until(async () => (await lockd.describe(key)).updatedAt === undefined);
  const words = [...(await lastProgram()), "acquire", key, "--json", ...target];
  expect(JSON.parse((await sandbox.runProgram(words)).stdout).fencing_token).toBe(last + 1);
});

test("the last release goes on above the token of a deleted key, also in a restored backup", async () => {
  const sandbox = newSandbox();
  const program = await lastProgram();
  const old = (...words: string[]) => sandbox.runProgram([...program, ...words]);
  const server = stopAtEnd(await sandbox.serve([...serving, "--sweeper-interval=100ms"]));
  const target = ["--server", server.url, "--disable-mtls"];
  expect((await sandbox.run([...turnOn, ...target])).code).toBe(0);
  await using lockd = createClient({ endpoints: server.url });
  const last = await lockd.withLease("k", async ({ fencingToken }) => fencingToken);
  await until(async () => (await lockd.describe("k")).updatedAt === undefined);
  expect(await sandbox.run(["backup", "new.backup", ...target])).toMatchObject({ code: 0 });
  server.child.kill();
  await server.ended;

  const restored = `disk://${sandbox.directory}/restored`;
  expect(await old("restore", "new.backup", "--store", restored)).toMatchObject({ code: 0 });
  for (const store of [sandbox.storeUrl, restored]) {
    const { stdout } = await old("acquire", "k", "--json", "--store", store);
    expect(JSON.parse(stdout).fencing_token).toBeGreaterThan(last);
  }
});
