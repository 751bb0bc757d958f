/** Which folders may import which, and no import cycles. Type imports count like any other. */
import path from "node:path";
import type { Finding, SourceModule } from "./source-tree.ts";

const base = ["api", "platform", "lql", "security", "engine/ports"];

/**
 * For each folder below src/, the others that it may import; the longest matching folder counts.
 * A leading `~` allows only types and `await import()`, which keeps the start of commands fast.
 */
const allowed: Readonly<Record<string, readonly string[]>> = {
  api: [],
  platform: ["api", "engine/ports"],
  lql: ["api", "platform/bytes"],
  security: ["api", "platform"],
  engine: ["api", "platform/bytes", "lql"],
  storage: ["api", "platform", "security", "engine/ports"],
  "storage/index": [...base, "engine"],
  client: base,
  "client/transports/in-process": [...base, "~engine", "~storage"],
  "client/admin": [...base, "~engine", "~storage"],
  "client/database/postgres": [...base, "~storage/store-url.ts"],
  // The outbox checks a message by the engine's own rules, before any engine sees it.
  "client/database/outbox": [...base, "engine/queues/requests.ts", "storage/store-url.ts"],
  server: base,
  "server/node": [...base, "client", "~engine", "~storage"],
  runner: ["api", "platform", "client"],
  cli: [...base, "client", "runner", "~engine", "~storage", "~server", "~commands"],
  commands: ["api", "platform", "client", "runner", "cli", "~security", "~storage", "~tui"],
  tui: ["api", "platform", "client", "cli"],
  "index.ts": [...base, "client", "~storage"],
  conformance: [...base, "index.ts", "engine", "storage/memory"],
  testing: [...base, "index.ts"],
};

/** Layers inside one top-level folder, highest first. A layer never imports an earlier one. */
const layers: readonly (readonly string[])[] = [
  ["route", "decide", "apply"].map((step) => `engine/transactions/${step}`),
  ["transactions", "queues", "keys", "records"].map((folder) => `engine/${folder}`),
  ["transactions", "consensus", "membership", "records"].map((folder) => `engine/${folder}`),
];

function isIn(file: string, folder: string): boolean {
  return `${file}/`.startsWith(`src/${folder}/`);
}

function resolved(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  return path.posix.normalize(path.posix.join(path.posix.dirname(from), specifier));
}

function isAllowed(folder: string, target: string, mayBeLazy: boolean): boolean {
  const [topLevel = ""] = folder.split("/");
  return [topLevel, ...(allowed[folder] ?? [])].some((entry) =>
    entry.startsWith("~") ? mayBeLazy && isIn(target, entry.slice(1)) : isIn(target, entry),
  );
}

function pointsUp(file: string, target: string): boolean {
  return layers.some((order) => {
    const [from = -1, to = -1] = [file, target].map((one) =>
      order.findIndex((folder) => isIn(one, folder)),
    );
    return to !== -1 && to < from;
  });
}

export function importFindings(modules: readonly SourceModule[]): Finding[] {
  const findings: Finding[] = [];
  for (const { file, imports } of modules.filter(({ file }) => file.startsWith("src/"))) {
    const [folder] = Object.keys(allowed)
      .filter((one) => isIn(file, one))
      .sort((a, b) => b.length - a.length);
    if (folder === undefined) {
      findings.push({ file, line: 1, rule: "layers", message: "its folder has no import rule" });
      continue;
    }
    for (const { specifier, line, dynamic, typeOnly } of imports) {
      const target = resolved(file, specifier);
      if (target === undefined) continue;
      if (isAllowed(folder, target, dynamic || typeOnly) && !pointsUp(file, target)) continue;
      findings.push({ file, line, rule: "import-direction", message: `may not import ${target}` });
    }
  }
  return [...findings, ...cycleFindings(modules)];
}

/** In src/ every import counts. In tests and scripts, types may refer to each other. */
function cycleFindings(modules: readonly SourceModule[]): Finding[] {
  const edges = new Map<string, string[]>();
  for (const { file, imports } of modules) {
    const targets = imports
      .filter(({ typeOnly, dynamic }) => file.startsWith("src/") || (!typeOnly && !dynamic))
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
