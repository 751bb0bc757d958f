/**
 * Long files, functions and lines. They can be a sign of two jobs, so the lint reports them. They
 * never fail it, because code that is packed or clipped to meet a number is harder to read.
 */
import { type Finding, functionsOf, lineOf, type SourceModule } from "./source-tree.ts";

const fileLines = 400;
const commandLines = 80;
const functionLines = 70;
const columns = 100;

/** In a table, one entry a line says more than a split would. */
const tableFiles = new Set(["src/api/error-registry.ts", "src/api/operations/queues.ts"]);

/** An import of one long path cannot be broken. */
const unbreakable = /^(import|export|} from) .*;$/;

export function lengthFindings(modules: readonly SourceModule[]): Finding[] {
  return modules.flatMap((module) => [
    ...longFile(module),
    ...longFunctions(module),
    ...longLines(module),
  ]);
}

function longFile({ file, text }: SourceModule): Finding[] {
  const lines = text.split("\n").length - 1;
  const isCommand = file.startsWith("src/commands/");
  if (lines <= (isCommand ? commandLines : fileLines) || tableFiles.has(file)) return [];
  const rule = isCommand ? "command-length" : "file-length";
  return [{ file, line: 1, rule, message: `${lines} lines` }];
}

function longFunctions({ file, tree }: SourceModule): Finding[] {
  if (!file.startsWith("src/")) return [];
  return functionsOf(tree).flatMap((node) => {
    const line = lineOf(tree, node);
    const lastLine = tree.getLineAndCharacterOfPosition(node.getEnd()).line + 1;
    const lines = lastLine - line + 1;
    if (lines <= functionLines) return [];
    return [{ file, line, rule: "function-length", message: `${lines} lines` }];
  });
}

function longLines({ file, text }: SourceModule): Finding[] {
  return text.split("\n").flatMap((line, index) => {
    if (line.length <= columns || unbreakable.test(line)) return [];
    return [{ file, line: index + 1, rule: "columns", message: `${line.length} columns` }];
  });
}
