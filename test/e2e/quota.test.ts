/** A full quota is a full disk, although neither Node.js nor SQLite has a code for it. */
import { readdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { quota } from "../support/quota.ts";
import { until } from "../support/until.ts";
import { type ProcessResult, Sandbox } from "./sandbox.ts";

const mebibyte = 1024 * 1024;

/** The file with which lockd finds out whether SQLite has met a quota. */
const probe = "/.lockd-quota-";

function setUp(context: TestContext, query = "") {
  const limited = quota(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const directory = path.join(limited.directory, "store");
  Object.assign(sandbox.env, limited.env, { LOCKD_STORE: `disk://${directory}${query}` });
  const enqueue = (bytes = 10): Promise<ProcessResult> =>
    sandbox.run(["queue", "enqueue", "jobs", "--file", "-"], { input: "x".repeat(bytes) });
  const ready = async (): Promise<number> => {
    const { stdout, stderr } = await sandbox.run(["queue", "ls"]);
    return Number(/ jobs +(\d+)/.exec(stdout)?.[1] ?? expect.fail(stderr));
  };
  return { limited, sandbox, directory, enqueue, ready };
}

function expectQuota({ code, stderr }: ProcessResult, error: string): void {
  expect(stderr).toMatch(RegExp(`^lockd: ${error}: .*EDQUOT: disk quota exceeded`, "m"));
  expect(stderr).not.toMatch(/unknown/i);
  expect(code).not.toBe(0);
}

test.for([
  ["SQLite's WAL", "", `-wal|${probe}`, 10],
  ["a large payload", "", "/content/", mebibyte],
  ["a shared directory", "?shared=1", "", 10],
] as const)("a command at the quota: %s", async ([, query, only, bytes], context) => {
  const { limited, directory, enqueue, ready } = setUp(context, query);
  await enqueue();
  limited.limit(0, { only });
  expectQuota(await enqueue(bytes), "store_full");
  expect(await ready()).toBe(1);
  limited.lift();
  expect(await enqueue(bytes)).toMatchObject({ code: 0 });
  expect(await ready()).toBe(2);
  expect(readdirSync(directory).join()).not.toContain("quota");
});

test("the reserve lets commands read and purge when another program has filled the quota", async (context) => {
  const { limited, sandbox, enqueue, ready } = setUp(context);
  await enqueue();
  writeFileSync(path.join(limited.directory, "other"), Buffer.alloc(mebibyte));
  limited.limit(limited.usedBytes());
  expect(await ready()).toBe(1);
  expect(await sandbox.run(["queue", "purge", "jobs", "--yes"])).toMatchObject({ code: 0 });
});

test("a device that fails SQLite's writes is no quota, and one that recovers is not noticed", async (context) => {
  const { limited, enqueue, ready } = setUp(context);
  await enqueue();
  limited.limit(0, { code: "EIO", only: "-wal", times: 32 });
  const { stderr } = await enqueue();
  expect(stderr).toContain("disk I/O error");
  expect(stderr).not.toMatch(/store_full|EDQUOT/);
  // As when another thread frees the quota before the probe.
  limited.limit(0, { only: "-wal", times: 31 });
  expect(await enqueue()).toMatchObject({ code: 0 });
  expect(await ready()).toBe(2);
});

test("a stale handle in a shared directory is transient", async (context) => {
  const { limited, enqueue } = setUp(context, "?shared=1");
  await enqueue();
  limited.limit(0, { code: "ESTALE", times: 1 });
  expect(await enqueue()).toMatchObject({ code: 0 });
});

test("queries work while the index meets the quota", async (context) => {
  const { limited, sandbox } = setUp(context);
  const set = (key: string) => sandbox.runScript(`lockd run ${key} -- lockd update -d '{"n":1}'`);
  const query = ["query", "/n=1"];
  expect(await set("first")).toMatchObject({ code: 0 });
  await sandbox.run(query);
  limited.limit(0, { only: `/index/|${probe}` });
  expect(await set("second")).toMatchObject({ code: 0 });
  const { code, stdout } = await sandbox.run(query);
  expect([code, stdout]).toEqual([0, expect.stringMatching(/first.*second/s)]);
});

test("backup, restore and standard output name the quota", async (context) => {
  const { limited, sandbox, enqueue } = setUp(context);
  await enqueue(mebibyte);
  await sandbox.run(["backup", "whole"]);
  const target = path.join(limited.directory, "target");
  limited.limit(0, { only: "/target" });
  expectQuota(await sandbox.runScript(`lockd queue ls > ${target}.txt`), "output_failed");
  const restore = ["restore", "whole", "--store", `disk://${target}`];
  expectQuota(await sandbox.run(restore), "store_(full|unusable)");
  limited.limit(0, { only: "copy" });
  expectQuota(await sandbox.run(["backup", `${target}-copy`]), "file_unwritable");
  limited.lift();
  expect(await sandbox.run(restore)).toMatchObject({ code: 0 });
});

test.for([
  ["journal", "/journal/"],
  ["checkpoints", `/lockd.db|${probe}`],
  ["whole directory", ""],
] as const)("a server outlasts a quota on its %s", async ([, only], context) => {
  const { limited, sandbox, enqueue, ready } = setUp(context);
  const server = sandbox.start(["serve", "--listen", "127.0.0.1:0"]);
  context.onTestFinished(() => void server.child.kill("SIGKILL"));
  await server.waitForStderr('"network":"unix"');
  await enqueue();
  const url = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1];
  const messages = Array.from({ length: 100 }, () => ({ payload: "x".repeat(6_000) }));
  let acknowledged = 1;
  const send = async (): Promise<{ error?: string }> => {
    const response = await fetch(`${url}/v1/x/queue/enqueue-many`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ queue: "jobs", messages }),
    });
    if (response.ok) acknowledged += messages.length;
    return (await response.json()) as { error?: string };
  };
  limited.limit(only === "" ? limited.usedBytes() + 20 * mebibyte : 0, { only });
  let result = await send();
  for (let round = 0; round < 300 && result.error === undefined; round += 1) result = await send();
  expect(result).toMatchObject({
    error: "store_full",
    detail: expect.stringContaining("quota exceeded"),
  });
  limited.lift();
  await until(async () => (await send()).error === undefined);
  server.child.kill("SIGKILL");
  await server.ended;
  expect(await ready()).toBe(acknowledged);
});
