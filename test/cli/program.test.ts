/** The command index read at startup: the build's outline, else oclif's manifest. */
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import {
  fullTopic,
  outlineFile,
  outlineOf,
  readManifest,
  readProgram,
} from "../../src/cli/program.ts";

const root = path.join(import.meta.dirname, "../..");

test("the built outline matches the manifest", () => {
  const built = JSON.parse(readFileSync(path.join(root, outlineFile), "utf8"));
  expect(built).toEqual(outlineOf(readManifest(root)));
});

test("without a build the manifest is used, and a broken outline is an error", () => {
  const folder = mkdtempSync(path.join(tmpdir(), "lockd-program-"));
  try {
    copyFileSync(path.join(root, "oclif.manifest.json"), path.join(folder, "oclif.manifest.json"));
    expect(readProgram(folder)).toEqual({ ...readProgram(root), root: folder });
    mkdirSync(path.join(folder, "dist"));
    writeFileSync(path.join(folder, outlineFile), "{");
    expect(() => readProgram(folder)).toThrow(SyntaxError);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("aliases resolve to their command, and serve flags may come first", () => {
  const manifest = {
    version: "1.2.3",
    commands: {
      serve: {
        id: "serve",
        flags: {
          store: { name: "store", char: "s", type: "option" },
          loud: { name: "loud", type: "boolean" },
        },
      },
      "queue:ls": { id: "queue:ls", aliases: ["queue:list"], hiddenAliases: ["q"], flags: {} },
      spare: { id: "spare", hidden: true, aliases: [], flags: {} },
    },
  } as const;
  expect(outlineOf(manifest)).toEqual({
    version: "1.2.3",
    ids: {
      serve: "serve",
      "queue:ls": "queue:ls",
      "queue:list": "queue:ls",
      q: "queue:ls",
      spare: "spare",
    },
    hidden: ["spare"],
    leadingFlags: [
      { name: "store", char: "s", takesValue: true },
      { name: "loud", takesValue: false },
    ],
  });
});

test.each([
  ["q", "queue"],
  ["q:dlq", "queue:dlq"],
  ["ns:set", "namespace:set"],
  ["queue", "queue"],
  ["nosuch", "nosuch"],
  ["", ""],
])("the topic %j is %j in full", (typed, full) => {
  expect(fullTopic(typed, readProgram(root).ids)).toBe(full);
});
