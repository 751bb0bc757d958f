/**
 * Type-checks every TypeScript block in the docs against the library. Names that stand for the
 * reader's own code (`send`, `handle`) may be undefined.
 */
import path from "node:path";
import ts from "typescript";
import { expect, test } from "vitest";
import { pages } from "./pages.ts";

const root = path.join(import.meta.dirname, "../..");

/** Cannot find name; no value in scope for a shorthand property. */
const undefinedNameCodes = new Set([2304, 2552, 18004]);

/** No ORM is installed here. The tests that import `orms.ts` compile with the real ones. */
const missingOrm =
  /Cannot find (module 'drizzle-orm|namespace 'Knex')|Parameter '(t|work|text)' implicitly has/;

/** A block as a module: its imports, a client unless it creates one, the rest in a function. */
function asModule(block: string): string {
  const imports = block.match(/^import .*$/gm) ?? [];
  const rest = block.replace(/^import .*$/gm, "");
  const createsClient = /(?:const|using) lockd = /.test(rest);
  const client = createsClient ? "" : 'declare const lockd: import("lockd").LockdClient;';
  return [...imports, client, `export async function page() {\n${rest}\n}\n`].join("\n");
}

function modules(): Map<string, string> {
  const found = new Map<string, string>();
  for (const [file, page] of pages()) {
    const blocks = [...page.matchAll(/```ts\n((?:(?!```).*\n)*)```/g)];
    for (const [at, [, block = ""]] of blocks.entries()) {
      const name = `${file.replaceAll(/\W/g, "-")}-${at + 1}.ts`;
      found.set(path.join(root, "docs", name), asModule(block));
    }
  }
  return found;
}

/** The type errors of the modules, except for undefined names. */
function typeErrors(sources: ReadonlyMap<string, string>): string[] {
  const { config } = ts.readConfigFile(path.join(root, "tsconfig.check.json"), ts.sys.readFile);
  const parsed = ts.parseJsonConfigFileContent(config, ts.sys, root);
  const options = { ...parsed.options, incremental: false, noUnusedLocals: false };
  delete options.tsBuildInfoFile;
  const host = ts.createCompilerHost(options);
  const { readFile, fileExists, getSourceFile } = host;
  host.readFile = (file) => sources.get(file) ?? readFile(file);
  host.fileExists = (file) => sources.has(file) || fileExists(file);
  host.getSourceFile = (file, version, ...rest) => {
    const text = sources.get(file);
    if (text === undefined) return getSourceFile(file, version, ...rest);
    return ts.createSourceFile(file, text, version);
  };
  const program = ts.createProgram([...sources.keys()], options, host);
  return [...sources.keys()].flatMap((file) => {
    const source = program.getSourceFile(file);
    const all = [
      ...program.getSyntacticDiagnostics(source),
      ...program.getSemanticDiagnostics(source),
    ];
    return all
      .filter(({ code }) => !undefinedNameCodes.has(code))
      .map(({ messageText }) => {
        const text = ts.flattenDiagnosticMessageText(messageText, " ");
        return `${path.basename(file)}: ${text}`;
      })
      .filter((text) => !missingOrm.test(text));
  });
}

test("every TypeScript block type-checks against the library", () => {
  const found = modules();
  expect(found.size).toBeGreaterThan(6);
  const wrong = path.join(root, "docs", "wrong.ts");
  const call = 'await lockd.acquire({ key: "k", ttl: 30 });\nawait lockd.grab("k");\nsend(lockd);';
  found.set(wrong, asModule(call));
  const errors = typeErrors(found);
  expect(errors.filter((text) => !text.startsWith("wrong.ts"))).toEqual([]);
  // Self-test: both planted mistakes are found, and the undefined `send` is allowed.
  expect(errors.filter((text) => text.startsWith("wrong.ts"))).toHaveLength(2);
});
