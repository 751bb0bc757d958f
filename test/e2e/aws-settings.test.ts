import { readdirSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import type { S3Server } from "../support/s3-server.ts";
import { ownS3 } from "../support/test-blobs.ts";
import { Sandbox } from "./sandbox.ts";

test("a host that a variable chooses is named once, and is a store of its own", async (context) => {
  const one = await ownS3(context);
  const other = await ownS3(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const cache = path.join(sandbox.directory, "cache");
  const envOf = (s3: S3Server) => ({
    ...s3.env,
    AWS_CONFIG_FILE: "/dev/null",
    AWS_ENDPOINT_URL_S3: `http://${s3.host}`,
    // No request leaves this machine, should the variable be ignored.
    HTTPS_PROXY: s3.host,
    LOCKD_STORE: "aws://bucket/store?region=us-east-1",
    LOCKD_CACHE_DIR: cache,
  });
  const noteOf = (s3: S3Server): string =>
    `aws://bucket/store is at http://${s3.host}/, as AWS_ENDPOINT_URL_S3 says`;
  const run = await sandbox.run(["run", "job", "--", "true"], { env: envOf(one) });
  expect(run).toMatchObject({ code: 0, stderr: `note: ${noteOf(one)}\n` });
  for (const s3 of [one, other]) {
    const server = sandbox.start(["serve", "--listen", "127.0.0.1:0"], { env: envOf(s3) });
    await server.waitForStderr('"active":true').finally(() => server.child.kill());
    const lines = (await server.ended).stderr.trim().split("\n");
    const events = lines.map((line) => JSON.stringify(JSON.parse(line)));
    expect(events.filter((event) => event.includes(noteOf(s3)))).toHaveLength(1);
    expect(events.join()).not.toContain("set_back");
  }
  expect(readdirSync(cache).filter((name) => /^[0-9a-f]{32}$/.test(name))).toHaveLength(2);
});
