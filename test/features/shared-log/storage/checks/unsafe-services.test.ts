/** Services that lockd refuses or warns of, and the rights that it asks for. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { verifyText } from "../../../../../src/features/diagnostics/cli/verify-output.ts";
import { verifyStore } from "../../../../../src/features/diagnostics/storage/verify.ts";
import { serviceWarning } from "../../../../../src/features/shared-log/storage/checks/bucket-checks.ts";
import { mountOptions } from "../../../../../src/features/shared-log/storage/checks/shared-directory-checks.ts";
import { parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { ownS3 } from "../../../../support/test-blobs.ts";

test.for([
  "gs://bucket/prefix",
  "GCS://bucket?hush=1",
  "https://storage.googleapis.com/bucket",
  "s3://storage.googleapis.com/bucket",
  "s3://Storage.GoogleAPIs.com.:443/bucket",
  "s3://bucket.storage.googleapis.com/bucket?path-style=0",
  "s3://storage.europe-west3.rep.googleapis.com/bucket",
  "s3://europe-west3-storage.googleapis.com/bucket",
  "s3://storage.cloud.google.com/bucket",
  "aws://bucket?region=auto&endpoint=https://storage.googleapis.com/",
])("%s is refused as Google Cloud Storage", (url) => {
  expect(() => parseStoreUrl(url)).toThrow("Google Cloud Storage is not supported");
  expect(() => parseStoreUrl(url)).not.toThrow("hush");
});

test.for([
  "s3://notgoogleapis.com/bucket",
  "s3://storage.googleapis.com.example.test/bucket",
  "s3://minio:9000/storage.googleapis.com",
])("%s is not taken for Google", (url) => {
  expect(parseStoreUrl(url).kind).toBe("s3");
});

test.for([
  ["https://t3.storage.dev", "locks", "Tigris"],
  ["https://locks.fly.storage.tigris.dev:443", "locks", "Tigris"],
  ["https://a.mrap.accesspoint.s3-global.amazonaws.com", "locks", "multi-region access point"],
  ["https://s3.eu-north-1.amazonaws.com", "mfzwi23gnjvgw.mrap", "multi-region access point"],
  ["https://acc-secondary.blob.core.windows.net", "locks", "secondary region"],
  ["https://acc.blob.core.windows.net", "my-secondary", undefined],
  ["https://s3.eu-north-1.amazonaws.com", "tigris.dev", undefined],
  ["https://minio-secondary.example.test", "locks", undefined],
] as const)("%s with the bucket %s warns of %s", async ([origin, bucket, what]) => {
  const warnings = (await serviceWarning({ origin, bucket })).map(({ warning }) => warning);
  expect(warnings).toEqual(what === undefined ? [] : [expect.stringContaining(what)]);
});

test("MinIO is warned of unless it reports a single drive", async (context) => {
  let quorum = 1;
  const server = createServer((_, response) => {
    response.writeHead(200, { "x-minio-write-quorum": quorum }).end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.onTestFinished(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  expect(await serviceWarning({ origin, bucket: "b", isMinio: true })).toEqual([]);
  quorum = 3;
  expect(await serviceWarning({ origin, bucket: "b", isMinio: true })).toHaveLength(1);
});

test("a warning is printed with its fix, and the store passes", async (context) => {
  const s3 = await ownS3(context);
  s3.serverName = "MinIO";
  const report = await verifyStore(s3.url(), { log: { settings: { env: s3.env } } });
  expect(report.passed).toBe(true);
  expect(verifyText(report)).toMatch(/✔ Service: warning: .*before 2025-10-22.*\n {2}fix: /);
});

test("unreadable versioning and markers that stay are warnings", async (context) => {
  const s3 = await ownS3(context);
  const text = async () =>
    verifyText(await verifyStore(s3.url(), { log: { settings: { env: s3.env } } }));
  s3.versioning = "Enabled";
  s3.lifecycle =
    "<Rule><Status>Enabled</Status><NoncurrentVersionExpiration><NoncurrentDays>1" +
    "</NoncurrentDays></NoncurrentVersionExpiration></Rule>";
  expect(await text()).toContain("keeps for ever a marker");
  s3.before = ({ verb }) => (verb === "versioning" ? { status: 403, code: "Denied" } : undefined);
  expect(await text()).toMatch(/warning: versioning cannot be read: .*s3:GetBucketVersioning/);
});

test.for([
  ["", undefined],
  ["1234", /^arn:aws:kms:[\w-]+:\*:key\/1234$/],
  ["alias/locks", /:key\/\*$/],
  ["arn:aws:kms:eu-north-1:1:key/k", /^arn:aws:kms:eu-north-1:1:key\/k$/],
] as const)("the policy for the KMS key '%s'", async ([awsKmsKeyId, resource], context) => {
  const s3 = await ownS3(context);
  s3.before = () => ({ status: 403, code: "AccessDenied" });
  const report = await verifyStore(s3.awsUrl(), {
    log: { settings: { env: s3.env, awsKmsKeyId } },
  });
  const [ofBucket, , ofKey] = (report.recommended_policy as { Statement: object[] }).Statement;
  expect(ofBucket).toMatchObject({ Action: expect.arrayContaining(["s3:GetBucketVersioning"]) });
  const Action = ["kms:GenerateDataKey", "kms:Decrypt"];
  expect(ofKey).toEqual(
    resource && { Effect: "Allow", Action, Resource: expect.stringMatching(resource) },
  );
});

test("NFS is judged by the options of the directory's own mount", () => {
  const judged = (options: string, directory = "/mnt/a b/store") =>
    mountOptions(
      `9 1 0:5 / /mnt/a\\040b rw - nfs4 host:/x rw,${options}\n1 0 8:1 / / rw - ext4 /dev/a rw\n`,
      directory,
    );
  const exported = "make sure that the file server exports it with sync";
  expect(judged("lookupcache=pos")).toMatchObject({ fix: exported });
  expect(judged("soft,lookupcache=none")).toMatchObject({
    warning: expect.stringMatching(/^with soft, .*export is async/),
    fix: `mount /mnt/a b without soft; ${exported}`,
  });
  const smb = mountOptions("9 1 0:5 / /mnt rw - cifs //host/x rw,soft,nostrictsync", "/mnt");
  expect(smb).toMatchObject({ warning: expect.stringContaining("nostrictsync") });
  for (const options of ["hard", "nocto"]) expect(() => judged(options)).toThrow(/can be stale/);
  expect(judged("nocto", "/mnt/a bc")).toBe("ext4, not NFS");
});
