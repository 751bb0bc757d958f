import { readFileSync } from "node:fs";
import ts from "typescript";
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

test("every parameter in the reference has a name that says something", () => {
  const unnamed: string[] = [];
  for (const { name, node } of exported) {
    const visit = (child: ts.Node): void => {
      // The reference shows no bodies.
      if (ts.isBlock(child)) return;
      const parameter = ts.isParameter(child) ? child.name.getText() : "";
      if (/^(\w|one)$/.test(parameter)) unnamed.push(`${name}: ${child.getText()}`);
      ts.forEachChild(child, visit);
    };
    visit(node);
  }
  expect(unnamed).toEqual([]);
});
