/** Each promise of docs/guarantees.md names tests that exist, by file and title. */
import { existsSync, globSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";

const root = path.join(import.meta.dirname, "../..");
const page = readFileSync(path.join(root, "docs/guarantees.md"), "utf8");

/** Phrases on the page that refer to groups of test files. */
const groups: readonly (readonly [words: RegExp, pattern: string])[] = [
  [/\bqueue suite\b/i, "test/conformance/queue*.ts"],
  [/\btransaction suite\b/i, "test/conformance/*txn*.ts"],
  [/(?<!queue |transaction )\bsuite\b/i, "test/conformance/*.ts"],
  [/\bsimulator\b/i, "test/sim/**/*.ts"],
];

const rows = page
  .split("\n")
  .filter((line) => line.startsWith("| ") && !line.startsWith("| promise"))
  .map((line) => line.slice(2, -2).split(" | ") as [string, string]);

/** The files of a folder, or one file plus the sibling files that it imports. */
function filesIn(place: string): string[] {
  if (!statSync(path.join(root, place)).isDirectory()) {
    const text = readFileSync(path.join(root, place), "utf8");
    const taken = [...text.matchAll(/from "\.\/([^"]+)"/g)].map(([, file = ""]) => file);
    return [place, ...taken.map((file) => path.posix.join(path.posix.dirname(place), file))];
  }
  return globSync(`${place.replace(/\/$/, "")}/**/*`, { cwd: root }).filter((file) =>
    statSync(path.join(root, file)).isFile(),
  );
}

/** The broken references among the tests that a promise cites. */
function faults(held: string): string[] {
  const named = [...held.matchAll(/`((?:test|bench)\/[^`]+)`/g)].map(([, file = ""]) => file);
  const missing = named.filter((file) => !existsSync(path.join(root, file)));
  const grouped = groups.flatMap(([words, pattern]) =>
    words.test(held) ? globSync(pattern, { cwd: root }) : [],
  );
  const present = named.filter((file) => !missing.includes(file)).flatMap(filesIn);
  const files = [...new Set([...present, ...grouped])];
  if (files.length === 0) return [...missing, "no test is named"];
  const text = files.map((file) => readFileSync(path.join(root, file), "utf8")).join("\n");
  return [...missing, ...missingTitles(held, text)];
}

/** The quoted titles that are not in `text`; `…` matches omitted text or a value. */
function missingTitles(held: string, text: string): string[] {
  const titles = [...held.replace(/`[^`]*`/g, "").matchAll(/"([^"]+)"/g)].map(([, t = ""]) => t);
  const unescaped = text.replaceAll('\\"', '"');
  return titles.filter((title) =>
    title
      .split("…")
      .map((part) => part.trim())
      .some((part) => !unescaped.includes(part)),
  );
}

test("there are promises, and each cites a test", () => {
  expect(rows.length).toBeGreaterThan(25);
  for (const row of rows.slice(1)) expect(row).toHaveLength(2);
  const prose = page
    .split("\n")
    .filter((line) => line !== "" && !/^(#|\|)/.test(line))
    .filter((line) => !/^(Each promise names|Not promised:)/.test(line));
  expect(prose).toEqual([]);
});

test.each(rows.filter(([promise]) => !/^-+$/.test(promise)))("%s", (_, held) => {
  expect(faults(held)).toEqual([]);
});

test("a missing file or title is noticed", () => {
  expect(faults("`test/nowhere.test.ts`")).toEqual(["test/nowhere.test.ts", "no test is named"]);
  expect(faults('suite, "no such title at all"')).toEqual(["no such title at all"]);
  expect(faults("somebody's word")).toEqual(["no test is named"]);
});
