/** A section of the command index. Pages that no section lists come last. */
export interface Purpose {
  readonly title: string;
  /** Pages: the first word of each command. */
  readonly pages: readonly string[];
}

export const purposes: readonly Purpose[] = [
  { title: "Hold a key", pages: ["run", "acquire", "keepalive", "release", "status", "fence"] },
  {
    title: "Keep state",
    pages: ["get", "update", "mutate", "set", "edit", "remove", "describe", "attachments", "txn"],
  },
  {
    title: "Queue work",
    pages: ["enqueue", "work", "subscribe", "dequeue", "ack", "nack", "extend", "stats", "queue"],
  },
  { title: "Find documents", pages: ["query", "index", "namespace"] },
  { title: "See what happens", pages: ["tui", "top", "watch", "dev"] },
  {
    title: "Run a server",
    pages: ["serve", "auth", "tc", "backup", "restore", "encrypt", "verify", "check", "bench"],
  },
  { title: "Set up", pages: ["doctor", "context", "config", "completion", "version"] },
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
  run: ["run.md"],
  work: ["work.md"],
  subscribe: ["work.md"],
  txn: ["transactions.md"],
  attachments: ["attachments.md"],
  query: ["queries.md", "lql.md"],
  index: ["queries.md"],
  namespace: ["queries.md"],
  mutate: ["lql.md"],
  set: ["lql.md"],
  edit: ["lql.md"],
  watch: ["watching.md"],
  top: ["watching.md"],
  tui: ["tui.md"],
  dev: ["tui.md"],
  serve: ["operations.md", "security.md"],
  auth: ["security.md"],
  tc: ["islands.md", "security.md"],
  encrypt: ["encryption.md"],
  verify: ["operations.md"],
  config: ["operations.md"],
  queue: ["queues.md"],
  enqueue: ["queues.md"],
  dequeue: ["queues.md"],
  acquire: ["shell.md", "concepts.md"],
  release: ["shell.md"],
  completion: ["shell.md"],
  context: ["shell.md"],
  bench: ["operations.md", "performance.md"],
  fence: ["fencing.md"],
  doctor: ["operations.md"],
  backup: ["backup.md"],
  restore: ["backup.md"],
  check: ["operations.md"],
};
