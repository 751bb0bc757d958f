/** OpenTelemetry's standard variables. Every collector that is contacted is one of the test. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { expect, onTestFinished, type TestContext, test, vi } from "vitest";
import { call } from "../../../server/raw-http.ts";
import { TestCa } from "../../../support/certificates.ts";
import { Fleet, nodeOptionsOf, type Settings } from "../../../support/fleet.ts";
import { startCollector, startRawCollector } from "../../../support/otlp-collector.ts";
import { ownDirectory } from "../../../support/test-blobs.ts";
import { standsStill, until } from "../../../support/until.ts";

type Variables = Readonly<Record<string, string>>;

/** Short names stand for `OTEL_EXPORTER_OTLP_*`. */
function envOf(variables: Variables): Variables {
  const named = (name: string) => (name.startsWith("OTEL_") ? name : `OTEL_EXPORTER_OTLP_${name}`);
  return Object.fromEntries(Object.entries(variables).map(([name, text]) => [named(name), text]));
}

/** The endpoint that the settings give, and the ignored variables. Starts nothing. */
function resolved(variables: Variables, flags: Settings = {}): string {
  const settings = { store: "mem://", listen: "127.0.0.1:0", ...flags };
  const { endpoint, ignored } = nodeOptionsOf(settings, { env: envOf(variables) }).tracing;
  const target = endpoint === undefined ? "off" : `${endpoint.protocol} ${endpoint.url}`;
  return [target, ...ignored.map(({ variable }) => variable)].join(", ignoring ");
}

const ENDPOINT = "http://c.invalid:4318";
const usual = `http ${ENDPOINT}/v1/traces`;

test.each<readonly [Variables, string]>([
  [{ OTEL_TRACES_SAMPLER: "xray", PROTOCOL: "nonsense" }, "off"],
  [{ ENDPOINT, TRACES_ENDPOINT: " " }, usual],
  [{ ENDPOINT: "https://c.invalid/otlp/" }, "http https://c.invalid/otlp/v1/traces"],
  [{ ENDPOINT, TRACES_ENDPOINT: "https://t.invalid" }, "http https://t.invalid/"],
  [{ ENDPOINT, PROTOCOL: "grpc" }, `grpc ${ENDPOINT}`],
  [{ ENDPOINT, PROTOCOL: "grpc", TRACES_PROTOCOL: "http/json" }, usual],
  [{ ENDPOINT: "c.invalid", PROTOCOL: "grpc" }, "grpc https://c.invalid:4317"],
  [{ ENDPOINT: "c.invalid:1", PROTOCOL: "grpc", INSECURE: "true" }, "grpc http://c.invalid:1"],
  [{ ENDPOINT, PROTOCOL: "http/protobuf" }, `http/protobuf ${ENDPOINT}/v1/traces`],
  [{ ENDPOINT, PROTOCOL: "thrift" }, `${usual}, ignoring OTEL_EXPORTER_OTLP_PROTOCOL`],
  [{ ENDPOINT, TIMEOUT: "10s" }, `${usual}, ignoring OTEL_EXPORTER_OTLP_TIMEOUT`],
  [{ ENDPOINT, COMPRESSION: "zstd" }, `${usual}, ignoring OTEL_EXPORTER_OTLP_COMPRESSION`],
  [{ ENDPOINT, CERTIFICATE: "/no/ca.pem" }, `${usual}, ignoring OTEL_EXPORTER_OTLP_CERTIFICATE`],
  [{ ENDPOINT: "c.invalid:4318" }, "off, ignoring OTEL_EXPORTER_OTLP_ENDPOINT"],
  [{ ENDPOINT: "c.invalid:99999", PROTOCOL: "grpc" }, "off, ignoring OTEL_EXPORTER_OTLP_ENDPOINT"],
  [{ ENDPOINT, OTEL_SDK_DISABLED: "TRUE" }, "off"],
  [{ ENDPOINT, OTEL_SDK_DISABLED: "false", OTEL_TRACES_EXPORTER: "console, otlp" }, usual],
  [{ ENDPOINT, OTEL_TRACES_EXPORTER: "none" }, "off"],
  [{ ENDPOINT, OTEL_TRACES_EXPORTER: "zipkin" }, "off, ignoring OTEL_TRACES_EXPORTER"],
  [{ ENDPOINT, OTEL_TRACES_SAMPLER: "xray" }, `${usual}, ignoring OTEL_TRACES_SAMPLER`],
  [
    { ENDPOINT, OTEL_TRACES_SAMPLER: "traceidratio", OTEL_TRACES_SAMPLER_ARG: "10%" },
    `${usual}, ignoring OTEL_TRACES_SAMPLER_ARG`,
  ],
])("%j: %s", (variables, expected) => {
  expect(resolved(variables)).toBe(expected);
});

