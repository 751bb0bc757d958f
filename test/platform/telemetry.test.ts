/** Log lines: the order of fields, short and verbose names, and the ids of a span. */
import { expect, test } from "vitest";
import { tracedTelemetry } from "../../src/features/telemetry/platform/otlp-tracing.ts";
import { openTelemetry } from "../../src/platform/telemetry.ts";
import type { Tracing } from "../../src/ports/tracing.ts";

async function written(options: { readonly verboseFields?: boolean; readonly active?: boolean }) {
  const lines: string[] = [];
  const plain = openTelemetry({
    level: "info",
    mode: "json",
    verboseFields: options.verboseFields === true,
    write: (line) => lines.push(line),
  });
  const span = { traceId: "t".repeat(32), spanId: "s".repeat(16), correlationId: undefined };
  const tracing = { active: () => (options.active ? span : undefined) } as Tracing;
  const telemetry = tracedTelemetry(plain, tracing);
  telemetry.warn("sys.a", "event.b", { cid: "c" });
  telemetry.debug("sys.a", "unseen");
  expect(lines).toHaveLength(1);
  return JSON.parse(lines[0] ?? "") as Record<string, unknown>;
}

test("ts, lvl, msg, then app, sys and the fields", async () => {
  const line = await written({});
  expect(Object.keys(line)).toEqual(["ts", "lvl", "msg", "app", "sys", "cid"]);
  expect(line).toMatchObject({ lvl: "warn", msg: "event.b", app: "lockd", sys: "sys.a", cid: "c" });
});

test("verbose field names", async () => {
  const line = await written({ verboseFields: true });
  expect(Object.keys(line).slice(0, 3)).toEqual(["time", "level", "message"]);
});

test("a line logged inside a span has the span's ids", async () => {
  const { trace_id: trace, span_id: span } = await written({ active: true });
  expect([trace, span]).toEqual(["t".repeat(32), "s".repeat(16)]);
});

test("values are JSON, or plain on the console; undefined ones are omitted", () => {
  const fields = { n: 1.5, yes: true, none: undefined, text: 'a "b"\n\u001b[31m\u2028\ud800' };
  const told = (options: { readonly mode: "json" | "console" }): string => {
    const lines: string[] = [];
    const log = openTelemetry({ ...options, level: "trace", write: (line) => lines.push(line) });
    log.trace("sys.a", "100 %s", fields);
    return lines.join("").replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/, "T");
  };
  expect(told({ mode: "json" })).toBe(
    '{"ts":"T","lvl":"trace","msg":"100 %s","app":"lockd","sys":"sys.a","n":1.5,"yes":true,' +
      '"text":"a \\"b\\"\\n\\u001b[31m\\u2028\ufffd"}\n',
  );
  const plain = 'n=1.5 yes=true text=a "b"\\n\\u001b[31m\\u2028\ud800';
  expect(told({ mode: "console" })).toBe(`T TRACE 100 %s sys=sys.a ${plain}\n`);
});
