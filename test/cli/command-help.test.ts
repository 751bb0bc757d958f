/** Every command has help, with examples that its own parser accepts. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { parse } from "@oclif/core/parser";
import { expect, test } from "vitest";
import { helpFile } from "../../src/cli/help-page.ts";
import { readManifest } from "../../src/cli/program.ts";
import { commandClass } from "../support/command-class.ts";

const root = path.join(import.meta.dirname, "../..");
const commands = Object.keys(readManifest(root).commands);
const e2e = globSync("test/e2e/*.test.ts", { cwd: root })
  .map((file) => readFileSync(path.join(root, file), "utf8"))
  .join("\n");
const page = (id: string): string => readFileSync(path.join(root, helpFile(id)), "utf8");

/** The words of one call, up to the first shell operator. */
function shellWords(text: string): string[] {
  const words: string[] = [];
  let word: string | undefined;
  let quote = "";
  for (const [at, character] of [...text].entries()) {
    if (quote !== "") {
      if (character === quote) quote = "";
      else word += character;
    } else if (character === "'" || character === '"') {
      // This quote closes a script that encloses the call.
      if (!text.slice(at + 1).includes(character)) break;
      quote = character;
      word ??= "";
    } else if (/[|&;)<>]/.test(character)) break;
    else if (/\s/.test(character)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else word = (word ?? "") + character;
  }
  return word === undefined ? words : [...words, word];
}

/** Every call of lockd in an example, as words. */
function calls(example: string): string[][] {
  return [...example.matchAll(/(?<![\w./-])lockd (?=\w|-)/g)].map(({ index }) =>
    shellWords(example.slice(index + "lockd ".length)),
  );
}

function commandOf(words: readonly string[]): { id: string; rest: readonly string[] } | undefined {
  for (const length of [3, 2, 1]) {
    const id = words.slice(0, length).join(":");
    if (commands.includes(id)) return { id, rest: words.slice(length) };
  }
  return undefined;
}

test.each(commands)("%s has a summary, description, examples and flag help", async (id) => {
  const command = await commandClass(id);
  expect(command.summary?.length).toBeGreaterThan(10);
  expect(command.description?.length).toBeGreaterThan(10);
  expect(command.examples.length).toBeGreaterThanOrEqual(2);
  expect(command.baseFlags.json.description).not.toBe("");
  for (const [name, flag] of Object.entries(command.flags)) {
    const choices = "options" in flag ? flag.options?.join() : undefined;
    expect([name, flag.description ?? choices]).not.toContain(undefined);
  }
  expect(page(id)).toContain("EXIT CODES");
  expect(page(id)).toContain("ENVIRONMENT");
});

test.each(commands)("the examples of %s call it and parse", async (id) => {
  const { examples } = await commandClass(id);
  for (const example of examples) {
    const found = calls(example).map(commandOf);
    expect([example, found.map((call) => call?.id)]).toEqual([
      example,
      expect.arrayContaining([id]),
    ]);
    for (const call of found) {
      const { baseFlags, flags, args, strict } = await commandClass(call?.id ?? "");
      const words = call?.rest ?? [];
      const end = words.indexOf("--");
      const own = end === -1 ? words : words.slice(0, end);
      const input = { flags: { ...baseFlags, ...flags }, args, strict } as never;
      await expect(parse([...own], input), example).resolves.toBeDefined();
    }
  }
});

test.each(commands)("%s appears in an end-to-end test", (id) => {
  const [first = "", ...others] = id.split(":");
  const words = [`["' \`]${first}`, ...others].join(`(?:", "| )`);
  expect(new RegExp(`${words}["' \`]`).test(e2e)).toBe(true);
});
