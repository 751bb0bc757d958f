/** `verify store` and `serve` on a read-only mount, and on a directory without working locks. */
import { mkdirSync, readdirSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import type { StoreReport } from "../../src/features/diagnostics/storage/verify.ts";
import { brokenLocks } from "../support/broken-locks.ts";
import { mountTmpfs, remountReadOnly } from "../support/own-file-system.ts";
import { type ProcessResult, Sandbox } from "./sandbox.ts";

function setUp(context: TestContext) {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const directory = path.join(sandbox.directory, "volume");
  mkdirSync(directory);
  return { sandbox, directory, url: `disk://${directory}` };
}

async function createStore(sandbox: Sandbox, url: string): Promise<void> {
  expect(await sandbox.run(["acquire", "k", "--store", url])).toMatchObject({ code: 0 });
}

/** Stops a server as soon as it owns the store, so that a wrong start does not hang the test. */
function serve(sandbox: Sandbox, url: string, env: object = {}): Promise<ProcessResult> {
  const server = sandbox.start(["serve", "--listen", "127.0.0.1:0", "--store", url], { env });
  server.waitForStderr('"active":true').then(
    () => server.child.kill(),
    () => {},
  );
  return server.ended;
}

function expectRefusal({ code, stderr }: ProcessResult, cause: string): void {
  expect(stderr).toMatch(RegExp(`^lockd: store_unusable: .*/volume.*${cause}`, "m"));
  expect(stderr).not.toContain('"listening"');
  expect(code).toBe(8);
}

describe.for(["empty", "with a store"])("a directory, %s", (content) => {
  test.for([
    ["disk store", ""],
    ["shared log", "?shared=1"],
  ])("on a read-only mount is refused as a %s", async ([, query], context) => {
    const { sandbox, directory, url } = setUp(context);
    const store = `${url}${query}`;
    const unmount = mountTmpfs(directory, "size=64m") ?? context.skip("needs the right to mount");
    context.onTestFinished(unmount);
    if (content !== "empty") await createStore(sandbox, store);
    remountReadOnly(directory);

    const { code, stdout } = await sandbox.run(["verify", "store", "--store", store]);
    expect(stdout).toMatch(/^✘ RootWritable: .*read-only file system/m);
    expect(stdout).not.toMatch(/^✘(?!.*(read-only file system|not tried))/m);
    expect(code).toBe(11);
    const refused = await serve(sandbox, store);
    expectRefusal(refused, "read-only file system");
    if (query === "") expect(refused.stderr).toMatch(/make \S+ writable.*has other locks/);
  });

  test("as a read-only home gets the advice to make ~/.lockd writable", async (context) => {
    const { sandbox, directory, url } = setUp(context);
    const unmount = mountTmpfs(directory, "size=64m") ?? context.skip("needs the right to mount");
    context.onTestFinished(unmount);
    if (content !== "empty") await createStore(sandbox, `${url}/.lockd/store`);
    remountReadOnly(directory);
    const env = { HOME: directory, LOCKD_CONFIG_DIR: undefined };
    const refused = await sandbox.run(["run", "k", "--", "true"], { env });
    expectRefusal(refused, "make ~/.lockd writable");
    expect(refused.stderr).not.toMatch(/name another|set HOME/);
  });

  test.for(["fail", "do nothing"] as const)("whose locks %s is refused", async (fault, context) => {
    const { sandbox, directory, url } = setUp(context);
    const env = brokenLocks(fault, directory, context);
    if (content !== "empty") await createStore(sandbox, url);
    const before = readdirSync(directory);

    const verified = await sandbox.run(["verify", "store", "--json", "--store", url], { env });
    const { checks } = JSON.parse(verified.stdout) as StoreReport;
    // No other check has run into the same fault and waited for a lock.
    expect(checks.filter(({ error }) => error && !error.startsWith("not tried"))).toMatchObject([
      {
        name: "LockSupport",
        error: expect.stringContaining(`locks ${fault}`),
        fix: expect.stringContaining("?shared=1"),
      },
    ]);
    expect(verified.code).toBe(11);
    expectRefusal(await serve(sandbox, url, env), `file locks ${fault}`);
    if (fault === "fail") {
      expectRefusal(await sandbox.run(["acquire", "j", "--store", url], { env }), "locks fail");
    }
    expect(readdirSync(directory).filter((name) => name !== "owner.db")).toEqual(before);
  });
});

test.for(["fail", "do nothing"] as const)(
  "where locks %s, the shared log that the refusal suggests works",
  async (fault, context) => {
    const { sandbox, directory, url } = setUp(context);
    const env = brokenLocks(fault, directory, context);
    expectRefusal(await serve(sandbox, url, env), "shared=1");
    const shared = `${url}?shared=1`;
    const run = (...words: string[]) => sandbox.run([...words, "--store", shared], { env });
    expect(await serve(sandbox, shared, env)).toMatchObject({ code: 0 });
    expect(await run("acquire", "k")).toMatchObject({ code: 0 });
    expect(await run("verify", "store")).toMatchObject({ code: 0 });
  },
);

test("where locks fail, a store cannot be converted to a shared log", async (context) => {
  const { sandbox, directory, url } = setUp(context);
  const env = brokenLocks("fail", directory, context);
  await createStore(sandbox, url);
  expectRefusal(await serve(sandbox, `${url}?shared=1`, env), "file locks fail");
});
