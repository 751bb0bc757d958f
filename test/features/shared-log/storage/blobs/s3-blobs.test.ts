/** The S3 adapter when things go wrong. What always has to hold is in the blob suite. */
import { hash } from "node:crypto";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { Readable } from "node:stream";
import { describe, expect, it, type TestContext, vi } from "vitest";
import type { S3Blobs } from "../../../../../src/features/shared-log/storage/blobs/s3-blobs.ts";
import type { BlobSettings } from "../../../../../src/ports/blob-settings.ts";
import { parseServerBundle, tlsOptionsOf } from "../../../../../src/security/bundle.ts";
import { largeBody, namesBelow, textAt } from "../../../../conformance/blob-suite.ts";
import { TestCa } from "../../../../support/certificates.ts";
import type { S3Call, S3Fault, S3Hook } from "../../../../support/s3-server.ts";
import { blobsAt, ownS3 } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

const frame = Buffer.from("frame");

async function bucket(context: TestContext, settings: BlobSettings = {}) {
  const s3 = await ownS3(context);
  const blobs = (await blobsAt(s3.url(), { env: s3.env, ...settings })) as S3Blobs;
  return { s3, blobs };
}

/** One fault for each of the next requests, then none. */
function inSequence(...faults: S3Fault[]): S3Hook {
  return () => faults.shift();
}

function failure(kind: string, text: string) {
  return { name: "StoreFailure", kind, message: expect.stringContaining(text) };
}

it("explains s3://BUCKET/PREFIX, as the AWS CLI spells it", async ({ onTestFinished }) => {
  const unknown = Object.assign(new Error("no such host"), { code: "ENOTFOUND" });
  const lookup = (_host: string, _options: object, done: (error: Error) => void) =>
    process.nextTick(done, unknown);
  const spy = vi.spyOn(dns, "lookup").mockImplementation(lookup as never);
  onTestFinished(() => spy.mockRestore());
  const env = { LOCKD_S3_ACCESS_KEY_ID: "test", LOCKD_S3_SECRET_ACCESS_KEY: "test" };
  const blobs = await blobsAt("s3://localhost:1/prefix", { env });
  await expect(textAt(blobs, "a")).rejects.toThrow("s3:// takes HOST/BUCKET");
});

