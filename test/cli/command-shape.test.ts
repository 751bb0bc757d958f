/** The manifest matches the command classes. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import Version from "../../src/commands/version.ts";
import { commandClass } from "../support/command-class.ts";

const root = path.join(import.meta.dirname, "../..");

interface ManifestCommand {
  readonly summary: string;
  readonly examples: readonly string[];
  readonly flags: Readonly<Record<string, { description?: string; default?: unknown }>>;
}

const { commands } = JSON.parse(readFileSync(path.join(root, "oclif.manifest.json"), "utf8")) as {
  commands: Readonly<Record<string, ManifestCommand>>;
};

test("the manifest lists exactly the commands that have a file (npm run build)", () => {
  const files = globSync("**/*.ts", { cwd: path.join(root, "src/commands") });
  const ids = files.map((file) => file.replace(/\.ts$/, "").replaceAll(path.sep, ":"));
  expect(Object.keys(commands).sort()).toEqual(ids.sort());
});

test.each(Object.keys(commands))("%s: manifest, help and examples are complete", async (id) => {
  const command = await commandClass(id);
  const flags: Record<string, { description?: string }> = {
    ...command.baseFlags,
    ...command.flags,
  };
  const entry = commands[id];
  expect(Object.keys(entry?.flags ?? {}).sort()).toEqual(Object.keys(flags).sort());
  for (const [name, flag] of Object.entries(flags)) {
    expect(entry?.flags[name]?.description).toBe(flag.description);
  }
  expect(entry?.summary).toBe(command.summary);
  expect(command.examples.length).toBeGreaterThan(0);
});

test("oclif itself can start a command", async () => {
  const write = vi.spyOn(process.stdout, "write").mockImplementation((_, done?: unknown) => {
    if (typeof done === "function") done();
    return true;
  });
  onTestFinished(() => write.mockRestore());
  await Version.run(["--version"], root);
  expect(write.mock.calls.map(([text]) => String(text))).toEqual([`${manifest.version}\n`]);
});
