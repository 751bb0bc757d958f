import { nearest } from "../api/nearest.ts";

/** Names that other tools use for lockd's commands. */
const otherNames: Readonly<Record<string, string>> = {
  acquire: "lock",
  dequeue: "pop pull receive",
  dev: "try",
  enqueue: "send push publish",
  get: "cat read",
  keepalive: "renew",
  query: "find search",
  release: "unlock",
  remove: "delete rm",
  run: "exec",
  serve: "server start",
  status: "show who",
  "top --once": "ls list ps keys",
  tui: "dashboard ui",
  "txn begin": "begin transaction",
  "txn commit": "commit",
  "txn rollback": "rollback",
  update: "put write",
  work: "consume worker",
};

/** Suggests a command for an unknown one: by synonym, else by closest spelling. */
export function commandFor(typed: readonly string[], known: readonly string[]): string | undefined {
  const [first = ""] = typed;
  const entries = Object.entries(otherNames);
  const [meant] = entries.find(([, names]) => names.split(" ").includes(first)) ?? [];
  if (meant !== undefined) return meant;
  const whole = nearest(typed.join(" "), known);
  // After a topic, suggest only commands of that topic.
  const isTopic = known.some((command) => command.startsWith(`${first} `));
  return whole ?? (isTopic ? undefined : nearest(first, known));
}

/** What flock(1) calls lockd's flags. */
const flockFlags: ReadonlyMap<string, string> = new Map([
  ["-w", "--wait"],
  ["--nb", "--no-wait"],
  ["--nonblock", "--no-wait"],
  ["--nonblocking", "--no-wait"],
]);

/** Suggests one of a command's flags for an unknown one: by synonym, else by closest spelling. */
export function flagFor(typed: string, known: readonly string[]): string | undefined {
  return nearest(flockFlags.get(typed) ?? typed, known);
}
