/** The URL's options and the AWS CLI's settings: where requests go, and who sends them. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, request as httpRequest, type Server } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import path from "node:path";
import { pipeline } from "node:stream";
import { createServer as createTlsServer, type Server as TlsServer } from "node:tls";
import { describe, expect, it, type TestContext, vi } from "vitest";
import { proxyFor } from "../../../../../src/features/shared-log/storage/blobs/bucket-agents.ts";
import { openBlobs } from "../../../../../src/features/shared-log/storage/blobs/open-blobs.ts";
import type { S3Blobs } from "../../../../../src/features/shared-log/storage/blobs/s3-blobs.ts";
import type { BlobSettings } from "../../../../../src/ports/blob-settings.ts";
import { certificateBlock, keyBlock } from "../../../../../src/security/issue.ts";
import { formatPem } from "../../../../../src/security/pem.ts";
import { type LogUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { TestCa } from "../../../../support/certificates.ts";
import type { S3Call, S3Server } from "../../../../support/s3-server.ts";
import { blobsAt, ownDirectory, ownS3 } from "../../../../support/test-blobs.ts";
import { until } from "../../../../support/until.ts";

type Env = Record<string, string | undefined>;

const frame = Buffer.from("frame");
const keys = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
const noKeys = { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined };

function fileWith(context: TestContext, content: string | Buffer): string {
  const file = path.join(ownDirectory(context), "file");
  writeFileSync(file, content);
  return file;
}

/** Reads none of the user's own AWS files. */
async function open(url: string, env: Env = {}, settings: BlobSettings = {}): Promise<S3Blobs> {
  const files = { AWS_CONFIG_FILE: "/dev/null", AWS_SHARED_CREDENTIALS_FILE: "/dev/null" };
  const all = { onEndpoint() {}, ...settings, env: { ...keys, ...files, ...env } };
  return (await blobsAt(url, all)) as S3Blobs;
}

