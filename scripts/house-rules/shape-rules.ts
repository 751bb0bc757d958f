/** The names of files, the parameters of functions, and what a module may declare. */
import path from "node:path";
import ts from "typescript";
import { type Finding, functionsOf, lineOf, type SourceModule } from "./source-tree.ts";

const parametersMax = 4;

const forbiddenNames = /^(utils?|helpers?|misc|common|index)\.tsx?$/;

export function shapeFindings(modules: readonly SourceModule[]): Finding[] {
  return modules.flatMap((module) => [...nameFindings(module), ...syntaxFindings(module)]);
}

function nameFindings({ file }: SourceModule): Finding[] {
  const findings: Finding[] = [];
  const add = (message: string): number =>
    findings.push({ file, line: 1, rule: "file-name", message });
  const name = path.basename(file);
  if (file.startsWith("src/") && forbiddenNames.test(name) && !allowedIndex(file)) {
    add(`${name} says nothing about what it holds`);
  }
  if (!/^[a-z0-9.-]+$/.test(name)) add(`${name} is not kebab-case`);
  return findings;
}

/** `index` is a file name only for the public entry and for topics of the command line. */
function allowedIndex(file: string): boolean {
  return file === "src/index.ts" || /^src\/commands\/.+\/index\.ts$/.test(file);
}

function syntaxFindings({ file, tree }: SourceModule): Finding[] {
  if (!file.startsWith("src/")) return [];
  const findings: Finding[] = [];
  const add = (node: ts.Node, rule: string, message: string): number =>
    findings.push({ file, line: lineOf(tree, node), rule, message });
  for (const node of functionsOf(tree)) {
    if (node.parameters.length > parametersMax) {
      add(node, "parameters", `${node.parameters.length} parameters; use an options object`);
    }
    for (const { dotDotDotToken, type } of node.parameters) {
      if (dotDotDotToken !== undefined && type !== undefined && ts.isTupleTypeNode(type)) {
        add(type, "rest-tuple", "name each parameter by itself");
      }
    }
  }
  for (const statement of tree.statements) {
    if (isMutableState(statement)) add(statement, "module-state", "mutable state of a module");
    if (ts.isExportAssignment(statement) || isDefaultExport(statement)) {
      if (!file.startsWith("src/commands/")) add(statement, "default-export", "use a named export");
    }
  }
  return findings;
}

function isMutableState(statement: ts.Statement): boolean {
  return (
    ts.isVariableStatement(statement) &&
    (statement.declarationList.flags & (ts.NodeFlags.Const | ts.NodeFlags.Using)) === 0
  );
}

function isDefaultExport(statement: ts.Statement): boolean {
  if (!ts.canHaveModifiers(statement)) return false;
  return (
    ts.getModifiers(statement)?.some(({ kind }) => kind === ts.SyntaxKind.DefaultKeyword) ?? false
  );
}
