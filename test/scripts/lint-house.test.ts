/** The lint as a program: a broken rule fails it, and a length does not. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";

const root = path.join(import.meta.dirname, "../..");

/** Runs a copy of the lint on a tree with one source file. */
function lint(text: string) {
  const tree = mkdtempSync(path.join(tmpdir(), "lockd-lint-"));
  onTestFinished(() => rmSync(tree, { recursive: true }));
  for (const folder of ["src/api", "test", "bench", "examples", "devenv"]) {
    mkdirSync(path.join(tree, folder), { recursive: true });
  }
  for (const name of ["package.json", "scripts/lint-house.ts", "scripts/house-rules"]) {
    cpSync(path.join(root, name), path.join(tree, name), { recursive: true });
  }
  symlinkSync(path.join(root, "node_modules"), path.join(tree, "node_modules"));
  writeFileSync(path.join(tree, "src/api/a.ts"), text);
  return spawnSync(process.execPath, ["scripts/lint-house.ts"], { cwd: tree, encoding: "utf8" });
}

test("a broken rule fails the lint", () => {
  const { status, stdout } = lint("let counter = 0;\n");
  expect(stdout).toContain("error: src/api/a.ts:1 module-state");
  expect(status).toBe(1);
});

test("a long line is only noted", () => {
  const { status, stdout } = lint(`// ${"x".repeat(100)}\n`);
  expect(stdout).toContain("note: src/api/a.ts:1 columns");
  expect(status).toBe(0);
});
