/** A summary stands for the beginning of a file of lines, and only for that very file. */
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readSummarized } from "../../../src/platform/files/line-log.ts";

type Entries = readonly { readonly n: number }[];

const sumOf = (entries: Entries): number => entries.reduce((sum, { n }) => sum + n, 0);
const lines = (n: number, count: number): string => `{"n":${n},"text":"äö"}\n`.repeat(count);

function newLog() {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-lines-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const files = { file: path.join(directory, "log"), summaryFile: path.join(directory, "summary") };
  const summarized: number[] = [];
  const summarize = (entries: Entries): Entries => {
    summarized.push(entries.length);
    return [{ n: sumOf(entries) }];
  };
  const sum = () => sumOf(readSummarized({ ...files, prefix: '{"n"', summarize }));
  writeFileSync(files.file, lines(1, 10_000));
  return { ...files, directory, summarized, sum };
}

test("each line is summarized once, also one that was half written at the time", () => {
  const { file, sum, summarized } = newLog();
  appendFileSync(file, '{"n":');
  expect(sum()).toBe(10_000);
  appendFileSync(file, "5}");
  expect(sum()).toBe(10_005);
  appendFileSync(file, `\n${lines(1, 1_000)}`);
  expect([sum(), sum()]).toEqual([11_005, 11_005]);
  expect(summarized).toEqual([10_000, 1_002]);
});

test.each(['{"other":1}\n', "\0".repeat(12)])("a long stretch of %j is passed once", (text) => {
  const { file, sum, summarized } = newLog();
  sum();
  appendFileSync(file, `${text.repeat(100_000)}\n${lines(1, 1)}`);
  expect([sum(), sum()]).toEqual([10_001, 10_001]);
  expect(summarized).toEqual([10_000, 2]);
});

test.each([0, 3, 20_000])("a file that begins anew with %i lines ignores the summary", (count) => {
  const { file, sum } = newLog();
  sum();
  writeFileSync(file, lines(2, count));
  expect(sum()).toBe(2 * count);
});

test.each(["", "{", "{}"])("the damaged summary %j is ignored", (text) => {
  const { summaryFile, sum } = newLog();
  writeFileSync(summaryFile, text);
  expect(sum()).toBe(10_000);
});

test("a summary that cannot be written fails nothing, and leaves no draft", () => {
  const { directory, summaryFile, sum } = newLog();
  mkdirSync(summaryFile);
  expect(sum()).toBe(10_000);
  expect(readdirSync(directory)).toEqual(["log", "summary"]);
});