test("lockd's own setting wins", () => {
  const other = { ENDPOINT: "http://other.invalid", PROTOCOL: "grpc", OTEL_SDK_DISABLED: "true" };
  const flags = { "otlp-endpoint": ENDPOINT };
  expect(resolved(other, flags)).toBe(`${usual}, ignoring OTEL_SDK_DISABLED`);
  expect(resolved({ ENDPOINT }, { "otlp-endpoint": "" })).toBe("off");
  // The setting says that it is HTTP, but not which encoding.
  expect(resolved({ PROTOCOL: "http/protobuf" }, flags)).toMatch(/^http\/protobuf /);
});

test("a password in lockd's setting is not taken for the port", () => {
  const url = "https://user:pw@c.invalid:8443/v1/traces";
  expect(resolved({}, { "otlp-endpoint": url })).toBe(`http ${url}`);
});

/** Starts a server, and makes one call for each `traceparent`. The SDK reads process.env. */
async function started(context: TestContext, variables: Variables, parents = [""]) {
  const env = envOf(variables);
  for (const [name, text] of Object.entries(env)) vi.stubEnv(name, text);
  onTestFinished(() => void vi.unstubAllEnvs());
  const node = await new Fleet(context).start({}, { env });
  for (const traceparent of parents) {
    const { status } = await call(`${node.url}/v1/x/overview`, { headers: { traceparent } });
    expect(status).toBe(200);
  }
  return node;
}

/**
 * The same; then stops the server, and returns a function that gives its log. A stop waits only
 * five seconds for the last export, which may therefore still be on its way.
 */
async function served(context: TestContext, variables: Variables, parents?: string[]) {
  const node = await started(context, { TIMEOUT: "600000", ...variables }, parents);
  await node.stop();
  return () => JSON.stringify(node.logs);
}

async function collectorOfTest() {
  const collector = await startCollector();
  onTestFinished(() => collector.stop());
  return collector;
}

test("spans carry the headers and the resource, and no secret is logged", async (context) => {
  const collector = await collectorOfTest();
  const log = await served(context, {
    ENDPOINT: collector.url.replace("//", "//user:s3cret@"),
    HEADERS: "x-api-key=s3cret%20key",
    OTEL_SERVICE_NAME: "locks",
    OTEL_RESOURCE_ATTRIBUTES: "service.name=other,deployment.environment.name=test",
  });
  await until(() => collector.exports.length > 0);
  expect(collector.exports[0]).toMatchObject({
    headers: { "x-api-key": "s3cret key" },
    resource: {
      "service.name": "locks",
      "service.version": "1.2.3",
      "service.instance.id": expect.stringMatching(/^[0-9a-f-]{36}$/),
      "deployment.environment.name": "test",
    },
  });
  expect(log()).toContain(`"collector":"${collector.url}"`);
  expect(log()).not.toContain("s3cret");
});

const low = `${"0".repeat(31)}1`;
const high = `f${"0".repeat(31)}`;

test.for([
  ["parentbased_always_off", [high]],
  ["always_off", []],
  ["always_on", [low, high]],
  ["traceidratio", [low]],
] as const)("the sampler %s", async ([sampler, expected], context) => {
  const collector = await collectorOfTest();
  const parents = [`00-${low}-00f067aa0ba902b7-00`, `00-${high}-00f067aa0ba902b7-01`];
  const sampling = { OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: "0.5" };
  await served(context, { ENDPOINT: collector.url, ...sampling }, parents);
  const traces = () => [...new Set(collector.spans.map(({ traceId }) => traceId))];
  await until(() => traces().length >= expected.length);
  expect(traces()).toEqual(expected);
});

test.for(["Authorization: Bearer s3cret=x", "Authorization: Bearer s3cret", "a=s3cret%0A"])(
  "the headers %j get a warning that does not quote them",
  async (HEADERS, context) => {
    const log = await served(context, { ENDPOINT: (await collectorOfTest()).url, HEADERS });
    expect(log()).toContain('"variable":"OTEL_EXPORTER_OTLP_HEADERS"');
    expect(log()).not.toContain("s3cret");
  },
);

