/** A command propagates its caller's trace context, and the server exports spans for it. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Collector, startCollector } from "../support/otlp-collector.ts";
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

test("an invalid OTLP endpoint is a usage error", async () => {
  const wrong = await sandbox.run(["serve", "--store", "mem://", "--otlp-endpoint", "ftp://c"]);
  expect(wrong.code).toBe(2);
  expect(wrong.stderr).toContain("otlp-endpoint");
});
