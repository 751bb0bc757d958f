/** Only the commands with which people begin may create a store other than the default one. */
import { existsSync, mkdirSync, readdirSync } from "node:fs";
import { beforeEach, expect, type TestContext, test, vi } from "vitest";
import { S3Server } from "../../support/s3-server.ts";
import { at, run, useAuthPlace } from "../auth/auth-sandbox.ts";

useAuthPlace();
beforeEach(() => void vi.stubEnv("LOCKD_CACHE_DIR", at("../cache")));

const runLine = (line: string, store: string) => {
  const [id = "", ...words] = line.split(" ");
  return run(id, ...words, "--store", store);
};

const missing = expect.stringContaining("there is no store at");

test.each([
  ["get k", 8],
  ["status k", 8],
  ["ls", 8],
  ["release k --force", 8],
  ["queue:ls --json", 8],
  ["queue:pause jobs", 8],
  ["queue:purge jobs --yes", 8],
  ["txn:list", 8],
  ["tc:list", 8],
  ["check:queue jobs", 3],
  ["doctor", 1],
])("`%s` fails on a missing directory, and creates nothing", async (line, code) => {
  for (const option of ["", "?shared=1"]) {
    const ended = await runLine(line, `disk://${at("../typo")}${option}`);
    expect([ended.code, ended.stdout + ended.stderr]).toEqual([code, missing]);
  }
  expect([at("../typo"), at("")].filter(existsSync)).toEqual([]);
});

test("an empty directory is no store, until a first command has made it one", async () => {
  mkdirSync(at("../empty"));
  const store = `disk://${at("../empty")}`;
  expect(await runLine("queue:ls", store)).toMatchObject({ code: 8, stderr: missing });
  expect(readdirSync(at("../empty"))).toEqual([]);
  expect(await runLine("enqueue jobs -d x", store)).toMatchObject({ code: 0, stderr: "" });
  expect((await runLine("queue:ls", store)).stdout).toContain("jobs");
});

test.each(["acquire k", "schedule:add nightly @daily --queue jobs -d x", "dequeue jobs --no-wait"])(
  "`%s` begins a store that is missing",
  async (line) => {
    const { stderr } = await runLine(line, `disk://${at("../new")}`);
    expect(existsSync(at("../new/lockd.db")), stderr).toBe(true);
  },
);

test("any command creates the default store, however it is spelled, and one in memory", async () => {
  for (const store of [`disk://${at("store")}/`, "mem://"]) {
    expect(await runLine("status k", store)).toMatchObject({ code: 0, stderr: "" });
  }
  expect(existsSync(at("store/lockd.db"))).toBe(true);
});

async function ownBucket(context: TestContext): Promise<S3Server> {
  const s3 = await S3Server.start();
  context.onTestFinished(() => s3.stop());
  for (const [name, value] of Object.entries(s3.env)) vi.stubEnv(name, value);
  return s3;
}

test("a missing store in a bucket gets no write, not even a probe", async (context) => {
  const s3 = await ownBucket(context);
  const verbs = new Set<string>();
  s3.before = ({ verb }) => void verbs.add(verb);
  expect(await runLine("status k", s3.url())).toMatchObject({ code: 8, stderr: missing });
  expect(await runLine("doctor", s3.url())).toMatchObject({ code: 1, stdout: missing });
  expect([...verbs].sort()).toEqual(["get", "list"]);
  expect((await runLine("enqueue jobs -d x", s3.url())).code).toBe(0);
  expect((await runLine("status k", s3.url())).code).toBe(0);
});
