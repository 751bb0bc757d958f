/**
 * Users' text stays text. The writers in src/cli/output/output.ts escape every control character
 * but tabs and line breaks, so two things are left to check: nothing bypasses the writers, and only
 * `asLines` ends a line that holds a value.
 */
import ts from "typescript";
import { asInCore } from "./import-rules.ts";
import { type Finding, lineOf, type SourceModule } from "./source-tree.ts";

/** The writers themselves, a command's own stderr, and the dashboard's reset of the terminal. */
const writingFiles = new Set([
  "src/cli/output/output.ts",
  "src/platform/telemetry.ts",
  "src/runner/work/stderr-pipe.ts",
  "src/tui/terminal.ts",
]);

/** Files that make the layout, or whose line breaks separate the parts of a hash or a script. */
const otherLineFiles = new Set([
  "src/cli/completion/complete-command.ts",
  "src/cli/lease/lease-input.ts",
  "src/cli/output/eval-output.ts",
  "src/cli/output/output.ts",
  "src/cli/output/plain-text.ts",
  "src/cli/run/run-options.ts",
  "src/runner/process/spawn-arguments.ts",
]);

/** Functions whose result has no line break that a user could have supplied. */
const safeCalls = new Set([
  "asLines",
  "columns",
  "table",
  "plainText",
  "escapeControls",
  "JSON.stringify",
  "printJson",
  "exportLine",
  "unsetLine",
]);

export function outputFindings(modules: readonly SourceModule[]): Finding[] {
  return modules.filter(({ file }) => file.startsWith("src/")).flatMap(moduleFindings);
}

function moduleFindings({ file, tree }: SourceModule): Finding[] {
  const findings: Finding[] = [];
  const makesOutput = /^src\/(cli|commands)\//.test(asInCore(file)) && !otherLineFiles.has(file);
  const report = (node: ts.Node, message: string): void => {
    findings.push({ file, line: lineOf(tree, node), rule: "plain-output", message });
  };
  const visit = (node: ts.Node): void => {
    if (!writingFiles.has(file) && isDirectWrite(node)) {
      report(node, "write through writeOut or note, which escape control characters");
    }
    if (makesOutput && addsLineBreak(node)) {
      report(node, "make lines with asLines, so that a value cannot start a line of its own");
    }
    ts.forEachChild(node, visit);
  };
  visit(tree);
  return findings;
}

function isDirectWrite(node: ts.Node): boolean {
  if (!ts.isPropertyAccessExpression(node)) return false;
  return /^(process\.std(out|err)\.(write|end)|console\.\w+)$/.test(node.getText());
}

function addsLineBreak(node: ts.Node): boolean {
  if (ts.isTemplateExpression(node)) {
    const texts = [node.head, ...node.templateSpans.map(({ literal }) => literal)];
    const hasBreak = texts.some(({ text }) => text.includes("\n"));
    return hasBreak && !node.templateSpans.every(({ expression }) => isSafe(expression));
  }
  if (!ts.isCallExpression(node) || !node.expression.getText().endsWith(".join")) return false;
  if (ts.isCallExpression(node.parent) && node.parent.expression.getText() === "parseSelector") {
    return false;
  }
  return node.arguments.some((one) => ts.isStringLiteralLike(one) && one.text.includes("\n"));
}

function isSafe(node: ts.Expression): boolean {
  return ts.isCallExpression(node) && safeCalls.has(node.expression.getText());
}
