/** The built library under Deno and Bun, with Node.js as the control. */
import { existsSync, writeFileSync } from "node:fs";
import path from "node:path";
import { beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { type RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { serverBundle } from "../features/query/storage/indexed-store.ts";
import { freshDatabase } from "../support/postgres.ts";
import { install, servicesHome } from "../support/services.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";

// Deno and Bun would download a package that they do not find.
const runtimes = {
  Deno: [path.join(servicesHome, "deno/node_modules/deno/deno"), "run", "-A", "--cached-only"],
  Bun: [path.join(servicesHome, "bun/node_modules/.bin/bun"), "--no-install"],
  "Node.js": [process.execPath],
};
const program = path.join(import.meta.dirname, "program.mjs");

beforeAll(async () => {
  await Promise.all(["deno", "bun"].map(install));
});

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
  // Deno would look for updates, and Bun would report crashes.
  Object.assign(sandbox.env, { DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" });
  onTestFinished(() => sandbox.remove());
});

function killAtEnd({ child, ended }: RunningProcess): void {
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
  });
}

async function run(runtime: readonly string[], ...words: string[]): Promise<unknown> {
  const started = sandbox.startProgram([...runtime, program, ...words]);
  killAtEnd(started);
  const { code, stdout, stderr } = await started.ended;
  expect(code, stderr).toBe(0);
  return JSON.parse(stdout);
}

describe.each(Object.entries(runtimes))("%s", (_name, runtime) => {
  const everyday = { state: { n: 2 }, keys: ["twice"], result: { doubled: 42 } };

  test("has leases, queries and typed jobs on a directory", async () => {
    expect(await run(runtime, "everyday", sandbox.storeUrl)).toEqual(everyday);
  });

  test("has them on PostgreSQL", async (context) => {
    const { url } = await freshDatabase(context);
    expect(await run(runtime, "everyday", url)).toEqual(everyday);
  });

  test("has them through a server", async () => {
    const server = await sandbox.serve();
    killAtEnd(server);
    expect(await run(runtime, "everyday", server.url)).toEqual(everyday);
  });

  test("loses no commit when the program drops its file locks", async ({ skip }) => {
    skip(!existsSync("/proc/locks"), "needs /proc/locks");
    expect(await run(runtime, "loseLocks", sandbox.storeUrl, process.execPath)).toEqual({ n: 5 });
  });
});

test("Deno and Node.js share an encrypted directory", async () => {
  const bundle = path.join(temporaryDirectory(), "server.pem");
  writeFileSync(bundle, await serverBundle(), { mode: 0o600 });
  Object.assign(sandbox.env, { STORE_BUNDLE: bundle });
  for (const [at, name] of (["Node.js", "Deno", "Node.js"] as const).entries()) {
    expect(await run(runtimes[name], "count", sandbox.storeUrl, "1", "1")).toEqual({ n: at + 1 });
  }
});

test("the three runtimes count exactly on one directory", async () => {
  const count = (runtime: string[]) => run(runtime, "count", sandbox.storeUrl, "3", "60");
  await Promise.all(Object.values(runtimes).map(count));
  expect(await run(runtimes["Node.js"], "count", sandbox.storeUrl, "1", "0")).toEqual({ n: 180 });
});