describe("transient faults", () => {
  const faults: readonly S3Fault[] = [
    "cut",
    { status: 409, code: "ConditionalRequestConflict" },
    { status: 429 },
    { status: 500, code: "InternalError" },
    { status: 503, code: "SlowDown" },
    { status: 400, code: "RequestTimeout" },
    { status: 200, code: "InternalError" },
    { status: 200, body: " <Error><Code>InternalError</Code></Error>\n" },
    { status: 200, body: "<Error><Code>Inter" },
    { status: 200, headers: { "content-length": "100", connection: "close" } },
  ];

  it.for(faults)("%j: never made, whether it landed or not", async (fault, context) => {
    const { s3, blobs } = await bucket(context);
    s3.before = inSequence(fault);
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: false });
    expect(s3.objects.size).toBe(0);
    s3.after = inSequence(fault);
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: false });
    expect(await textAt(blobs, "log/1")).toBe("frame");
    s3.before = () => fault;
    const unavailable = failure("unavailable", blobs.label);
    await expect(blobs.get("log/2")).rejects.toMatchObject(unavailable);
    await expect(blobs.list("log/")).rejects.toMatchObject(unavailable);
    await expect(blobs.delete(["log/1"])).rejects.toMatchObject(unavailable);
  });

  it("does not take half an object for all of it", async (context) => {
    const { s3, blobs } = await bucket(context);
    const headers = { "content-length": "100", connection: "close" };
    s3.before = inSequence({ status: 200, headers, body: "half" });
    await expect(blobs.get("log/1")).rejects.toMatchObject({ kind: "unavailable" });
  });

  it.for([
    "",
    "<ListBucketResult><IsTruncated>false</IsTruncated>",
    "<ListBucketResult><Contents><Key>store/log/1</Key></Contents>",
  ])("does not take %j for a listing or for rules", async (body, context) => {
    const { s3, blobs } = await bucket(context);
    s3.before = () => ({ status: 200, body });
    await expect(blobs.list("log/")).rejects.toMatchObject({ kind: "unavailable" });
    await expect(blobs.expiringRules(["log/"])).rejects.toMatchObject({ kind: "unavailable" });
  });

  it("takes an object from a service that ignores ranges, if its ETag fits", async (context) => {
    const { s3, blobs } = await bucket(context);
    const etag = `"${hash("md5", "whole")}"`;
    const headers = { "last-modified": new Date().toUTCString(), etag };
    s3.before = () => ({ status: 200, headers, body: "whole" });
    expect(await textAt(blobs, "log/1")).toBe("whole");
    const { blob } = await blobs.get("log/1", { from: 1, length: 2 });
    expect(blob).toMatchObject({ bytes: Buffer.from("ho"), size: 5 });
  });

  it("takes no other range than the one that it asked for", async (context) => {
    const { s3, blobs } = await bucket(context);
    const headers = { "last-modified": new Date().toUTCString(), "content-range": "bytes 0-1/5" };
    s3.before = () => ({ status: 206, headers, body: "wh" });
    expect((await blobs.get("log/1", { from: 0, length: 2 })).blob?.size).toBe(5);
    await expect(blobs.get("log/1", { from: 1, length: 2 })).rejects.toMatchObject({
      kind: "unavailable",
    });
  });

  it("tells an error from an object that looks like one", async (context) => {
    const { s3, blobs } = await bucket(context);
    const body = "<Error><Code>InternalError</Code></Error>";
    await blobs.create("content/1", Buffer.from(body));
    expect(await textAt(blobs, "content/1")).toBe(body);
    const date = { "last-modified": new Date().toUTCString() };
    s3.before = inSequence(
      { status: 200, headers: { ...date, "content-type": "application/xml" }, body },
      { status: 206, headers: { ...date, "content-range": "bytes 0-9/41" }, body: "half" },
    );
    const unavailable = { kind: "unavailable" };
    await expect(blobs.get("content/1")).rejects.toMatchObject(unavailable);
    await expect(blobs.get("content/1", { from: 0, length: 10 })).rejects.toMatchObject(
      unavailable,
    );
  });

  it("sends a write once, and says how long a busy service wants to be left", async (context) => {
    const { s3, blobs } = await bucket(context);
    s3.after = inSequence(
      { status: 503, code: "SlowDown", headers: { "retry-after": "2" } },
      "cut",
    );
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: false, retryAfterMs: 2000 });
    expect(await blobs.create("log/2", frame)).toMatchObject({ made: false });
    expect(s3.counts.create).toBe(2);
  });

  it("ends a waiting call when it is aborted", async (context) => {
    const { s3, blobs } = await bucket(context);
    s3.before = () => "hang";
    const abort = new AbortController();
    const created = blobs.create("log/1", largeBody(1_000_000), abort.signal);
    const got = blobs.get("log/1", undefined, abort.signal).catch((error: unknown) => error);
    await until(() => s3.counts.get + s3.counts.create === 2);
    abort.abort("enough");
    expect(await created).toMatchObject({ made: false });
    expect(await got).toBe("enough");
  });

  it.for([400_000, 600_000])("sends no body of another size than %i", async (size, context) => {
    const { s3, blobs } = await bucket(context);
    await expect(blobs.create("log/1", { ...largeBody(500_000), size })).rejects.toThrow("a body");
    expect(s3.objects.size).toBe(0);
  });
});

describe("connections", () => {
  it("keeps one, and takes a new one after a refused body", async (context) => {
    const { s3, blobs } = await bucket(context);
    await blobs.create("log/1", frame);
    await blobs.get("log/2");
    await blobs.list("log/");
    await blobs.create("log/1", frame);
    expect(s3.counts.connections).toBe(1);
    await blobs.get("log/1");
    expect(s3.counts.connections).toBe(2);
  });

  it("gives up all kept ones when one has failed", async (context) => {
    const { s3, blobs } = await bucket(context);
    await Promise.all([1, 2, 3, 4].map((number) => blobs.get(`log/${number}`)));
    s3.before = inSequence("cut");
    await expect(blobs.get("log/1")).rejects.toMatchObject({ kind: "unavailable" });
    const { connections } = s3.counts;
    await blobs.get("log/1");
    expect(s3.counts.connections).toBe(connections + 1);
  });

  it("does not send again what closing has cut", async (context) => {
    const { s3, blobs } = await bucket(context);
    await blobs.get("log/1");
    s3.before = inSequence("hang");
    const created = blobs.create("log/1", frame);
    await until(() => s3.counts.create === 1);
    await blobs.close();
    expect(await created).toMatchObject({ made: false });
    expect(s3.counts.create).toBe(1);
  });

  it("names a port without TLS, and a certificate that is not trusted", async (context) => {
    const s3 = await ownS3(context);
    const plain = await blobsAt(`s3://${s3.host}/bucket`, { env: s3.env });
    await expect(plain.list("log/")).rejects.toMatchObject(failure("failed", "add ?insecure=1"));
    const { pem } = await (await TestCa.make()).server();
    const server = createServer(tlsOptionsOf(parseServerBundle(pem, "server")));
    server.listen(0, "127.0.0.1");
    context.onTestFinished(() => void server.close());
    await once(server, "listening");
    const url = `s3://127.0.0.1:${(server.address() as AddressInfo).port}/bucket`;
    const foreign = await blobsAt(url, { env: s3.env });
    await expect(foreign.list("log/")).rejects.toMatchObject(failure("failed", "AWS_CA_BUNDLE"));
  });
});

