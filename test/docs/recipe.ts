import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { shellBlocks } from "./documented-commands.ts";

/** The shell blocks of a page below docs/, or those that follow this heading. */
export function recipes(file: string, heading?: string): [string, ...string[]] {
  const page = readFileSync(path.join(import.meta.dirname, "../../docs", file), "utf8");
  const section = heading === undefined ? page : page.split(`# ${heading}\n`)[1];
  const [first, ...others] = shellBlocks(section ?? "");
  assert.ok(first, `${file} has no recipe below "${heading ?? "its title"}"`);
  return [first, ...others];
}

export function recipe(file: string, heading?: string): string {
  return recipes(file, heading)[0];
}

/** Names each line of a recipe whose commands run on different machines. None may be left out. */
export function commandsOf<const Name extends string>(
  block: string,
  names: readonly Name[],
): Record<Name, string> {
  const lines = block.trimEnd().split("\n");
  assert.equal(lines.length, names.length, `expected ${names.join(", ")} in:\n${block}`);
  return Object.fromEntries(names.map((name, at) => [name, lines[at]])) as Record<Name, string>;
}

/** For the recipes that run `./deploy.sh`. */
export const deployScript = "#!/bin/sh\necho deployed\n";

/** The README's first block in that language that contains these words. */
export function readmeBlock(language: string, words = ""): string {
  const readme = readFileSync(path.join(import.meta.dirname, "../../README.md"), "utf8");
  const blocks = readme.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"));
  const block = [...blocks].map(([, code = ""]) => code).find((code) => code.includes(words));
  assert.ok(block, `the README has no ${language} block with "${words}"`);
  return block;
}