async function listen(context: TestContext, server: Server | TlsServer): Promise<string> {
  const sockets: Socket[] = [];
  server.on("connection", (socket: Socket) => sockets.push(socket));
  context.onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function joinTo(host: string, socket: Socket): void {
  pipeline(socket, connect(Number(host.split(":")[1]), "127.0.0.1"), socket, () => {});
}

/** Takes every request to `behind`, whatever host it names. Without one, it refuses tunnels. */
async function proxyTo(context: TestContext, behind?: string) {
  const asked: string[] = [];
  const logins: unknown[] = [];
  const server = createServer((request, response) => {
    const { host, pathname, search } = new URL(request.url ?? "");
    const { method, headers } = request;
    asked.push(host + pathname);
    const sent = httpRequest(`http://${behind}${pathname}${search}`, { method, headers });
    sent.on("response", (got) => got.pipe(response.writeHead(got.statusCode ?? 0, got.headers)));
    request.pipe(sent).on("error", () => response.destroy());
  });
  server.on("connect", ({ url = "", headers }, socket: Socket) => {
    asked.push(url);
    logins.push(headers["proxy-authorization"]);
    if (behind === undefined) socket.end("HTTP/1.1 407 Login\r\ncontent-length: 0\r\n\r\n");
    else socket.write("HTTP/1.1 200 OK\r\n\r\n", () => joinTo(behind, socket));
  });
  return { asked, logins, host: await listen(context, server) };
}

/** TLS before a plain server, with a CA of its own. */
async function tlsBefore(context: TestContext, behind: string) {
  const ca = await TestCa.make();
  const leaf = await ca.leaf({ usages: ["serverAuth"], hosts: ["127.0.0.1", "s3.test"] });
  const cert = formatPem([certificateBlock(leaf.certificate)]);
  const server = createTlsServer({ cert, key: formatPem([keyBlock(leaf.key)]) });
  server.on("secureConnection", (socket) => joinTo(behind, socket));
  const pem = formatPem([certificateBlock(ca.issued.certificate)]);
  return { pem, host: await listen(context, server) };
}

describe("the host", () => {
  const variable = { AWS_ENDPOINT_URL: "https://all.test" };
  const fips = { AWS_USE_FIPS_ENDPOINT: "true" };

  it.for([
    ["s3://[::1]:9000/bucket", {}, "[::1]:9000"],
    ["s3://s3.test:443/bucket", { ...variable, ...fips }, "s3.test"],
    ["aws://bucket?region=cn-north-1", {}, "s3.cn-north-1.amazonaws.com.cn"],
    ["aws://bucket?region=eusc-de-east-1", {}, "s3.eusc-de-east-1.amazonaws.eu"],
    ["aws://bucket?region=us-east-2", fips, "s3-fips.us-east-2.amazonaws.com"],
    ["aws://bucket?region=r", variable, "all.test"],
    ["aws://bucket?region=r", { ...variable, AWS_ENDPOINT_URL_S3: "http://s3.test/" }, "s3.test"],
    ["aws://bucket?region=r&endpoint=own.test", { ...variable, ...fips }, "own.test"],
    [
      "aws://bucket?region=r",
      { ...variable, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "TRUE" },
      "s3.r.amazonaws.com",
    ],
  ] as const)("of %s with %j is %s", async ([url, env, host]) => {
    expect((await open(url, env)).location.endpoint).toBe(host);
  });

  it.for([
    ["s3://s3.test/bucket?path-style=0", {}, "bucket.s3.test"],
    ["s3://s3.test/bucket", {}, "s3.test"],
    ["aws://a.b.c?region=eu-north-1", {}, "s3.eu-north-1.amazonaws.com"],
    [
      "aws://bucket?region=us-east-2",
      { ...fips, AWS_USE_DUALSTACK_ENDPOINT: "true" },
      "bucket.s3-fips.dualstack.us-east-2.amazonaws.com",
    ],
  ] as const)("that a request of %s with %j names is %s", async ([url, env, host], context) => {
    const proxy = await proxyTo(context);
    const blobs = await open(url, { ...env, HTTPS_PROXY: proxy.host });
    await expect(blobs.list("log/")).rejects.toThrow(`the proxy ${proxy.host} refuses`);
    expect(proxy.asked).toEqual([`${host}:443`]);
  });

  it.for([
    ["aws://bucket", {}, "name the bucket's region"],
    ["aws://bucket?region=a/b", {}, "is not a region"],
    ["s3://host:port/bucket", {}, "a host, or host:port"],
    ["aws://b?region=r&endpoint=http://me:hidden@host", {}, "aws://b: the endpoint must be"],
    ["aws://b?region=r", { AWS_ENDPOINT_URL: "localhost:9000" }, "AWS_ENDPOINT_URL must be a URL"],
    ["aws://b?region=r", { AWS_ENDPOINT_URL: "http://me:hidden@host" }, "without user"],
    ["aws://b?region=r", { AWS_ENDPOINT_URL: "https://storage.googleapis.com" }, "Google"],
    ["aws://b?region=r", { ...variable, ...fips }, "cannot be combined with FIPS"],
  ] as const)("refuses %s with %j", async ([url, env, why]) => {
    const error = await open(url, env).catch((failed: unknown) => failed);
    expect(error).toMatchObject({ code: "invalid_store", message: expect.stringContaining(why) });
    expect(String(error)).not.toContain("hidden");
  });

  it("comes from the profile, with the region, and is announced", async (context) => {
    const s3 = await ownS3(context);
    const config = [
      "\ufeff[default]\nregion = us-west-1\nendpoint_url = https://all.test",
      "[profile lab]\nregion = us-east-1\nendpoint_url = https://all.test\nservices = mine",
      `[services mine]\ns3 =\n  endpoint_url = http://${s3.host}`,
      "[profile broken]\nregion = us-east-1\nservices = gone",
    ];
    const text = config.join("\n").replaceAll("\n", "\r\n");
    const env = { ...s3.env, AWS_CONFIG_FILE: fileWith(context, text) };
    const onEndpoint = vi.fn();
    const lab = await open("aws://bucket/store", { ...env, AWS_PROFILE: "lab" }, { onEndpoint });
    expect(await lab.create("log/1", frame)).toMatchObject({ made: true });
    await open(s3.awsUrl(), env, { onEndpoint });
    expect(onEndpoint.mock.calls).toEqual([
      [`aws://bucket/store is at http://${s3.host}/, as endpoint_url of the AWS profile lab says`],
    ]);
    expect((await open("aws://b", env)).location).toMatchObject({ region: "us-west-1" });
    expect((await open("aws://b?region=url", env)).location).toMatchObject({ region: "url" });
    await expect(open("aws://b", { ...env, AWS_PROFILE: "broken" })).rejects.toThrow("gone]");
  });

  it("errors and a note name a missing profile, or a file in UTF-16", async (context) => {
    const text = Buffer.from("\ufeff[default]\nregion = r", "utf16le");
    const AWS_CONFIG_FILE = fileWith(context, text);
    for (const [env, why] of [
      [{ AWS_PROFILE: "opz" }, "the AWS profile opz is neither in /dev/null nor in /dev/null"],
      [{ AWS_CONFIG_FILE }, `${AWS_CONFIG_FILE} is ignored because it is in UTF-16, not UTF-8`],
    ] as const) {
      await expect(open("aws://b", env)).rejects.toThrow(why);
      const onEndpoint = vi.fn();
      await open("aws://b?region=r", env, { onEndpoint });
      expect(onEndpoint.mock.calls).toEqual([[why]]);
    }
  });

  it("takes the region from the flag, the environment, the URL or the host", async () => {
    const env = { AWS_REGION: "env", AWS_DEFAULT_REGION: "default" };
    const regionOf = async (url: string, settings?: BlobSettings) =>
      (await open(url, env, settings)).location.region;
    expect(await regionOf("aws://b?region=url", { awsRegion: "flag" })).toBe("flag");
    expect(await regionOf("aws://b?region=url")).toBe("env");
    expect(await regionOf("s3://s3.test/b")).toBe("us-east-1");
    expect(await regionOf("s3://s3.eu-west-1.amazonaws.com/b")).toBe("eu-west-1");
  });
});

describe("a new object", () => {
  async function headersOf(context: TestContext, url: string, settings?: BlobSettings) {
    const s3 = await ownS3(context);
    const calls: S3Call[] = [];
    s3.before = (call) => void calls.push(call);
    const env = { ...s3.env, HTTP_PROXY: (await proxyTo(context, s3.host)).host };
    const blobs = await open(`${url}&insecure=1&path-style=1`, env, settings);
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: true });
    return calls[0]?.headers ?? {};
  }

  it("has Alibaba's own condition there", async (context) => {
    const headers = await headersOf(context, "s3://oss-r.aliyuncs.com/bucket?");
    expect(headers["x-oss-forbid-overwrite"]).toBe("true");
    expect(headers["if-none-match"]).toBeUndefined();
  });

  it.for([
    ["aws://bucket?region=us-east-1", undefined, "aws:kms", "aws"],
    ["s3://s3.test/bucket?", "aws:kms:dsse", "aws:kms:dsse", "s3"],
    ["s3://s3.test/bucket?kms-key-id=url", undefined, "aws:kms", "url"],
    ["s3://s3.test/bucket?", "AES256", "AES256", undefined],
  ] as const)(
    "at %s with the mode %s names its KMS key",
    async ([url, s3Sse, ...sent], context) => {
      const headers = await headersOf(context, url, {
        s3Sse,
        awsKmsKeyId: "aws",
        s3KmsKeyId: "s3",
      });
      const name = "x-amz-server-side-encryption";
      expect([headers[name], headers[`${name}-aws-kms-key-id`]]).toEqual(sent);
    },
  );
});

