/** The borders between the core and the features, and the size of each. */
import ts from "typescript";
import { cyclesOf, resolved } from "./import-rules.ts";
import type { Finding, SourceModule } from "./source-tree.ts";

/** The only files of the core that import features. There may be eleven. */
export const composingFiles: readonly string[] = [
  "src/index.ts",
  "src/engine/engine.ts",
  "src/storage/open.ts",
  "src/embedded/inline-engine.ts",
  "src/client/client.ts",
  "src/client/types.ts",
  "src/client/transports/http/http-lockd.ts",
  "src/server/node/node.ts",
  "src/server/node/served-engine.ts",
  "src/cli/serve/serve-options.ts",
  "src/cli/connection/connect.ts",
];

/** The folders that are built on core and features alike. */
const programs = ["commands", "tui", "runner", "default-store", "conformance", "testing"];

function featureOf(file: string): string | undefined {
  return /^src\/features\/([^/]+)\//.exec(file)?.[1];
}

/** "core", the name of a feature, or that of a folder in `programs`. */
function partOf(file: string): string {
  const [, folder = ""] = file.split("/");
  return featureOf(file) ?? (programs.includes(folder) ? folder : "core");
}

/** Why `file` may not import `target`, which belongs to another feature; undefined if it may. */
function objection(file: string, target: string, dynamic: boolean): string | undefined {
  const isEntry = target === `src/features/${featureOf(target)}/entry.ts`;
  // After an `import()` the bundler keeps every export, and the library would contain the commands.
  if (isEntry && dynamic) return "import an entry file statically; it loads its parts when needed";
  const own = featureOf(file);
  if (own === undefined) {
    if (partOf(file) !== "core" || composingFiles.includes(file)) return undefined;
    return "the core knows no feature; declare a port, and fill it in a composing file";
  }
  if (file.startsWith(`src/features/${own}/engine/`)) {
    return "engine code imports no other feature; src/engine/engine.ts passes it what it needs";
  }
  return isEntry ? undefined : "a feature uses another only through its entry.ts";
}

export function featureFindings(modules: readonly SourceModule[]): Finding[] {
  return [...borderFindings(modules), ...cycleFindings(modules)];
}

/** Two features can depend on each other although their files form no cycle. */
function cycleFindings(modules: readonly SourceModule[]): Finding[] {
  const uses = new Map<string, Set<string>>();
  for (const { file, imports } of modules) {
    const own = featureOf(file);
    if (own === undefined) continue;
    const used = uses.get(own) ?? new Set();
    uses.set(own, used);
    for (const { specifier } of imports) {
      const other = featureOf(resolved(file, specifier) ?? "");
      if (other !== undefined && other !== own) used.add(other);
    }
  }
  return cyclesOf(uses).map((cycle) => ({
    file: `src/features/${cycle[0]}/entry.ts`,
    line: 1,
    rule: "feature-cycle",
    message: cycle.join(" -> "),
  }));
}

function borderFindings(modules: readonly SourceModule[]): Finding[] {
  const findings: Finding[] = [];
  for (const { file, imports } of modules.filter(({ file }) => file.startsWith("src/"))) {
    for (const { specifier, line, dynamic } of imports) {
      const target = resolved(file, specifier) ?? "";
      if ([undefined, featureOf(file)].includes(featureOf(target))) continue;
      const reason = objection(file, target, dynamic);
      if (reason === undefined) continue;
      findings.push({ file, line, rule: "feature-border", message: `${target}: ${reason}` });
    }
  }
  return findings;
}

/** The lines that are neither blank nor part of a comment, an import or a re-export. */
export function codeLines({ tree }: SourceModule): number {
  const lines = new Set<number>();
  const lineAt = (position: number): number => tree.getLineAndCharacterOfPosition(position).line;
  const visit = (node: ts.Node): void => {
    if (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) return;
    const first = lineAt(node.getStart(tree));
    const last = lineAt(node.getEnd());
    lines.add(first).add(last);
    // Any other line of code holds the start or the end of a node.
    if (ts.isTemplateLiteral(node)) for (let line = first; line < last; line += 1) lines.add(line);
    ts.forEachChild(node, visit);
  };
  tree.statements.forEach(visit);
  return lines.size;
}

/** A table of the lines of code in the core, in each feature, and in the other folders. */
export function sizeReport(modules: readonly SourceModule[]): string[] {
  const sources = modules.filter(({ file }) => file.startsWith("src/"));
  const byPart = Map.groupBy(sources, ({ file }) => partOf(file));
  const features = new Set(sources.flatMap(({ file }) => featureOf(file) ?? []));
  const sizes = ["core", ...features, ...programs].map((part) => {
    const lines = (byPart.get(part) ?? []).reduce((sum, one) => sum + codeLines(one), 0);
    return { name: features.has(part) ? `features/${part}` : part, lines };
  });
  const all = { name: "all", lines: sizes.reduce((sum, { lines }) => sum + lines, 0) };
  const rows = [...sizes, all].map(({ name, lines }) => `${`${lines}`.padStart(8)}  ${name}`);
  return ["lines of code, without blanks, comments and imports:", ...rows];
}
