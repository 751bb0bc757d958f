/** A section of the command index. Pages that no section lists come last. */
export interface Purpose {
  readonly title: string;
  /** Pages: the first word of each command. */
  readonly pages: readonly string[];
}

export const purposes: readonly Purpose[] = [
  {
    title: "Hold a key",
    pages: ["run", "acquire", "keepalive", "release", "status", "fence", "mcp"],
  },
  {
    title: "Keep state",
    pages: [
      "get",
      "update",
      "mutate",
      "set",
      "edit",
      "remove",
      "describe",
      "attachments",
      "txn",
      "sql",
    ],
  },
  {
    title: "Queue work",
    pages: ["enqueue", "work", "subscribe", "dequeue", "ack", "nack", "extend", "stats", "queue"],
  },
  { title: "Repeat work", pages: ["schedule"] },
  { title: "Find documents", pages: ["ls", "query", "index", "namespace"] },
  { title: "See what happens", pages: ["tui", "top", "watch", "dev"] },
  {
    title: "Run a server",
    pages: ["serve", "auth", "tc", "backup", "restore", "encrypt", "verify", "check", "bench"],
  },
  { title: "Set up", pages: ["connect", "doctor", "context", "config", "completion", "version"] },
];

const others = "More";

/** Groups the given pages by purpose, omitting empty groups; every page appears. */
export function sortedByPurpose(pages: readonly string[]): Purpose[] {
  const known = new Set(purposes.flatMap((purpose) => purpose.pages));
  const rest = { title: others, pages: pages.filter((page) => !known.has(page)) };
  return [...purposes, rest]
    .map(({ title, pages: wanted }) => ({
      title,
      pages: wanted.filter((page) => pages.includes(page)),
    }))
    .filter((purpose) => purpose.pages.length > 0);
}

/** The guides that each page links to. */
export const guides: Readonly<Record<string, readonly string[]>> = {
  run: ["guides/run.md", "guides/worktrees.md", "reference/leases.md"],
  mcp: ["guides/worktrees.md", "reference/mcp.md"],
  work: ["guides/queues.md", "reference/queues.md"],
  subscribe: ["guides/queues.md", "reference/queues.md"],
  schedule: ["guides/queues.md", "reference/queues.md"],
  sql: ["guides/transactions.md", "reference/transactions.md"],
  txn: ["guides/transactions.md", "reference/transactions.md"],
  attachments: ["guides/state.md"],
  ls: ["guides/state.md"],
  query: ["guides/state.md", "reference/lql.md"],
  index: ["reference/lql.md"],
  namespace: ["guides/concepts.md", "operations/backup.md", "reference/lql.md"],
  mutate: ["guides/state.md", "reference/lql.md"],
  set: ["guides/state.md", "reference/lql.md"],
  edit: ["reference/lql.md"],
  watch: ["guides/watching.md", "reference/monitoring.md"],
  top: ["guides/watching.md"],
  tui: ["guides/watching.md", "reference/monitoring.md"],
  dev: ["guides/watching.md"],
  serve: ["operations/server.md", "operations/security.md", "reference/server.md"],
  auth: ["operations/security.md", "reference/security.md"],
  tc: ["operations/islands.md", "operations/security.md", "reference/islands.md"],
  encrypt: ["operations/security.md", "reference/security.md"],
  verify: ["operations/stores.md", "reference/troubleshooting.md"],
  config: ["guides/connecting.md", "reference/command-line.md"],
  queue: ["guides/queues.md", "operations/incidents.md", "reference/queues.md"],
  enqueue: ["guides/queues.md", "reference/queues.md"],
  dequeue: ["guides/queues.md", "reference/queues.md"],
  acquire: ["guides/scripts.md", "guides/concepts.md", "reference/leases.md"],
  release: ["guides/scripts.md", "reference/leases.md"],
  completion: ["reference/command-line.md"],
  connect: ["operations/security.md", "operations/islands.md"],
  context: ["guides/connecting.md"],
  bench: ["reference/performance.md"],
  fence: ["guides/fencing.md"],
  doctor: ["operations/incidents.md", "reference/troubleshooting.md"],
  backup: ["operations/backup.md", "reference/stores.md"],
  restore: ["operations/backup.md", "reference/stores.md"],
  check: ["operations/monitoring.md"],
};