describe("proxies and CAs", () => {
  const https = { HTTPS_PROXY: "http://proxy.test:3128" };

  it.for([
    ["https://a.s3.test", { https_proxy: "lower.test:1", ...https }, "lower.test:1"],
    ["http://a.s3.test", https, undefined],
    ["https://a.s3.test", { ALL_PROXY: "socks5://proxy.test" }, undefined],
    ["https://a.s3.test", { ...https, NO_PROXY: "other.test, S3.test" }, undefined],
    ["https://a.s3.test", { ...https, no_proxy: "*" }, undefined],
    ["https://a.s3.test:9000", { ...https, no_proxy: ".s3.test:9000" }, undefined],
    ["https://a.s3.test:9001", { ...https, no_proxy: "3.test,s3.test:9000," }, "proxy.test:3128"],
    ["https://10.1.2.3", { ...https, no_proxy: "10.0.0.0/8" }, undefined],
    ["https://11.1.2.3", { ...https, no_proxy: "10.0.0.0/8" }, "proxy.test:3128"],
    ["https://127.0.0.1:9000", https, undefined],
    ["https://localhost", { HTTPS_PROXY: "127.0.0.1:3128" }, "127.0.0.1:3128"],
  ] as const)("%s with %j goes through %s", async ([url, env, expected]) => {
    const { location } = await open("s3://s3.test/bucket");
    expect(proxyFor(new URL(url), { ...location, env })?.host).toBe(expected);
  });

  it("a tunnel is logged in, kept, and checked with AWS_CA_BUNDLE", async (context) => {
    const s3 = await ownS3(context);
    const tls = await tlsBefore(context, s3.host);
    const proxy = await proxyTo(context, tls.host);
    const env = { ...s3.env, HTTPS_PROXY: `http://me:hid%40den@${proxy.host}` };
    const AWS_CA_BUNDLE = fileWith(context, Buffer.from(`\ufeff${tls.pem}`, "utf16le"));
    const blobs = await open("s3://s3.test/bucket", { ...env, AWS_CA_BUNDLE });
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: true });
    expect((await blobs.get("log/1")).blob?.bytes).toEqual(frame);
    expect(proxy.logins).toEqual([`Basic ${btoa("me:hid@den")}`]);
    await blobs.close();
    const wary = await open("s3://s3.test/bucket", env);
    await expect(wary.get("log/1")).rejects.toThrow(/not trusted.*the proxy 127.0.0.1:\d+\)$/);
    const other = await open("s3://other.test/bucket", { ...env, AWS_CA_BUNDLE });
    await expect(other.get("log/1")).rejects.toThrow("not trusted");
  });

  it("the profile names a CA", async (context) => {
    const s3 = await ownS3(context);
    const tls = await tlsBefore(context, s3.host);
    const config = fileWith(context, `[default]\nca_bundle = ${fileWith(context, tls.pem)}`);
    const url = `aws://bucket?region=us-east-1&endpoint=${tls.host}`;
    const blobs = await open(url, { ...s3.env, AWS_CONFIG_FILE: config });
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: true });
  });

  it("a setting that cannot work is refused at once", async (context) => {
    const refusal = (env: Env) => expect(open("s3://s3.test/bucket", env)).rejects;
    await refusal({ AWS_CA_BUNDLE: "/no/such" }).toThrow(/AWS_CA_BUNDLE must .*\/no\/such/);
    await refusal({ AWS_CA_BUNDLE: fileWith(context, "text") }).toThrow("holds no certificate");
    await refusal({ HTTPS_PROXY: "socks5://proxy.test" }).toThrow("HTTPS_PROXY must be a URL");
    await open("s3://s3.test/bucket?insecure=1", { AWS_CA_BUNDLE: "/no/such" });
  });

  it.for(["s3://s3.test/bucket", "azure://account/box?endpoint=https://azure.test"])(
    "closing %s ends a connection to a proxy that never answers",
    async (url, context) => {
      const sockets: Socket[] = [];
      const silent = createServer().on("connect", (_, socket: Socket) =>
        sockets.push(socket.resume()),
      );
      const env = { HTTPS_PROXY: await listen(context, silent), AZURE_STORAGE_KEY: "hush" };
      const blobs = await openBlobs(parseStoreUrl(url) as LogUrl, { env });
      const created = blobs.create("log/1", frame);
      await until(() => sockets.length === 1);
      await blobs.close();
      expect(await created).toMatchObject({ made: false });
      await until(() => sockets[0]?.readableEnded);
    },
  );
});

