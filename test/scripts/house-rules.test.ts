/** Each house rule is shown to fire, and to stay silent on the right form. */
import { describe, expect, test } from "vitest";
import { citationFindings } from "../../scripts/house-rules/citation-rules.ts";
import { engineFindings } from "../../scripts/house-rules/engine-rules.ts";
import { exceptionFindings } from "../../scripts/house-rules/exception-rules.ts";
import {
  codeLines,
  composingFiles,
  featureFindings,
  sizeReport,
} from "../../scripts/house-rules/feature-rules.ts";
import { importFindings } from "../../scripts/house-rules/import-rules.ts";
import { lengthFindings } from "../../scripts/house-rules/lengths.ts";
import { outputFindings } from "../../scripts/house-rules/output-rules.ts";
import { shapeFindings } from "../../scripts/house-rules/shape-rules.ts";
import { type Finding, parseModule } from "../../scripts/house-rules/source-tree.ts";

function rulesOf(findings: readonly Finding[]): string[] {
  return findings.map(({ rule }) => rule);
}

describe("import rules", () => {
  test.each([
    ["src/engine/a.ts", 'import { x } from "../storage/open.ts";'],
    ["src/api/a.ts", 'import { x } from "../engine/limits.ts";'],
    ["src/features/mcp/a.ts", 'import { x } from "../../client/client.ts";'],
    ["src/commands/a.ts", 'import { x } from "../features/mcp/mcp-server.ts";'],
    ["src/server/a.ts", 'import { x } from "../engine/engine.ts";'],
    ["src/cli/a.ts", 'import { Engine } from "../engine/engine.ts";'],
    ["src/client/a.ts", 'import { x } from "../commands/get.ts";'],
    ["src/runner/a.ts", 'import type { X } from "../cli/flags.ts";'],
    ["src/client/leases/a.ts", 'import type { X } from "../queue/message.ts";'],
    ["src/client/txn/a.ts", 'import type { X } from "../types.ts";'],
    ["src/client/a.ts", 'import type { X } from "./consumers/consumer-types.ts";'],
    ["src/server/a.ts", 'import { x } from "../client/client.ts";'],
    ["src/engine/transactions/apply/a.ts", 'import type { X } from "../route/router.ts";'],
    ["src/engine/keys/a.ts", 'import type { X } from "../transactions/joining.ts";'],
    ["src/features/query/engine/a.ts", 'import { x } from "../storage/b.ts";'],
    ["src/features/sql/client/a.ts", 'import { x } from "../../../cli/flags.ts";'],
  ])("%s may not: %s", (file, text) => {
    expect(rulesOf(importFindings([parseModule(file, text)]))).toEqual(["import-direction"]);
  });

  test.each([
    ["src/engine/a.ts", 'import { x } from "../api/errors.ts";'],
    ["src/cli/a.ts", 'const e = await import("../engine/engine.ts");'],
    ["src/cli/a.ts", 'import type { Engine } from "../engine/engine.ts";'],
    ["src/server/node/a.ts", 'import { x } from "../../client/client.ts";'],
    ["src/engine/transactions/route/a.ts", 'import { x } from "../apply/fan-out.ts";'],
    ["src/storage/a.ts", 'import type { Store } from "../ports/store.ts";'],
  ])("%s may: %s", (file, text) => {
    expect(importFindings([parseModule(file, text)])).toEqual([]);
  });

  test("a cycle is found, also one of types", () => {
    const cycle = (kind: string) => [
      parseModule("src/api/a.ts", `import ${kind}{ B } from "./b.ts";`),
      parseModule("src/api/b.ts", `import ${kind}{ A } from "./a.ts";`),
    ];
    expect(rulesOf(importFindings(cycle("")))).toEqual(["import-cycle"]);
    expect(rulesOf(importFindings(cycle("type ")))).toEqual(["import-cycle"]);
  });
});