describe("permanent failures name their fix", () => {
  it.for([
    [{ status: 403, code: "AccessDenied" }, "read_only", "ACCESS_KEY_ID needs s3:PutObject"],
    [{ status: 507, code: "XMinioStorageFull" }, "full", "no space"],
    [{ status: 403, code: "QuotaExceeded" }, "full", "no space"],
    [{ status: 501, code: "NotImplemented" }, "failed", "no conditional writes"],
    [{ status: 400, code: "ExpiredToken" }, "failed", "has expired; get a new one"],
    [{ status: 307, code: "TemporaryRedirect" }, "failed", "name that region's host"],
    [{ status: 403, code: "AccessDenied" }, "read_only", "encryption, set LOCKD_S3_SSE"],
    [{ status: 404, body: "<html>" }, "failed", "does not respond like S3"],
  ] as const)("%j", async ([fault, kind, text], context) => {
    const { s3, blobs } = await bucket(context);
    s3.before = () => fault;
    await expect(blobs.create("log/1", frame)).rejects.toMatchObject(failure(kind, text));
    await expect(blobs.get("log/1")).rejects.toMatchObject({ name: "StoreFailure" });
  });

  it("a missing bucket is not a missing object", async (context) => {
    const s3 = await ownS3(context);
    const blobs = await blobsAt(s3.url().replace("bucket", "other"), { env: s3.env });
    await expect(blobs.get("log/1")).rejects.toMatchObject(failure("failed", "no bucket other"));
    await expect(blobs.get("log/1")).rejects.toMatchObject({ refusesCredentials: false });
  });

  it("a wrong secret, or none", async (context) => {
    const env = { LOCKD_S3_ROOT_USER: "root", LOCKD_S3_ROOT_PASSWORD: "wrong" };
    const { s3, blobs } = await bucket(context, { env });
    await expect(blobs.list("log/")).rejects.toThrow("is wrong; it comes from LOCKD_S3_ROOT_USER");
    await expect(blobs.get("log/1")).rejects.toMatchObject({ refusesCredentials: true });
    const anonymous = await blobsAt(s3.url(), { env: {} });
    await expect(anonymous.list("log/")).rejects.toThrow("set LOCKD_S3_ACCESS_KEY_ID and");
  });
});

describe("refusals that a second attempt gets past", () => {
  it("a clock that is off is corrected, and named if that does not help", async (context) => {
    const { s3, blobs } = await bucket(context);
    s3.skewMs = 60 * 60_000;
    expect(await blobs.create("log/1", largeBody(500_000))).toMatchObject({ made: true });
    expect(s3.counts.create).toBe(2);
    s3.before = () => ({ status: 403, code: "RequestTimeTooSkewed" });
    await expect(blobs.create("log/2", frame)).rejects.toThrow("clock is 60 minutes behind");
    // With the clocks right, the request was held up.
    s3.skewMs = 0;
    expect(await blobs.create("log/2", frame)).toMatchObject({ made: false });
  });

  it.for(["eu-north-1", "Rack_7"])("the service's region %s is taken", async (region, context) => {
    const { s3, blobs } = await bucket(context);
    const named = await blobsAt(s3.awsUrl(), { env: { ...s3.env, AWS_REGION: "us-west-2" } });
    s3.region = region;
    for (const one of [blobs, named]) await Promise.all([one.list("log/"), one.list("log/")]);
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: true });
    expect(await named.create("log/2", frame)).toMatchObject({ made: true });
    expect(s3.counts.create).toBe(2);
  });
});