test("gRPC sends the headers too, and a refusal that quotes them is masked", async (context) => {
  const seen: IncomingHttpHeaders[] = [];
  const collector = createServer().listen(0, "127.0.0.1");
  collector.on("stream", (stream: ServerHttp2Stream, headers) => {
    seen.push(headers);
    const refusal = { "grpc-status": "16", "grpc-message": "bad token s3cret" };
    stream.resume().on("end", () => stream.respond(refusal, { endStream: true }));
  });
  onTestFinished(() => void collector.close());
  await once(collector, "listening");
  const log = await served(context, {
    ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    PROTOCOL: "grpc",
    HEADERS: "authorization=old",
    TRACES_HEADERS: "Authorization=Bearer%20s3cret",
  });
  await until(() => expect(log()).toContain("bad token ***"));
  expect(seen[0]?.authorization).toBe("Bearer s3cret");
});

test.for(["a-bin=s3cret", "a!=s3cret", "a=s3cret%C3%A4"])(
  "gRPC cannot send the header %j, which does not stop the server",
  async (HEADERS, context) => {
    const { url } = await startRawCollector("grpc", context);
    const log = await served(context, { ENDPOINT: url, PROTOCOL: "grpc", HEADERS });
    expect(log()).toContain('"variable":"OTEL_EXPORTER_OTLP_HEADERS"');
    expect(log()).not.toContain("s3cret");
  },
);

const contentTypes = {
  grpc: "application/grpc",
  "http/protobuf": "application/x-protobuf",
  "http/json": "application/json",
} as const;
const protocols = Object.keys(contentTypes) as (keyof typeof contentTypes)[];

test.for(protocols)("%s with a private CA, a client key and gzip", async (PROTOCOL, context) => {
  const directory = ownDirectory(context);
  const saved = (name: string, text: string): string => {
    writeFileSync(path.join(directory, name), text);
    return path.join(directory, name);
  };
  const authority = await TestCa.make();
  const issue = async (usage: "serverAuth" | "clientAuth") => {
    const { certificate, key } = await authority.leaf({ usages: [usage], hosts: ["localhost"] });
    return { cert: `${certificate}`, key: `${key.export({ type: "pkcs8", format: "pem" })}` };
  };
  const ca = `${authority.issued.certificate}`;
  const client = await issue("clientAuth");
  const tls = { ...(await issue("serverAuth")), ca, requestCert: true };
  const { url, received } = await startRawCollector(PROTOCOL, context, { tls });
  const log = await served(context, {
    ENDPOINT: url,
    PROTOCOL,
    CERTIFICATE: saved("ca", ca),
    CLIENT_CERTIFICATE: saved("certificate", client.cert),
    TRACES_CLIENT_KEY: saved("key", client.key),
    COMPRESSION: "gzip",
    HEADERS: "x-team=a",
  });
  const encoding = PROTOCOL === "grpc" ? "grpc-encoding" : "content-encoding";
  const headers = { "content-type": contentTypes[PROTOCOL], [encoding]: "gzip", "x-team": "a" };
  // The spans of one call may be in two batches.
  const exported = await until(
    () => received.find(({ text }) => text.includes("lockd.http.")) ?? false,
  );
  expect(exported).toMatchObject({ headers });
  expect(log()).not.toMatch(/variable.ignored|exporter.error/);
});

test.for(protocols)(
  "%s repeats what an unavailable collector refused",
  async (PROTOCOL, context) => {
    const { url, received } = await startRawCollector(PROTOCOL, context, { first: "unavailable" });
    await started(context, { ENDPOINT: url, PROTOCOL, TIMEOUT: "600000" });
    await until(() => received.length > 1);
    expect(received[1]?.text).toBe(received[0]?.text);
  },
);

test.for(protocols)("%s gives a silent collector only the timeout", async (PROTOCOL, context) => {
  const { url } = await startRawCollector(PROTOCOL, context, { first: "silent" });
  // With the default, the server would have stopped before the export fails.
  const node = await started(context, { ENDPOINT: url, PROTOCOL, TIMEOUT: "50" });
  await node.stop();
  await standsStill(() => node.logs.length);
  expect(JSON.stringify(node.logs)).toMatch(/timed out|DEADLINE_EXCEEDED/);
});

test("gRPC does not go through the proxy of the bucket", async (context) => {
  const { url, received } = await startRawCollector("grpc", context);
  const proxy = await collectorOfTest();
  for (const name of ["grpc_proxy", "no_grpc_proxy", "no_proxy"]) vi.stubEnv(name, undefined);
  vi.stubEnv("https_proxy", proxy.url);
  await served(context, { ENDPOINT: url, PROTOCOL: "grpc" });
  await until(() => received.length > 0);
});
