/**
 * The house rules of `npm run lint`. Exits with 1 if a rule is broken. It also reports the lines of
 * code of each part, and long files, functions and lines; `--brief` only counts the long ones.
 */
import path from "node:path";
import { parseArgs } from "node:util";
import { citationFindings } from "./house-rules/citation-rules.ts";
import { engineFindings } from "./house-rules/engine-rules.ts";
import { exceptionFindings } from "./house-rules/exception-rules.ts";
import { featureFindings, sizeReport } from "./house-rules/feature-rules.ts";
import { importFindings } from "./house-rules/import-rules.ts";
import { lengthFindings } from "./house-rules/lengths.ts";
import { outputFindings } from "./house-rules/output-rules.ts";
import { shapeFindings } from "./house-rules/shape-rules.ts";
import { type Finding, readSources } from "./house-rules/source-tree.ts";

const { values } = parseArgs({ options: { brief: { type: "boolean", default: false } } });
const root = path.join(import.meta.dirname, "..");
const folders = ["src", "test", "bench", "scripts", "examples", "devenv"];
const modules = readSources(root, folders);
const errors = [
  ...importFindings(modules),
  ...featureFindings(modules),
  ...engineFindings(modules),
  ...outputFindings(modules),
  ...shapeFindings(modules),
  ...exceptionFindings(modules),
  ...citationFindings(modules),
];
const notes = lengthFindings(modules);

function print(level: "note" | "error", findings: readonly Finding[]): void {
  for (const { file, line, rule, message } of findings) {
    console.log(`${level}: ${file}:${line} ${rule}: ${message}`);
  }
}

if (!values.brief) {
  console.log(sizeReport(modules).join("\n"));
  print("note", notes);
}
print("error", errors);
const counts = `${modules.length} files, ${errors.length} errors, ${notes.length} notes on length`;
console.log(`house rules: ${counts}`);
process.exitCode = errors.length === 0 ? 0 : 1;
