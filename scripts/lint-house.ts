/** The house rules of `npm run lint`. Prints sizes and findings, and exits with 1 if it has any. */
import path from "node:path";
import { citationFindings } from "./house-rules/citation-rules.ts";
import { engineFindings } from "./house-rules/engine-rules.ts";
import { exceptionFindings } from "./house-rules/exception-rules.ts";
import { featureFindings, sizeReport } from "./house-rules/feature-rules.ts";
import { importFindings } from "./house-rules/import-rules.ts";
import { outputFindings } from "./house-rules/output-rules.ts";
import { sizeFindings } from "./house-rules/size-rules.ts";
import { readSources } from "./house-rules/source-tree.ts";

const root = path.join(import.meta.dirname, "..");
const folders = ["src", "test", "bench", "scripts", "examples", "devenv"];
const modules = readSources(root, folders);
const findings = [
  ...importFindings(modules),
  ...featureFindings(modules),
  ...engineFindings(modules),
  ...outputFindings(modules),
  ...sizeFindings(modules),
  ...exceptionFindings(modules),
  ...citationFindings(modules),
];
console.log(sizeReport(modules).join("\n"));
for (const { file, line, rule, message } of findings) {
  console.log(`${file}:${line} ${rule}: ${message}`);
}
console.log(`house rules: ${modules.length} files, ${findings.length} findings`);
process.exitCode = findings.length === 0 ? 0 : 1;
