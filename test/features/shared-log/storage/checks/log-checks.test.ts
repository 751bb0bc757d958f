/** `verify store` on buckets and shared directories. */

import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test, vi } from "vitest";
import { verifyText } from "../../../../../src/features/diagnostics/cli/verify-output.ts";
import type {
  StoreReport,
  VerifyOptions,
} from "../../../../../src/features/diagnostics/storage/verify.ts";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import { type AccessMode, openStore } from "../../../../../src/storage/open.ts";
import { blobsAt, ownS3 } from "../../../../support/test-blobs.ts";

async function bucket(context: TestContext) {
  const s3 = await ownS3(context);
  const settings = { env: s3.env };
  return {
    s3,
    verify: (options: VerifyOptions = {}, url = s3.url()) =>
      verifyStore(url, { log: { settings }, ...options }),
    async filled(accessMode: AccessMode) {
      const log = { ports: { blobs: await blobsAt(s3.url(), settings) } };
      const store = await openStore(s3.url(), { accessMode, log });
      for (const name of ["x/1", "x/2", "x/3"]) {
        await store.apply([{ kind: "put", name, bytes: Buffer.of(1), when: { kind: "any" } }]);
      }
      return store;
    },
  };
}

const failures = ({ checks }: StoreReport) =>
  checks.filter(({ ok }) => !ok).map(({ name }) => name);

const check = ({ checks }: StoreReport, name: string) => checks.find((one) => one.name === name);

test("an empty bucket passes and stays empty", async (context) => {
  const { s3, verify } = await bucket(context);
  expect(verifyText(await verify()).replaceAll(s3.host, "HOST")).toBe(
    `Store: s3://HOST/bucket/store
Provider: s3
Endpoint: HOST (insecure:true)
Bucket/Container: bucket
Prefix: store
AccessKey: tester (has_secret:true source:LOCKD_S3_ACCESS_KEY_ID)

✔ BucketExists
✔ ListObjects
✔ PutObject
✔ GetObject
✔ ConditionalPut
✔ ClockSkew
✔ LifecycleRules
✔ StoredData: nothing is stored yet
✔ DeleteObjects
Storage verification succeeded.
`,
  );
  expect(s3.objects.size).toBe(0);
});

test("a large log is read into a temporary file, which is deleted", async (context) => {
  const { s3, verify, filled } = await bucket(context);
  const store = await filled("multi-process");
  const bytes = randomBytes(600_000);
  await store.apply([{ kind: "put", name: "x/large", bytes, when: { kind: "any" } }]);
  await store.close();
  const temporary = mkdtempSync(path.join(tmpdir(), "lockd-checks-"));
  vi.stubEnv("TMPDIR", temporary);
  context.onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(temporary, { recursive: true });
  });
  const blobs = await blobsAt(s3.url(), { env: s3.env });
  let atTheEnd: string[] = [];
  vi.spyOn(blobs, "delete").mockImplementation(async () => {
    atTheEnd = readdirSync(temporary, { recursive: true, encoding: "utf8" });
  });
  expect(failures(await verify({ log: { ports: { blobs } } }))).toEqual([]);
  expect(atTheEnd).toContainEqual(expect.stringMatching(/lockd\.db$/));
  expect(readdirSync(temporary)).toEqual([]);
});

test("the log is read beside its owner, and a gap in it is named", async (context) => {
  const { s3, verify, filled } = await bucket(context);
  const owner = await filled("exclusive");
  expect(await verify()).toMatchObject({ passed: true, log: { owner: { alive: true } } });
  await owner.close();
  await (await filled("multi-process")).close();
  const [gone = ""] = [...s3.objects.keys()].filter((key) => key.includes("/log/")).slice(-2);
  // So that the gap is wider than what is read ahead.
  const last = [...s3.objects].findLast(([key]) => key.includes("/log/"));
  for (const key of [gone, last?.[0] ?? ""]) s3.objects.delete(key);
  s3.objects.set("store/log/000000000000900", { bytes: Buffer.of(1), written: s3.nowMs() });
  const report = await verify();
  expect(failures(report)).toEqual(["StoredData"]);
  expect(check(report, "StoredData")?.error).toContain(`${gone} is missing`);
});

