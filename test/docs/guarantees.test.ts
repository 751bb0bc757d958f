/** Each promise of docs/reference/guarantees.md names files of tests, and nothing else. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";

const root = path.join(import.meta.dirname, "../..");
const lines = readFileSync(path.join(root, "docs/reference/guarantees.md"), "utf8").split("\n");

const rows = lines
  .filter((line) => line.startsWith("| ") && !line.startsWith("| promise"))
  .map((line) => line.slice(2, -2).split(" | "));

/** A test file, a group of conformance cases, a chaos test or a transcript, in backticks. */
const citation =
  /^`(test\/\S+(?:\.test\.tsx?|-cases\.ts|-chaos\.ts)|test\/transcripts\/\S+\.txt)`$/;

/** The entries of a row's second column that are not an existing file of tests. */
function invalidCitations(tests: string): string[] {
  return tests.split("; ").filter((entry) => {
    const file = citation.exec(entry)?.[1];
    return file === undefined || !existsSync(path.join(root, file));
  });
}

test("there are promises, and all of them are rows of the tables", () => {
  expect(rows.length).toBeGreaterThan(25);
  for (const row of rows) expect(row).toHaveLength(2);
  const promises = lines.slice(0, lines.indexOf("## Not promised"));
  const prose = promises.filter((line) => !/^($|#|\||Each promise names)/.test(line));
  expect(prose).toEqual([]);
});

test.each(rows)("%s", (_promise, tests) => {
  expect(invalidCitations(tests)).toEqual([]);
});

test.each([
  "`test/nowhere.test.ts`",
  "`test/support/until.ts`",
  "`test/conformance`",
  "suite",
  "the simulator",
  "",
])("%j does not count as a test", (entry) => {
  expect(invalidCitations(`\`test/docs/guarantees.test.ts\`; ${entry}`)).toEqual([entry]);
});