describe("what services do differently", () => {
  it.for([
    { status: 501, code: "NotImplemented" },
    { status: 200, code: "InternalError" },
  ])("deletes one by one after %j for many", async (fault, context) => {
    const { s3, blobs } = await bucket(context);
    for (const name of ["log/1", "log/2", "log/3"]) await blobs.create(name, frame);
    s3.before = inSequence(fault);
    await blobs.delete(["log/1", "log/2"]);
    expect(await namesBelow(blobs, "log/")).toEqual(["log/3"]);
  });

  it("still deletes many at once after a transient 400", async (context) => {
    const { s3, blobs } = await bucket(context);
    const names = ["log/1", "log/2", "log/3"];
    s3.before = inSequence({ status: 400, code: "RequestTimeout" });
    await expect(blobs.delete(names)).rejects.toMatchObject({ kind: "unavailable" });
    await blobs.delete(names);
    expect(s3.counts.delete).toBe(2);
  });

  it("never says that nothing was written after an unusual success", async (context) => {
    const { s3, blobs } = await bucket(context);
    s3.after = inSequence({ status: 201 }, { status: 200, body: "<html></html>" });
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: false });
    expect(await blobs.create("log/2", frame)).toMatchObject({ made: false });
  });

  it("sends every body as it is, with the checksum that all services know", async (context) => {
    const { s3, blobs } = await bucket(context);
    const calls: S3Call[] = [];
    s3.before = (call) => void calls.push(call);
    await blobs.create("log/1", frame);
    await blobs.create("log/2", largeBody(600_000));
    expect(s3.objects.get("store/log/2")?.bytes.length).toBe(600_000);
    await blobs.delete(["log/1", "log/2"]);
    expect(calls.map(({ headers }) => headers["content-md5"]?.length)).toEqual([24, 24, 24]);
    const names = calls.slice(0, 2).flatMap(({ headers }) => Object.keys(headers));
    expect(names.filter((name) => /checksum|trailer|encoding|expect/.test(name))).toEqual([]);
  });

  it("stores nothing of a body that changes while it is sent", async (context) => {
    const { s3, blobs } = await bucket(context);
    let fill = 0;
    const open = () => Readable.from([Buffer.alloc(10, fill++)]);
    expect(await blobs.create("log/1", { size: 10, open })).toMatchObject({ made: false });
    expect(s3.objects.size).toBe(0);
  });

  it("tells what a versioned bucket keeps, and when that is unknown", async (context) => {
    const { s3, blobs } = await bucket(context);
    const kept = () => blobs.keepsOldVersions(["log/"]);
    expect(await kept()).toBeUndefined();
    s3.versioning = "Enabled";
    expect(await kept()).toBe("versions");
    s3.lifecycle =
      "<Rule><Status>Enabled</Status><NoncurrentVersionExpiration><NoncurrentDays>1" +
      "</NoncurrentDays></NoncurrentVersionExpiration></Rule>";
    expect(await kept()).toBe("markers");
    s3.before = inSequence({ status: 501 }, { status: 403, code: "AccessDenied" });
    expect(await kept()).toBeUndefined();
    await expect(kept()).rejects.toThrow("needs s3:GetBucketVersioning");
  });

  it("refuses a KMS key id that cannot be sent", async (context) => {
    await expect(bucket(context, { s3KmsKeyId: "key\n" })).rejects.toThrow("line break");
  });

  it("asks for encryption with each new object, and only then", async (context) => {
    const { s3, blobs } = await bucket(context, { s3Sse: "AES256" });
    const calls: S3Call[] = [];
    s3.before = (call) => void calls.push(call);
    await blobs.create("log/1", frame);
    await blobs.get("log/1");
    const modes = calls.map(({ headers }) => headers["x-amz-server-side-encryption"]);
    expect(modes).toEqual(["AES256", undefined]);
  });

  it("finds the lifecycle rules that would delete the store", async (context) => {
    const { s3, blobs } = await bucket(context);
    expect(await blobs.expiringRules(["log/"])).toEqual([]);
    const byAge = "<Expiration><Days>9</Days></Expiration>";
    const rule = (id: string, filter: string, action = byAge, status = "Enabled"): string =>
      `<Rule><ID>${id}</ID><Filter>${filter}</Filter><Status>${status}</Status>${action}</Rule>`;
    s3.lifecycle = [
      rule("all", ""),
      rule("frames", "<Prefix>store/log/0</Prefix>"),
      rule("elsewhere", "<Prefix>store2/</Prefix>"),
      rule("beside", "<Prefix>store/probe/</Prefix>"),
      rule("off", "", byAge, "Disabled"),
      rule("tagged", "<Tag><Key>a</Key><Value>b</Value></Tag>"),
      rule("moves", "", "<Transition><Days>9</Days></Transition>"),
    ].join("");
    expect(await blobs.expiringRules(["log/"])).toEqual(["all", "frames"]);
  });
});
