/** Everything that docs/reference/lql.md says in examples is true. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, it } from "vitest";
import { matchSelector } from "../../../../src/features/query/client/lql-functions.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";

const page = readFileSync(
  path.join(import.meta.dirname, "../../../../docs/reference/lql.md"),
  "utf8",
);

/** The text of a heading's section up to the next heading of its level or above. */
function section(heading: string): string {
  const from = page.indexOf(`\n## ${heading}\n`);
  const to = page.indexOf("\n## ", from + 4);
  return page.slice(from, to === -1 ? undefined : to);
}

const selectors = section("Selectors");

/** Cells of the rows of a table that begin with code; a bar in a cell is written `\|`. */
function rows(text: string): string[][] {
  return [...text.matchAll(/^\| (`.*|\(empty\).*) \|$/gm)].map(([, row = ""]) =>
    row.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll("\\|", "|")),
  );
}

const code = (cell: string): string => /^`(.*)`$/.exec(cell)?.[1] ?? "";

/** The code spans of a cell. */
function codes(cell = ""): string[] {
  return [...cell.matchAll(/`([^`]+)`/g)].map(([, text = ""]) => text);
}

const [, forms = "", examples = ""] = selectors.split(/^\|---.*$/m);

describe("the table of forms", () => {
  const entries = rows(forms);

  it("is found in the page", () => {
    expect(entries.length).toBeGreaterThanOrEqual(15);
  });

  it.each(entries)("%s has the JSON form %s", (text, json) => {
    const parsed = checkSelector(parseSelector(text === "(empty)" ? "" : code(text)));
    expect(parsed).toEqual(checkSelector(JSON.parse(code(json ?? ""))));
  });
});

describe("the worked examples", () => {
  const entries = rows(examples);

  it("are ten", () => {
    expect(entries).toHaveLength(10);
  });

  it.each(entries)("%s finds %s, not %s", (text, found, others) => {
    const selector = parseSelector(code(text));
    const finds = (cell?: string) => codes(cell).map((json) => matchSelector(selector, json));
    expect(new Set(finds(found))).toEqual(new Set([true]));
    expect(new Set(finds(others))).toEqual(new Set([false]));
  });
});
