import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { shellBlocks } from "./documented-commands.ts";

/** The first shell block of a page below docs/, or of its section with this heading. */
export function recipe(file: string, heading?: string): string {
  const page = readFileSync(path.join(import.meta.dirname, "../../docs", file), "utf8");
  const section = heading === undefined ? page : page.split(`\n## ${heading}\n`)[1];
  const [block] = shellBlocks(section ?? "");
  assert.ok(block, `${file} has no recipe below "${heading ?? "its title"}"`);
  return block;
}
