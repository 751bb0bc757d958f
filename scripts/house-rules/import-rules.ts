/** Who may import whom, and no cycles. */
import path from "node:path";
import type { Finding, SourceModule } from "./source-tree.ts";

/** Folder below src/ -> folders it may import. A leading `~` allows only `await import()`. */
const allowed: Readonly<Record<string, readonly string[]>> = {
  api: [],
  bytes: [],
  ids: [],
  lql: ["api", "bytes"],
  multipart: [],
  security: ["api", "bytes"],
  engine: ["api", "bytes", "lql"],
  storage: ["engine/ports", "api", "bytes", "security", "~host"],
  indexing: ["engine", "storage", "security", "lql", "api", "bytes", "host"],
  host: ["engine/ports", "ids", "api"],
  server: ["api", "bytes", "lql", "multipart", "security", "engine/ports"],
  http: ["api", "bytes", "lql", "multipart", "security", "host"],
  sdk: ["api", "bytes", "ids", "lql", "security", "host"],
  local: [
    "api",
    "http",
    "sdk",
    "security",
    "host",
    "engine/ports",
    "~engine",
    "~storage",
    "~indexing",
    "~ids",
    "~lql",
  ],
  cli: [
    "api",
    "bytes",
    "security",
    "lql",
    "http",
    "sdk",
    "engine/ports",
    "local",
    "host",
    "~engine",
    "~storage",
    "~indexing",
    "~server",
    "~commands",
  ],
  commands: [
    "cli",
    "api",
    "lql",
    "sdk",
    "~security",
    "~engine",
    "~storage",
    "~server",
    "~host",
    "~tui",
  ],
  tui: ["cli", "api"],
  index: ["api", "lql", "security", "http", "sdk", "local", "host", "~storage"],
};

function layerOf(file: string): string {
  const [, second = ""] = file.split("/");
  return second === "index.ts" ? "index" : second;
}

function resolved(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  return path.posix.normalize(path.posix.join(path.posix.dirname(from), specifier));
}

function isAllowed(layer: string, target: string, mayBeLazy: boolean): boolean {
  const targetLayer = layerOf(target);
  if (targetLayer === layer) return true;
  return (allowed[layer] ?? []).some((entry) => {
    const lazy = entry.startsWith("~");
    const folder = lazy ? entry.slice(1) : entry;
    return target.startsWith(`src/${folder}/`) && (!lazy || mayBeLazy);
  });
}

export function importFindings(modules: readonly SourceModule[]): Finding[] {
  const findings: Finding[] = [];
  for (const { file, imports } of modules.filter(({ file }) => file.startsWith("src/"))) {
    const layer = layerOf(file);
    if (!(layer in allowed)) {
      findings.push({ file, line: 1, rule: "layers", message: `unknown folder src/${layer}` });
      continue;
    }
    for (const { specifier, line, dynamic, typeOnly } of imports) {
      const target = resolved(file, specifier);
      if (target === undefined || isAllowed(layer, target, dynamic || typeOnly)) continue;
      const message = `${layer} may not import ${target}`;
      findings.push({ file, line, rule: "import-direction", message });
    }
  }
  return [...findings, ...cycleFindings(modules)];
}

/** Run-time import cycles; types may refer to each other. */
function cycleFindings(modules: readonly SourceModule[]): Finding[] {
  const edges = new Map<string, string[]>();
  for (const { file, imports } of modules) {
    const targets = imports
      .filter(({ typeOnly, dynamic }) => !typeOnly && !dynamic)
      .flatMap(({ specifier }) => resolved(file, specifier) ?? []);
    edges.set(file, targets);
  }
  const findings: Finding[] = [];
  const done = new Set<string>();
  const trail: string[] = [];
  const visit = (file: string): void => {
    const at = trail.indexOf(file);
    if (at !== -1) {
      const message = [...trail.slice(at), file].join(" -> ");
      findings.push({ file, line: 1, rule: "import-cycle", message });
      return;
    }
    if (done.has(file)) return;
    trail.push(file);
    for (const target of edges.get(file) ?? []) visit(target);
    trail.pop();
    done.add(file);
  };
  for (const file of edges.keys()) visit(file);
  return findings;
}