describe("the borders of features", () => {
  const findingsIn = (file: string, text: string) =>
    rulesOf(featureFindings([parseModule(`src/${file}`, text)]));

  test.each([
    ["engine/a.ts", 'import type { X } from "../features/query/engine/b.ts";'],
    ["cli/a.ts", 'const b = await import("../features/sql/entry.ts");'],
    ["server/a.ts", 'export { x } from "../features/watch/server/b.ts";'],
    ["features/backup/cli/a.ts", 'import { x } from "../../encryption/cli/b.ts";'],
    ["features/backup/cli/a.ts", 'const b = await import("../../encryption/entry.ts");'],
    ["features/backup/engine/a.ts", 'import { x } from "../../islands/entry.ts";'],
  ])("%s may not: %s", (file, text) => {
    expect(findingsIn(file, text)).toEqual(["feature-border"]);
  });

  test.each([
    ["engine/engine.ts", 'import { x } from "../features/query/engine/b.ts";'],
    ["commands/a.ts", 'import { x } from "../features/sql/cli/b.ts";'],
    ["features/backup/cli/a.ts", 'import { x } from "../../encryption/entry.ts";'],
    ["features/backup/cli/a.ts", 'import { x } from "../client/b.ts";'],
    ["features/backup/cli/a.ts", 'import { x } from "../../../cli/flags.ts";'],
  ])("%s may: %s", (file, text) => {
    expect(findingsIn(file, text)).toEqual([]);
  });

  test("a cycle between features is found, although their files form none", () => {
    const uses = (feature: string, other: string) =>
      parseModule(
        `src/features/${feature}/cli/a.ts`,
        `import type { X } from "../../${other}/entry.ts";`,
      );
    const chain = [uses("backup", "sql"), uses("sql", "query"), uses("backup", "query")];
    expect(featureFindings(chain)).toEqual([]);
    const cycle = [...chain, uses("query", "backup")];
    expect(importFindings(cycle)).toEqual([]);
    expect(featureFindings(cycle)).toMatchObject([
      { rule: "feature-cycle", message: "backup -> sql -> query -> backup" },
    ]);
  });

  test("at most eleven files compose", () => {
    expect(composingFiles.length).toBeLessThanOrEqual(11);
  });

  test("lines of code leave out blanks, comments and imports", () => {
    const head = 'import {\n  a,\n} from "./a.ts";\nexport * from "./b.ts";\n\n';
    const text = `${head}/**\n * Why.\n */\nconst b = [\n  // Why.\n  a, // Why.\n];\n`;
    expect(codeLines(parseModule("src/api/a.ts", text))).toBe(3);
  });

  test("the report has a row for the core, for each feature and for all", () => {
    const files = ["api/a.ts", "engine/a.ts", "features/sql/cli/a.ts", "tui/a.ts"];
    const report = sizeReport(files.map((file) => parseModule(`src/${file}`, "run();\n")));
    const rows = report.map((row) => row.trim().replace(/ +/, " "));
    expect(rows).toEqual(expect.arrayContaining(["2 core", "1 features/sql", "1 tui", "4 all"]));
  });
});

describe("output rules", () => {
  const findingsIn = (text: string) => outputFindings([parseModule("src/commands/a.ts", text)]);
  const template = (value: string) => ["`$", `{${value}}`, "\\n`"].join("");

  test.each([
    "process.stdout.write(owner);",
    "console.error(owner);",
    'writeOut(owners.join("\\n"));',
    `writeOut(${template("owner")});`,
  ])("a command may not: %s", (text) => {
    expect(rulesOf(findingsIn(text))).toEqual(["plain-output"]);
  });

  test.each(["writeOut(asLines(owners));", `writeOut(${template("printJson(owner)")});`])(
    "a command may: %s",
    (text) => expect(findingsIn(text)).toEqual([]),
  );
});

