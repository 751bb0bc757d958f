/** The trace a request belongs to: from OpenTelemetry, from the environment, or from the caller. */
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { versionPath } from "../../../../src/api/versions.ts";
import { createClient } from "../../../../src/index.ts";
import {
  activeTraceContext,
  inheritedTraceContext,
  type TraceContextSource,
  traceHeaders,
} from "../../../../src/platform/trace-context.ts";

const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
const spanId = "00f067aa0ba902b7";
const traceparent = `00-${traceId}-${spanId}-01`;

const seen: IncomingHttpHeaders[] = [];
const server = createServer((request, response) => {
  seen.push(request.headers);
  response.writeHead(200, { "content-type": "application/json" });
  const description = { namespace: "default", key: "k", version: 0 };
  response.end(JSON.stringify(request.url === versionPath ? { version: "1.2.3" } : description));
});
beforeAll(() => new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve)));
afterAll(() => void server.close());

/** The headers that one request of a client has. */
async function headersOf(traceContext?: TraceContextSource): Promise<IncomingHttpHeaders> {
  const { port } = server.address() as AddressInfo;
  await using client = createClient({ endpoints: `http://127.0.0.1:${port}`, traceContext });
  await client.describe("k");
  return seen.at(-1) ?? {};
}

test("the caller's trace context is sent; without one, no trace headers are", async () => {
  expect(activeTraceContext()).toBeUndefined();
  expect(await headersOf()).not.toHaveProperty("traceparent");
  const given = await headersOf(() => ({ traceparent, tracestate: "a=b", baggage: "user=7" }));
  expect(given).toMatchObject({ traceparent, tracestate: "a=b", baggage: "user=7" });
});

test("the active span is sent if the application has registered OpenTelemetry", async () => {
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  try {
    const spanContext = { traceId, spanId, traceFlags: 1 };
    const active = trace.setSpanContext(context.active(), spanContext);
    const inside = await context.with(active, () => headersOf());
    expect(inside).toMatchObject({ traceparent });
    expect(await headersOf()).not.toHaveProperty("traceparent");
  } finally {
    propagation.disable();
    context.disable();
  }
});

test("a command sends the trace from its environment, unless that is malformed", () => {
  const inherited = inheritedTraceContext({ TRACEPARENT: traceparent, TRACESTATE: "a=b" });
  expect(inherited?.()).toEqual({ traceparent, tracestate: "a=b", baggage: undefined });
  for (const wrong of ["", "00-1-2-01", traceparent.toUpperCase(), `ff${traceparent.slice(2)}`]) {
    expect(inheritedTraceContext({ TRACEPARENT: wrong })).toBeUndefined();
  }
});

test("values that are not valid in a header are omitted", () => {
  const context = { traceparent, tracestate: "a\r\nevil: 1", baggage: "x".repeat(9_000) };
  expect(traceHeaders(context)).toEqual(["traceparent", traceparent]);
  expect(traceHeaders({ traceparent: "no" })).toEqual([]);
});
