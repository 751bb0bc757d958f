/** The worked examples of docs/reference/lql.md do what the page says. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { applyToBytes } from "../../src/features/query/lql/mutation/apply-mutations.ts";
import { parseMutations } from "../../src/features/query/lql/mutation/parse-mutations.ts";

const page = readFileSync(path.join(import.meta.dirname, "../../docs/reference/lql.md"), "utf8");
const table = page.slice(page.indexOf("| before | mutations | after |"));
const examples = [...table.matchAll(/^\| `(\{.*)` \| `(.*)` \| `(.*)` \|$/gm)];

test("the page has nine examples", () => {
  expect(examples).toHaveLength(9);
});

test.each(examples.map(([, ...cells]) => cells))("%s %s", (before, expressions, after) => {
  const parsed = parseMutations(expressions ?? "", { now: new Date(0), files: "refuse" });
  expect(Buffer.from(applyToBytes(Buffer.from(before ?? ""), parsed)).toString()).toBe(after);
});

test("the forms of the table parse", () => {
  const text = page.slice(page.indexOf("| form | effect |"), page.indexOf("Several expressions"));
  const forms = text.split("\n").flatMap((line) => {
    const cell = /^\| (.*?) \| /.exec(line)?.[1] ?? "";
    return [...cell.matchAll(/`([^`]+)`/g)].map(([, form]) => form ?? "");
  });
  const whole = forms.filter((form) => form.includes("/"));
  expect(whole.length).toBeGreaterThan(10);
  for (const form of whole) parseMutations([form], { now: new Date(0), files: "allow" });
});
