/** The built program on a real S3 service. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { realBucket } from "../support/services.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

test("runs on MinIO exclude each other, with growing tokens and one state", async (context) => {
  const { url, env } = await realBucket("minio", context);
  // Fails if another run is inside, and holds the lease for as long as a command takes.
  const job = `mkdir inside && echo "$LOCKD_CLIENT_FENCING_TOKEN" >>tokens &&
    ${sandbox.command} set /runs++ && rmdir inside`;
  const words = ["run", "job", "--store", url, "--ttl", "5m", "--", "sh", "-c", job];
  const runs = await Promise.all([1, 2, 3].map(() => sandbox.run(words, { env })));
  expect(runs).toMatchObject([{ code: 0 }, { code: 0 }, { code: 0 }]);
  expect((await sandbox.runProgram(["cat", "tokens"])).stdout).toBe("1\n2\n3\n");
  const { stdout } = await sandbox.run(["get", "job", "--public", "--store", url], { env });
  expect(JSON.parse(stdout)).toEqual({ runs: 3 });
});

test("a wrong secret and a missing bucket are named, and nothing runs", async (context) => {
  const { url, env } = await realBucket("minio", context);
  const run = (store: string, more: object = {}) =>
    sandbox.run(["run", "job", "--store", store, "--", "echo", "ran"], {
      env: { ...env, ...more },
    });
  const refused = await run(url, { LOCKD_S3_SECRET_ACCESS_KEY: "mistyped-secret" });
  expect(refused).toMatchObject({ code: 8, stdout: "" });
  expect(refused.stderr).toContain("the access key or its secret is wrong");
  expect(refused.stderr).not.toContain("mistyped-secret");
  const missing = await run(url.replace(/lockd-[\w-]+/, "absent"));
  expect(missing).toMatchObject({ code: 8, stdout: "" });
  expect(missing.stderr).toContain("there is no bucket absent; create it first");
});