describe("engine purity", () => {
  test.each([
    "const now = Date.now();",
    "const now = new Date();",
    "setTimeout(() => {}, 5);",
    "const n = Math.random();",
    "const v = process.env.HOME;",
    'import { readFile } from "node:fs/promises";',
    'import { randomBytes } from "node:crypto";',
    'import * as zlib from "node:zlib";',
    'import { z } from "zod";',
  ])("refused: %s", (text) => {
    expect(rulesOf(engineFindings([parseModule("src/engine/a.ts", text)]))).toEqual([
      "engine-purity",
    ]);
  });

  test("the engine code of a feature is checked too", () => {
    const module = parseModule("src/features/islands/engine/a.ts", "const now = Date.now();");
    expect(rulesOf(engineFindings([module]))).toEqual(["engine-purity"]);
  });

  test.each([
    "const at = new Date(5).toISOString();",
    'import { createHash } from "node:crypto";',
    "interface Port { fetch(): void; readonly process: string }",
    "const x = port.process;",
  ])("accepted: %s", (text) => {
    expect(engineFindings([parseModule("src/engine/a.ts", text)])).toEqual([]);
  });
});

describe("sizes and names", () => {
  const body = (lines: number) => `${"  x += 1;\n".repeat(lines)}`;

  test.each([
    ["file-length", "src/api/a.ts", "const a = 1;\n".repeat(401)],
    ["command-length", "src/commands/a.ts", "const a = 1;\n".repeat(81)],
    ["function-length", "src/api/a.ts", `function f(x: number) {\n${body(70)}}\n`],
    ["columns", "src/api/a.ts", `// ${"x".repeat(100)}\n`],
  ])("%s is reported, and breaks no rule", (rule, file, text) => {
    const modules = [parseModule(file, text)];
    expect(rulesOf(lengthFindings(modules))).toEqual([rule]);
    expect(shapeFindings(modules)).toEqual([]);
  });

  test.each([
    ["parameters", "src/api/a.ts", "function f(a: 1, b: 2, c: 3, d: 4, e: 5) {}\n"],
    ["rest-tuple", "src/api/a.ts", "function f(a: 1, ...[b, c]: [2, 3?]) {}\n"],
    ["module-state", "src/api/a.ts", "let counter = 0;\n"],
    ["default-export", "src/api/a.ts", "export default function f() {}\n"],
    ["file-name", "src/api/utils.ts", "const a = 1;\n"],
    ["file-name", "src/api/someThing.ts", "const a = 1;\n"],
  ])("%s", (rule, file, text) => {
    expect(rulesOf(shapeFindings([parseModule(file, text)]))).toEqual([rule]);
  });

  test("what the rules allow", () => {
    const head = "export const a = 1;\nexport function f(a: 1, b: 2, c: 3, ...d: 4[]) {\n";
    const text = `${head}${body(60)}}\n`;
    const modules = [parseModule("src/api/good-name.ts", text)];
    expect([...shapeFindings(modules), ...lengthFindings(modules)]).toEqual([]);
  });
});

test("a lint exception says why", () => {
  const bare = `// biome-${"ignore"} lint/suspicious/noExplicitAny: x`;
  const reasoned = `// biome-${"ignore"} lint/suspicious/noExplicitAny: the driver types it so`;
  const compiler = `// @ts-${"ignore"} because I say so and for no other reason`;
  const rules = (text: string) => rulesOf(exceptionFindings([parseModule("src/api/a.ts", text)]));
  expect(rules(bare)).toEqual(["exception"]);
  expect(rules(reasoned)).toEqual([]);
  expect(rules(compiler)).toEqual(["exception"]);
});

describe("citations", () => {
  // Put together, so that this file does not break the rule it tests.
  const number = "case 12";
  test.each([
    `/** As ${number} has it. */`,
    ` * ${number} of a document`,
    `  it("${number}: works", () => {});`,
  ])("refused: %s", (text) => {
    expect(rulesOf(citationFindings([parseModule("src/api/a.ts", text)]))).toEqual(["citation"]);
  });

  test.each(['it("400: no JSON", () => {});', "// 12 of them"])("fine: %s", (text) => {
    expect(citationFindings([parseModule("test/api/a.ts", text)])).toEqual([]);
  });
});
