/** Users' text stays text: in results, notes, errors, progress, logs and the dashboard. */
import { execFileSync } from "node:child_process";
import { expect, onTestFinished, test, vi } from "vitest";
import { parse } from "yaml";
import { escapeControls } from "../../../src/api/control-characters.ts";
import { failure, LockdProtocolError } from "../../../src/api/errors.ts";
import { exportLine } from "../../../src/cli/output/eval-output.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import {
  collectOut,
  fieldLines,
  note,
  writeOut,
  writeResult,
} from "../../../src/cli/output/output.ts";
import { escapedJson } from "../../../src/cli/output/plain-text.ts";
import { progressLine } from "../../../src/cli/output/progress.ts";
import { printState } from "../../../src/cli/state/state-format.ts";
import { writeRows } from "../../../src/features/query/cli/query.ts";
import { openTelemetry } from "../../../src/platform/telemetry.ts";
import { line, lineText } from "../../../src/tui/view/line.ts";

const hostile = "é😀'\\n\u001b[31m\u009b\u007f\u202e\u200f\u061c\u2028\r\t\nFORGED\n";
const control = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/u;

/** The text has this many lines, still shows the words, and has no other control character. */
function expectLines(text: string, count?: number): void {
  const lines = text.replace(/\n$/, "").split("\n");
  if (count !== undefined) expect(lines).toHaveLength(count);
  expect(lines.join(" ")).toContain("FORGED");
  expect(lines.filter((one) => control.test(one) || /^\s*FORGED/.test(one))).toEqual([]);
}

async function* streamOf<Item>(items: readonly Item[]): AsyncGenerator<Item> {
  yield* items;
}

test("exactly the control characters are escaped, in text and in streamed JSON", async () => {
  const all = Array.from({ length: 0xd800 }, (_, code) => String.fromCharCode(code));
  const changed = all.filter((one) => escapeControls(one) !== one);
  expect(changed).toEqual(all.filter((one) => control.test(one)));
  const json = JSON.stringify(all);
  expect(JSON.parse(escapeControls(json))).toEqual(all);
  const streamed = await Array.fromAsync(escapedJson(streamOf([json])));
  expect(Buffer.concat(streamed).toString()).toBe(escapeControls(json));
});

test("streamed JSON may be cut anywhere, and keeps bytes that are not UTF-8", async () => {
  const given = Buffer.concat([Buffer.from('"\u202e\u009b'), Buffer.of(0xff, 0xe2)]);
  const chunks = escapedJson(streamOf([...given].map((byte) => Buffer.of(byte))));
  const written = Buffer.concat(await Array.fromAsync(chunks));
  expect(written.toString("latin1")).toBe('"\\u202e\\u009b\xff\xe2');
});

test("a result keeps its lines as text, and its value as JSON", async () => {
  const value = { owner: hostile, attributes: { [hostile]: hostile } };
  const printed = (json: boolean) =>
    collectOut(() => writeResult({ json }, value, fieldLines(value)));
  expectLines(await printed(false), 2);
  expectLines(await printed(true), 6);
  expect(JSON.parse(await printed(true))).toEqual(value);
});

test("bytes are written as they are", async () => {
  expect(await collectOut(() => writeOut(Buffer.from(hostile)))).toBe(hostile);
});

test("a state keeps its value as JSON and YAML, and its bytes as raw", async () => {
  const state = { [hostile]: hostile, plain: "a\u202eb", block: "a\n\u009bb" };
  const body = Buffer.from(JSON.stringify(state));
  const stored = { exists: true, body, size: body.length } as never;
  const printed = (type: "json" | "yaml" | "raw") =>
    collectOut(async () => void (await printState(stored, { file: undefined, type })));
  for (const type of ["json", "yaml"] as const) {
    expectLines(await printed(type));
    expect(parse(await printed(type))).toEqual(state);
  }
  expect(await printed("raw")).toBe(`${body}\n`);
});

test("a query's documents are escaped on a terminal, and stay bytes elsewhere", async () => {
  const doc = Buffer.from(JSON.stringify({ text: hostile }));
  const rows = () => streamOf([{ namespace: "n", key: "k", version: 1, doc }]);
  const target = { file: undefined, directory: undefined, rows: false };
  const { isTTY } = process.stdout;
  onTestFinished(() => void Object.assign(process.stdout, { isTTY }));
  process.stdout.isTTY = false;
  expect(await collectOut(() => writeRows(rows(), target))).toBe(`${doc}\n`);
  process.stdout.isTTY = true;
  const shown = await collectOut(() => writeRows(rows(), target));
  expectLines(shown, 1);
  expect(JSON.parse(shown)).toEqual({ text: hostile });
});

test("a note is one line", () => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  note(`held by ${hostile}`);
  const written = write.mock.calls.join("");
  write.mockRestore();
  expectLines(written, 1);
});

test.each([
  failure("invalid_key", hostile),
  new LockdProtocolError("protocol", hostile),
  new Error(hostile),
])("the message of a $name is one line", (error) => {
  expectLines(failureReport(error).text.replace(/^next: .*\n/m, ""), 1);
});

test("an assignment is one line, and gives the shell its value", () => {
  const assignment = exportLine("VALUE", `${hostile}$(echo no) %s\n\n`);
  expectLines(assignment, 1);
  const script = 'eval "$1"; exec sh -c \'printf %s "$VALUE"\'';
  const value = execFileSync("sh", ["-euc", script, "sh", assignment], { encoding: "utf8" });
  expect(value).toBe(`${hostile}$(echo no) %s\n\n`);
});

test("a progress bar and a line of the dashboard are one line", () => {
  expectLines(progressLine({ label: hostile, total: 2, done: 1, elapsedMs: 1_000 }, 200), 1);
  expectLines(lineText(line(hostile)), 1);
});

test.each(["console", "json"] as const)("an entry of the %s log is one line", (mode) => {
  const lines: string[] = [];
  const log = openTelemetry({ level: "info", mode, write: (text) => lines.push(text) });
  log.warn("sys", hostile, { owner: hostile });
  expectLines(lines.join(""), 1);
  if (mode === "json") expect(JSON.parse(lines.join(""))).toMatchObject({ owner: hostile });
});
