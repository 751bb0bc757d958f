/** The architecture page names what the source tree has, and the tests' README their folders. */
import { readdirSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { composingFiles } from "../../scripts/house-rules/feature-rules.ts";
import { pages } from "./pages.ts";

const all = pages();
const page = all.get("docs/architecture.md") ?? "";

function foldersIn(folder: string): string[] {
  return readdirSync(path.join(import.meta.dirname, "../..", folder), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name);
}

test.each(foldersIn("src/features"))("the feature %s has a README, and a link to it", (name) => {
  expect(all.get(`src/features/${name}/README.md`)).toMatch(/## Ports\n.*## Where to begin\n/s);
  expect(page).toContain(`](../src/features/${name}/README.md)`);
});

test("every folder of src and of the engine is described", () => {
  const folders = [...foldersIn("src"), ...foldersIn("src/engine")];
  expect(folders.filter((name) => !new RegExp(`[\`/]${name}/\``).test(page))).toEqual([]);
});

test("every composing file is named", () => {
  const names = composingFiles.map((file) => `\`${path.posix.relative("src", file)}\``);
  expect(names.filter((name) => !page.includes(name))).toEqual([]);
});

test("the table of the tests' README lists exactly their folders", () => {
  const firstColumn = all.get("test/README.md")?.match(/^\|[^|]*/gm) ?? [];
  const listed = firstColumn.join("").match(/(?<=`)[\w-]+(?=\/`)/g);
  expect(listed?.toSorted()).toEqual(foldersIn("test").toSorted());
});
