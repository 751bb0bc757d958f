/** Every command has help, with examples that its own parser accepts. */
import { closeSync, existsSync, globSync, openSync, readFileSync } from "node:fs";
import path from "node:path";
import { parse } from "@oclif/core/parser";
import { expect, test } from "vitest";
import { readManifest as readCommands } from "../../scripts/cli-docs/manifest.ts";
import { helpPages } from "../../scripts/help-pages.ts";
import { helpPage, styledFor } from "../../src/cli/help-page.ts";
import { readManifest } from "../../src/cli/program.ts";
import { commandClass } from "../support/command-class.ts";

const root = path.join(import.meta.dirname, "../..");
const commands = Object.keys(readManifest(root).commands);
const e2e = globSync("test/e2e/*.test.ts", { cwd: root })
  .map((file) => readFileSync(path.join(root, file), "utf8"))
  .join("\n");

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
});

test.each(commands)("both help pages of %s name all its flags, and no global one", async (id) => {
  const { flags } = await commandClass(id);
  const own = Object.keys(flags).filter((name) => !flags[name]?.hidden);
  for (const text of [helpPage(root, id), helpPage(root, id, "full")]) {
    const named = [...text.matchAll(/--(?:\[no-\])?([a-z0-9-]+)/g)].map(([, name]) => name);
    expect(named).toEqual(expect.arrayContaining(own));
    expect(text).not.toMatch(/^ +--endpoint-shuffle/m);
    expect(text).toContain("lockd help flags");
  }
  expect(helpPage(root, id, "full")).toMatch(/^EXIT CODES\n {2}0 /m);
});

test("no page is wider than a terminal", () => {
  const lines = [...helpPages(readCommands()).values()].flatMap((text) => text.split("\n"));
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  expect(lines.filter((line) => /undefined|\[env:/.test(line))).toEqual([]);
});

test("acquire --help fits a screen of 24 lines", () => {
  expect(helpPage(root, "acquire").trimEnd().split("\n").length).toBeLessThanOrEqual(24);
});

test.each(commands)("the examples of %s can be copied from its help", async (id) => {
  const joined = helpPage(root, id).replaceAll(/ \\\n +/g, " ");
  for (const example of (await commandClass(id)).examples) expect(joined).toContain(example);
});

test("the first page lists every command and topic once, by task", () => {
  const text = helpPage(root, "");
  for (const name of new Set(commands.map((id) => id.replace(/:.*/, "")))) {
    expect(text.match(new RegExp(`^  ${name}  +[A-Z]`, "gm")), name).toHaveLength(1);
  }
  expect(text).toMatch(/^HOLD A KEY\n {2}run /m);
  expect(text).not.toMatch(/^MORE$/m);
});

test("the global flags, the variables and the exit codes have pages of their own", () => {
  expect(helpPage(root, "flags")).toMatch(/^ {2}-s, --server URL /m);
  expect(helpPage(root, "environment")).toMatch(/^ {2}LOCKD_CLIENT_SERVER +--server$/m);
  expect(helpPage(root, "exit-codes")).toMatch(/^ {2}6 +the lease is gone/m);
});

test("headings are bold only on a terminal that wants styles", () => {
  // Like a terminal, /dev/null is a character device.
  const device = openSync("/dev/null", "r");
  const file = openSync(import.meta.filename, "r");
  const text = "USAGE\n  lockd COMMAND\n";
  expect(styledFor(device, text, { TERM: "xterm" })).toBe(
    text.replace("USAGE", "\x1b[1m$&\x1b[22m"),
  );
  expect(styledFor(device, text, { TERM: "xterm", NO_COLOR: "1" })).toBe(text);
  expect(styledFor(device, text, { TERM: "dumb" })).toBe(text);
  expect(styledFor(file, text, { TERM: "xterm" })).toBe(text);
  for (const descriptor of [device, file]) closeSync(descriptor);
});

test("help names pages of the manual where they are installed", () => {
  const texts = ["", "exit-codes", ...commands].map((id) => helpPage(root, id, "full"));
  const named = texts.flatMap((text) => text.match(/(?<= )\/.*\.md$/gm) ?? []);
  expect(named.length).toBeGreaterThan(commands.length);
  expect(named.filter((file) => !existsSync(file))).toEqual([]);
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
