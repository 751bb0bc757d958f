/** A command propagates its caller's trace context, and the server exports spans for it. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { installedProgram } from "../deploy/shipped.ts";
import { type Collector, startCollector, startRawCollector } from "../support/otlp-collector.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
const env = {
  TRACEPARENT: `00-${traceId}-00f067aa0ba902b7-01`,
  LOCKD_CLIENT_CORRELATION_ID: "c-1",
};

const sandbox = new Sandbox();
let collector: Collector;
beforeAll(async () => {
  collector = await startCollector();
});
afterAll(async () => {
  await collector.stop();
  sandbox.remove();
});

test("a trace goes from a command's environment to its server's collector", async () => {
  const server = await sandbox.serve(["--otlp-endpoint", collector.url, "--drain-grace", "0s"]);
  const acquired = await sandbox.run(["acquire", "-k", "k", "-s", server.url, "--json"], { env });
  expect(acquired.code).toBe(0);
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
  const ours = collector.spans.filter((span) => span.traceId === traceId);
  const names = ours.map(({ name }) => name);
  expect(names).toContain("lockd.http.acquire");
  expect(names).toContain("lockd.storage.apply");
  const operation = ours.find(({ name }) => name === "lockd.tx.acquire");
  expect(operation?.attributes["lockd.operation"]).toBe("acquire");
});

// The timeout is far beyond that of the test, which thus ends only if the server does not wait.
test.concurrent.for(["grpc", "http/protobuf"] as const)(
  "the installed program sends %s, and exits although the collector is silent",
  async (protocol, context) => {
    const own = new Sandbox(await installedProgram());
    context.onTestFinished(() => own.remove());
    const { url, received } = await startRawCollector(protocol, context, { first: "silent" });
    own.env.OTEL_EXPORTER_OTLP_ENDPOINT = url;
    own.env.OTEL_EXPORTER_OTLP_PROTOCOL = protocol;
    own.env.OTEL_EXPORTER_OTLP_TIMEOUT = "3600000";
    const server = await own.serve(["--drain-grace", "0s"]);
    context.onTestFinished(() => void server.child.kill("SIGKILL"));
    await fetch(`${server.url}/v1/x/overview`);
    // A server that stops gives its exports only 5 s, in which one may not even arrive.
    await until(() => received.length > 0);
    server.child.kill("SIGTERM");
    await until(() => server.child.exitCode === 0);
    context.expect(received[0]?.headers["content-type"]).toMatch(/grpc|protobuf/);
    context.expect(received[0]?.text).toContain("lockd.http.");
  },
);

test("an invalid OTLP endpoint is a usage error", async () => {
  const wrong = await sandbox.run(["serve", "--store", "mem://", "--otlp-endpoint", "ftp://c"]);
  expect(wrong.code).toBe(2);
  expect(wrong.stderr).toContain("otlp-endpoint");
});