describe("credentials", () => {
  /** The SDK's chain reads the real environment. */
  function isolate(context: TestContext): void {
    context.onTestFinished(() => void vi.unstubAllEnvs());
    const names = Object.keys(process.env).filter((name) => name.startsWith("AWS_"));
    for (const name of names) vi.stubEnv(name, undefined);
    vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true");
  }

  const profileOf = (s3: S3Server, id: string): string =>
    `[default]\naws_access_key_id=${id}\naws_secret_access_key=${s3.env.AWS_SECRET_ACCESS_KEY}`;

  it("of s3:// never come from AWS variables, and come in pairs", async (context) => {
    const s3 = await ownS3(context);
    s3.before = ({ headers }) =>
      headers.authorization ? undefined : { status: 404, code: "NoSuchKey" };
    expect((await (await open(s3.url())).get("log/1")).blob).toBeUndefined();
    await expect(open(s3.url(), { LOCKD_S3_SECRET_ACCESS_KEY: "b" })).rejects.toThrow(
      "credentials incomplete: set both LOCKD_S3_ACCESS_KEY_ID and LOCKD_S3_SECRET_ACCESS_KEY",
    );
  });

  it("are missed when the store is opened", async (context) => {
    isolate(context);
    const s3 = await ownS3(context);
    await expect(open(s3.awsUrl(), noKeys)).rejects.toThrow("no AWS credentials");
  });

  it.for([
    [{ status: 400, code: "ExpiredToken" }, "unavailable"],
    [{ status: 403, code: "InvalidAccessKeyId" }, "failed"],
  ] as const)("are read from their file again after %j", async ([fault, kind], context) => {
    isolate(context);
    const s3 = await ownS3(context);
    const file = fileWith(context, profileOf(s3, "old"));
    const blobs = await open(s3.awsUrl(), { ...noKeys, AWS_SHARED_CREDENTIALS_FILE: file });
    s3.before = ({ accessKeyId }) => (accessKeyId === "old" ? fault : undefined);
    await expect(blobs.get("log/1")).rejects.toMatchObject({ kind });
    writeFileSync(file, profileOf(s3, "new"));
    expect(await blobs.create("log/1", frame)).toMatchObject({ made: true });
  });

  it("of a role are fetched through the proxy", async (context) => {
    isolate(context);
    const s3 = await ownS3(context);
    const proxy = await proxyTo(context);
    const role = "[profile job]\nrole_arn = arn:aws:iam::1:role/job\nsource_profile = default";
    const config = fileWith(context, `${profileOf(s3, "base")}\n${role}`);
    const env = { ...noKeys, AWS_CONFIG_FILE: config, AWS_PROFILE: "job", HTTPS_PROXY: proxy.host };
    vi.stubEnv("AWS_ENDPOINT_URL_STS", "https://127.0.0.1:1");
    await expect(open(s3.awsUrl(), env)).rejects.toThrow("no AWS credentials");
    expect(proxy.asked).toContain("127.0.0.1:1");
  });
});
