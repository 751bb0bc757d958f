import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  docCommentOf,
  exportsOf,
  libraryPage,
  libraryPageFile,
} from "../../scripts/library-docs.ts";
import * as library from "../../src/index.ts";

const exported = exportsOf("src/index.ts");

test("docs/reference/library.md is up to date (npm run docs)", () => {
  expect(libraryPage()).toBe(readFileSync(libraryPageFile, "utf8"));
});

test("the reference has everything that the library exports at run time", () => {
  expect(exported.map(({ name }) => name)).toEqual(expect.arrayContaining(Object.keys(library)));
});

test("every export has a doc comment", () => {
  const bare = exported.filter(({ node }) => docCommentOf(node) === "");
  expect(bare.map(({ file, name }) => `${file}: ${name}`)).toEqual([]);
});
