/** OpenTelemetry's standard variables. Every collector that is contacted is one of the test. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http2";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, type TestContext, test, vi } from "vitest";
import { Fleet, nodeOptionsOf, type Settings } from "../support/fleet.ts";
import { startCollector } from "../support/otlp-collector.ts";
import { call } from "./raw-http.ts";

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
  [{ ENDPOINT, PROTOCOL: "http/protobuf" }, `${usual}, ignoring OTEL_EXPORTER_OTLP_PROTOCOL`],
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
});

test("a password in lockd's setting is not taken for the port", () => {
  const url = "https://user:pw@c.invalid:8443/v1/traces";
  expect(resolved({}, { "otlp-endpoint": url })).toBe(`http ${url}`);
});

/** Serves one call for each `traceparent`, and returns the log. The SDK reads process.env. */
async function served(context: TestContext, variables: Variables, parents = [""]) {
  const env = envOf(variables);
  for (const [name, text] of Object.entries(env)) vi.stubEnv(name, text);
  onTestFinished(() => void vi.unstubAllEnvs());
  const node = await new Fleet(context).start({}, { env });
  for (const traceparent of parents) {
    const { status } = await call(`${node.url}/v1/x/overview`, { headers: { traceparent } });
    expect(status).toBe(200);
  }
  await node.stop();
  return JSON.stringify(node.logs);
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
  expect(collector.exports[0]).toMatchObject({
    headers: { "x-api-key": "s3cret key" },
    resource: {
      "service.name": "locks",
      "service.version": "1.2.3",
      "service.instance.id": expect.stringMatching(/^[0-9a-f-]{36}$/),
      "deployment.environment.name": "test",
    },
  });
  expect(log).toContain(`"collector":"${collector.url}"`);
  expect(log).not.toContain("s3cret");
});

const [low, high] = [`${"0".repeat(31)}1`, `f${"0".repeat(31)}`];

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
  expect([...new Set(collector.spans.map(({ traceId }) => traceId))]).toEqual(expected);
});

test.for(["Authorization: Bearer s3cret=x", "Authorization: Bearer s3cret", "a=s3cret%0A"])(
  "the headers %j get a warning that does not quote them",
  async (HEADERS, context) => {
    const log = await served(context, { ENDPOINT: (await collectorOfTest()).url, HEADERS });
    expect(log).toContain('"variable":"OTEL_EXPORTER_OTLP_HEADERS"');
    expect(log).not.toContain("s3cret");
  },
);

test("gRPC sends the headers too, and a refusal that quotes them is masked", async (context) => {
  const seen: IncomingHttpHeaders[] = [];
  const collector = createServer((request, response) => {
    seen.push(request.resume().headers);
    const refusal = { "grpc-status": "16", "grpc-message": "bad token s3cret" };
    response.writeHead(200, refusal).end();
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void collector.close());
  await once(collector, "listening");
  const log = await served(context, {
    ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    PROTOCOL: "grpc",
    HEADERS: "authorization=old",
    TRACES_HEADERS: "Authorization=Bearer%20s3cret",
  });
  expect(seen[0]?.authorization).toBe("Bearer s3cret");
  expect(log).toContain("bad token ***");
});