test("a failure does not stop later checks, and AWS gets a policy", async (context) => {
  const { s3, verify } = await bucket(context);
  s3.ignoresConditions = true;
  s3.lifecycle =
    "<Rule><ID>cold</ID><Status>Enabled</Status><Transition><Days>9</Days>" +
    "<StorageClass>GLACIER</StorageClass></Transition></Rule>";
  s3.before = ({ verb }) => (verb === "delete" ? { status: 403, code: "AccessDenied" } : undefined);
  const report = await verify({}, s3.awsUrl());
  expect(failures(report)).toEqual(["ConditionalPut", "LifecycleRules", "DeleteObjects"]);
  expect(verifyText(report)).toMatch(
    /: cold\n {2}fix: remove that rule.*needs s3:DeleteObject.*IAM policy:.*:::bucket\/store\/\*/s,
  );
});

test("versions without expiry and unreadable rules are warnings", async (context) => {
  const { s3, verify } = await bucket(context);
  s3.versioning = "Enabled";
  const rules = async () => check(await verify(), "LifecycleRules");
  expect(await rules()).toMatchObject({ ok: true, warning: expect.stringMatching(/versioning/) });
  s3.lifecycle =
    "<Rule><Status>Enabled</Status><NoncurrentVersionExpiration><NoncurrentDays>1" +
    "</NoncurrentDays></NoncurrentVersionExpiration><Expiration><ExpiredObjectDeleteMarker>" +
    "true</ExpiredObjectDeleteMarker></Expiration></Rule>";
  expect(await rules()).toEqual({ name: "LifecycleRules", ok: true });
  s3.before = ({ verb }) => (verb === "lifecycle" ? { status: 403, code: "Denied" } : undefined);
  expect(await rules()).toMatchObject({ ok: true, warning: expect.stringMatching(/be read/) });
});

test("an interrupted check removes its probes, and old ones of others", async (context) => {
  const { s3, verify } = await bucket(context);
  const probe = (name: string, ageMs: number) =>
    s3.objects.set(`store/lockd-diagnostics/${name}`, {
      bytes: Buffer.of(1),
      written: s3.nowMs() - ageMs,
    });
  probe("killed", 3_600_000);
  probe("running", 5_000);
  probe("log/of-another-store", 3_600_000);
  const stop = new AbortController();
  s3.after = ({ verb }) => void (verb === "create" && stop.abort(new Error("interrupted")));
  await expect(verify({ signal: stop.signal })).rejects.toThrow("interrupted");
  expect([...s3.objects.keys()]).toEqual([
    "store/lockd-diagnostics/running",
    "store/lockd-diagnostics/log/of-another-store",
  ]);
});

test("a store that never responds fails within the time limit", async (context) => {
  const { s3, verify } = await bucket(context);
  s3.before = () => "hang";
  const { checks } = await verify({ msMax: 100 });
  expect(checks[0]).toMatchObject({ ok: false, error: expect.stringMatching(/respond in time/) });
  expect(checks.at(-1)?.error).toBe("not tried, as BucketExists failed");
});

test("checking an empty shared directory does not make it a store", async (context) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-verify-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  utimesSync(mkdtempSync(path.join(directory, ".lockd-verify-killed")), 0, 0);
  const { checks, passed } = await verifyStore(`disk://${directory}?shared=1`);
  expect(checks.map(({ name }) => name).join(" ")).toBe(
    "RootExists RootWritable ConditionalPut ClockSkew MountOptions StoredData Cleanup",
  );
  expect({ passed, left: readdirSync(directory) }).toEqual({ passed: true, left: [] });
});
