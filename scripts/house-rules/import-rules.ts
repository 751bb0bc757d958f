/** Which folders may import which, and no import cycles. Type imports count like any other. */
import path from "node:path";
import type { Finding, SourceModule } from "./source-tree.ts";

const base = ["api", "ports", "platform", "lql", "security"];
const pure = ["api", "ports", "platform/bytes", "platform/json"];

/**
 * For each layer, the others that it may import; the longest matching name counts. A layer is a
 * folder below src/, together with the folders of that name in the features.
 * A leading `~` allows only types and `await import()`, which keeps the start of commands fast.
 */
const allowed: Readonly<Record<string, readonly string[]>> = {
  api: [],
  ports: ["api"],
  "features/islands/ports": ["api", "~engine/records"],
  platform: ["api", "ports"],
  lql: pure,
  security: ["api", "platform"],
  engine: [...pure, "lql"],
  storage: ["api", "ports", "platform", "security"],
  // The index reads the engine's records, and evaluates its selectors.
  "features/query/storage": [...base, "engine"],
  client: base,
  "features/sql/client/postgres": [...base, "~storage/store-url.ts"],
  // The outbox checks a message by the engine's own rules, before any engine sees it.
  "features/sql/client/outbox": [...base, "engine/queues/requests.ts", "storage/store-url.ts"],
  "features/backup/client": [...base, "~engine"],
  "features/islands/client": [...base, "~storage"],
  "features/shared-log/client": [...base, "~storage"],
  embedded: [...base, "client", "~engine", "~storage"],
  server: base,
  "server/node": [...base, "client", "embedded", "~engine", "~storage"],
  "features/islands/server": [...base, "client", "~engine", "~storage"],
  "features/backup/server": [...base, "~engine"],
  "features/telemetry/server": [...base, "~storage"],
  "features/encryption/server": [...base, "~storage"],
  runner: ["api", "ports", "platform", "client"],
  cli: [...base, "client", "embedded", "runner", "~engine", "~storage", "~server", "~commands"],
  commands: [
    "api",
    "platform",
    "client",
    "embedded",
    "runner",
    "cli",
    "~security",
    "~storage",
    "~tui",
    "~features/mcp",
  ],
  tui: ["api", "platform", "client", "cli"],
  "default-store": ["api", "ports", "platform", "cli", "~embedded"],
  "index.ts": [...base, "client", "~embedded", "~storage", "~default-store"],
  conformance: [...base, "index.ts", "engine", "storage/memory"],
  testing: [...base, "index.ts"],
  "features/mcp": ["index.ts", "platform/bytes"],
};

/** Folders inside one layer, highest first. A folder never imports an earlier one. */
const orders: readonly (readonly string[])[] = [
  ["route", "decide", "apply"].map((step) => `engine/transactions/${step}`),
  ["transactions", "queues", "keys", "records"].map((folder) => `engine/${folder}`),
  ["commit", "consensus", "membership"].map((folder) => `engine/${folder}`),
  // Consumers hand the whole client to their handlers, so they stand above the files that make it.
  [
    "jobs",
    "consumers",
    "*",
    "txn",
    "queue",
    "leases",
    "transports",
    "retry",
    "calls",
    "arguments",
  ].map((folder) => `client/${folder}`),
];

/** The path that a feature's file would have in the core. */
export function asInCore(file: string): string {
  return file.replace(/^src\/features\/[^/]+\//, "src/");
}

/** `FOLDER/*` stands for the files directly in that folder of the core. */
function isIn(file: string, folder: string): boolean {
  if (folder.endsWith("/*")) return `${path.posix.dirname(file)}/*` === `src/${folder}`;
  return [file, asInCore(file)].some((one) => `${one}/`.startsWith(`src/${folder}/`));
}

export function resolved(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  return path.posix.normalize(path.posix.join(path.posix.dirname(from), specifier));
}

function isAllowed(folder: string, target: string, mayBeLazy: boolean): boolean {
  const [, layer = ""] = asInCore(`src/${folder}`).split("/");
  return [layer, ...(allowed[folder] ?? [])].some((entry) =>
    entry.startsWith("~") ? mayBeLazy && isIn(target, entry.slice(1)) : isIn(target, entry),
  );
}

function pointsUp(file: string, target: string): boolean {
  return orders.some((order) => {
    const [from = -1, to = -1] = [file, target].map((one) =>
      order.findIndex((folder) => isIn(one, folder)),
    );
    return to !== -1 && to < from;
  });
}

export function importFindings(modules: readonly SourceModule[]): Finding[] {
  const findings: Finding[] = [];
  for (const { file, imports } of modules.filter(({ file }) => file.startsWith("src/"))) {
    // An entry file offers parts of several layers; `feature-rules.ts` says who may import it.
    if (isIn(file, "entry.ts")) continue;
    const [folder] = Object.keys(allowed)
      .filter((one) => isIn(file, one))
      .sort((a, b) => b.length - a.length);
    if (folder === undefined) {
      findings.push({ file, line: 1, rule: "layers", message: "its folder has no import rule" });
      continue;
    }
    for (const { specifier, line, dynamic, typeOnly } of imports) {
      const target = resolved(file, specifier);
      if (target === undefined || isIn(target, "entry.ts")) continue;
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
  return cyclesOf(edges).map((cycle) => ({
    file: cycle[0],
    line: 1,
    rule: "import-cycle",
    message: cycle.join(" -> "),
  }));
}

/** The cycles of a graph, each as a path that ends where it began. */
export function cyclesOf(edges: ReadonlyMap<string, Iterable<string>>): [string, ...string[]][] {
  const cycles: [string, ...string[]][] = [];
  const done = new Set<string>();
  const trail: string[] = [];
  const visit = (node: string): void => {
    const at = trail.indexOf(node);
    if (at !== -1) {
      cycles.push([node, ...trail.slice(at + 1), node]);
      return;
    }
    if (done.has(node)) return;
    trail.push(node);
    for (const target of edges.get(node) ?? []) visit(target);
    trail.pop();
    done.add(node);
  };
  for (const node of edges.keys()) visit(node);
  return cycles;
}
