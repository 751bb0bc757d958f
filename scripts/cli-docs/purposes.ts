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
  run: ["guides/run.md", "guides/worktrees.md"],
  mcp: ["guides/worktrees.md"],
  work: ["guides/work.md"],
  subscribe: ["guides/work.md"],
  schedule: ["guides/schedules.md"],
  sql: ["guides/postgresql.md"],
  txn: ["guides/transactions.md"],
  attachments: ["guides/attachments.md"],
  ls: ["guides/keys.md"],
  query: ["guides/queries.md", "reference/lql.md"],
  index: ["guides/queries.md"],
  namespace: ["guides/queries.md", "guides/keys.md", "operations/retention.md"],
  mutate: ["reference/lql.md"],
  set: ["reference/lql.md"],
  edit: ["reference/lql.md"],
  watch: ["guides/watching.md"],
  top: ["guides/watching.md"],
  tui: ["guides/tui.md"],
  dev: ["guides/tui.md"],
  serve: ["operations/server.md", "operations/security.md", "operations/failover.md"],
  auth: ["operations/security.md", "operations/certificates.md", "reference/security.md"],
  tc: ["operations/islands.md", "operations/security.md"],
  encrypt: ["operations/encryption.md"],
  verify: ["operations/troubleshooting.md", "operations/storage-services.md"],
  config: ["guides/connecting.md", "operations/server.md"],
  queue: ["guides/queues.md", "guides/queue-incidents.md", "guides/job-outcomes.md"],
  enqueue: ["guides/queues.md"],
  dequeue: ["guides/queues.md"],
  acquire: ["guides/shell.md", "guides/concepts.md"],
  release: ["guides/shell.md"],
  completion: ["guides/shell.md"],
  connect: ["operations/security.md", "operations/islands.md"],
  context: ["guides/connecting.md"],
  bench: ["reference/performance.md"],
  fence: ["guides/fencing.md"],
  doctor: ["operations/troubleshooting.md"],
  backup: ["operations/backup.md"],
  restore: ["operations/backup.md"],
  check: ["operations/monitoring.md"],
};
