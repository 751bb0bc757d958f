/** docs/reference/cli/ matches the manifest: no page is missing, outdated or left over. */
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { commandPart } from "../../scripts/cli-docs/command-part.ts";
import { exitNotes } from "../../scripts/cli-docs/exit-notes.ts";
import { readManifest } from "../../scripts/cli-docs/manifest.ts";
import { sortedByPurpose } from "../../scripts/cli-docs/purposes.ts";
import { cliDocsFolder, cliPages } from "../../scripts/cli-docs.ts";
import { meaningsByCode } from "../../scripts/error-docs.ts";

const commands = readManifest();
const pages = cliPages();

const stale =
  "docs/reference/cli is not what oclif.manifest.json says: run `npm run build && npm run docs`";

test("docs/reference/cli matches the manifest (npm run build && npm run docs)", () => {
  const written = readdirSync(cliDocsFolder).sort();
  expect(written, stale).toEqual([...pages.keys()].sort());
  for (const [name, page] of pages) {
    expect(readFileSync(path.join(cliDocsFolder, name), "utf8"), `${name}: ${stale}`).toBe(page);
  }
});

test("every command, flag and example appears on a page", () => {
  expect(commands.length).toBeGreaterThan(40);
  for (const { id, flags, examples = [] } of commands) {
    const page = pages.get(`${id.split(":")[0]}.md`) ?? "";
    const words = ["lockd", ...id.split(":")].join(" ");
    expect(page).toContain(`# ${words}\n`);
    for (const example of examples) {
      expect(page).toContain(example);
    }
    for (const { name, hidden, helpGroup } of Object.values(flags)) {
      const shown = page.includes(`--${name} `) || page.includes(`--${name}\``);
      const negated = page.includes(`--[no-]${name}\``);
      if (helpGroup === undefined)
        expect(shown || negated, `${id} --${name}`).toBe(hidden !== true);
    }
  }
});

test("a new command gets a page, an index entry and exit codes", () => {
  const made = cliPages([
    { id: "brew", summary: "Make tea", flags: {}, args: {}, strict: true, ...noAliases },
    { id: "pot:fill", summary: "Add water", flags: {}, args: {}, strict: false, ...noAliases },
    { id: "pot:old", hidden: true, flags: {}, args: {}, strict: true, ...noAliases },
  ]);
  expect([...made.keys()]).toEqual(["README.md", "brew.md", "pot.md"]);
  expect(made.get("README.md")).toContain("## More");
  expect(made.get("pot.md")).toContain("lockd pot fill ... [FLAGS]");
  expect(made.get("brew.md")).toContain("#exit-codes): 0, 1, 2, 7, 8, 9, 10, 12.");
});

test("an exit code with a meaning of its own gets a row, and is not listed as general", () => {
  expect(pages.get("serve.md")).toContain("| 8 | the store cannot be served |");
  expect(pages.get("serve.md")).toContain("#exit-codes): 1, 2, 7, 9, 10, 12.");
});

test("the part of every command names each of its exit codes once", () => {
  for (const command of commands) {
    const part = commandPart(command, { level: "#", jsonForm: undefined }).join("\n");
    const rows = part.match(/(?<=^\| )\d+(?= \|)/gm) ?? [];
    const general = /#exit-codes\): (.+)\.$/m.exec(part)?.[1]?.split(", ") ?? [];
    const codes = exitNotes(command.id).map(({ code }) => String(code));
    expect([...rows, ...general].sort(), command.id).toEqual(codes.sort());
  }
});

const noAliases = { aliases: [], hiddenAliases: [] };

test("every page is listed under exactly one purpose", () => {
  const names = commands.map(({ id }) => id.split(":")[0] ?? "");
  const listed = sortedByPurpose([...new Set(names)]).flatMap((purpose) => purpose.pages);
  expect([...listed].sort()).toEqual([...new Set(names)].sort());
});

test("all documented exit codes exist and have a meaning", () => {
  const known = new Set(Object.keys(meaningsByCode).map(Number));
  for (const { id } of commands) {
    for (const { code, meaning } of exitNotes(id)) {
      expect(known, `${id} ${code}`).toContain(code);
      expect(meaning, `${id} ${code}`).not.toBe("");
    }
  }
});
