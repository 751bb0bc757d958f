/** A section of the command index. Pages that no section lists come last. */
export interface Purpose {
  readonly title: string;
  /** Pages: the first word of each command. */
  readonly pages: readonly string[];
}

export const purposes: readonly Purpose[] = [
  { title: "Hold a key", pages: ["run", "acquire", "keepalive", "release", "status", "fence"] },
  {
    title: "Read and change its state",
    pages: ["get", "update", "mutate", "set", "edit", "remove", "describe", "attachments"],
  },
  { title: "Transactions over keys and messages", pages: ["txn"] },
  { title: "Join islands into a cluster", pages: ["tc"] },
  {
    title: "Queues",
    pages: ["enqueue", "work", "subscribe", "dequeue", "ack", "nack", "extend", "stats", "queue"],
  },
  { title: "Find documents", pages: ["query", "index", "namespace"] },
  { title: "See what happens", pages: ["top", "watch", "tui", "dev"] },
  {
    title: "Run and maintain a server",
    pages: [
      "serve",
      "backup",
      "restore",
      ...["config", "context", "verify", "doctor", "check", "bench", "version"],
    ],
  },
  { title: "Certificates and encryption", pages: ["auth", "encrypt"] },
  { title: "In the shell", pages: ["completion", "autocomplete", "help"] },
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
