/** Log lines: the order of fields, short and verbose names, and the ids of a span. */
import { Writable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { tracedTelemetry } from "../../src/features/telemetry/platform/otlp-tracing.ts";
import { logBufferBytesMax, openTelemetry } from "../../src/platform/telemetry.ts";
import type { Tracing } from "../../src/ports/tracing.ts";
import { until } from "../support/until.ts";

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

test.for([
  [{ mode: "json" }, /^\{"ts":"\S+","lvl":"warn","msg":"log.dropped",.*"lines":3\}\n$/],
  [{ mode: "json", verboseFields: true }, /^\{"time":.*"message":"log.dropped",.*"lines":3\}\n$/],
  [{ mode: "console" }, /^\S+ WARN {2}log.dropped sys=cli.root lines=3\n$/],
] as const)("each gap in the log is counted in its place: %j", async ([format, notice]) => {
  const lines: string[] = [];
  const stderr = new Writable({
    write(chunk, _, done) {
      lines.push(String(chunk).slice(0, 200));
      setImmediate(done);
    },
  });
  const spy = vi.spyOn(process, "stderr", "get").mockReturnValue(stderr as typeof process.stderr);
  onTestFinished(() => spy.mockRestore());
  const telemetry = openTelemetry({ level: "error", ...format });
  const text = "x".repeat(logBufferBytesMax / 2);
  for (let gap = 0; gap < 2; gap += 1) {
    for (let n = 0; n < 5; n += 1) telemetry.error("sys", `line.${n}`, { text });
    await until(() => stderr.writableLength === 0);
    expect(lines.splice(0)).toEqual(
      [/line.0/, /line.1/, notice].map((line) => expect.stringMatching(line)),
    );
  }
});

test("a gap in the log lasts until the reader has emptied the buffer", () => {
  const events: string[] = [];
  const waiting: (() => void)[] = [];
  const stderr = new Writable({
    write(chunk, _, done) {
      events.push(JSON.parse(String(chunk)).msg);
      waiting.push(done);
    },
  });
  const spy = vi.spyOn(process, "stderr", "get").mockReturnValue(stderr as typeof process.stderr);
  onTestFinished(() => spy.mockRestore());
  const telemetry = openTelemetry({ level: "error", mode: "json" });
  const text = "x".repeat(logBufferBytesMax / 2);
  for (const event of ["first", "second", "third"]) telemetry.error("sys", event, { text });
  waiting.shift()?.();
  telemetry.error("sys", "fourth", {});
  for (const done of waiting) done();
  expect(events).toEqual(["first", "second", "log.dropped"]);
});
