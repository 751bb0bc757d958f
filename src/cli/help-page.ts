/**
 * Finds the help pages, which the build writes in advance (scripts/help-pages.ts), and suggests a
 * command for a mistyped one.
 */
import { existsSync, fstatSync, readFileSync } from "node:fs";
import path from "node:path";
import { entryFor, nearest } from "../api/nearest.ts";

/** Pages that are about no command: `lockd help flags`. */
export const helpSubjects = {
  flags: "Flags that every command has: which store or server, timeouts",
  environment: "Variables that lockd reads",
  "exit-codes": "What each exit code means",
} as const;

/** A placeholder for the folder of the manual, which depends on where lockd is installed. */
export const manualFolder = "<docs>";

/**
 * A page's path below the program root; one file each, so that help reads only one.
 * @param id of a command, a topic or a subject; empty for the whole program
 * @param depth `lockd help COMMAND` shows the full page, `--help` the short one
 */
export function helpFile(id: string, depth: "short" | "full" = "short"): string {
  const name = path.join("dist", "help", ...(id === "" ? ["lockd"] : id.split(":")));
  return depth === "full" ? `${name}.full.txt` : `${name}.txt`;
}

/** The text of a page. Only commands have a full page besides the short one. */
export function helpPage(root: string, id: string, depth: "short" | "full" = "short"): string {
  const wanted = path.join(root, helpFile(id, depth));
  const file = existsSync(wanted) ? wanted : path.join(root, helpFile(id));
  return readFileSync(file, "utf8").replaceAll(manualFolder, () => path.join(root, "docs"));
}

/** Makes the headings bold, if the page goes to a terminal that wants styles. */
export function styledFor(descriptor: number, page: string, env: NodeJS.ProcessEnv): string {
  const isPlain = Boolean(env.NO_COLOR) || (env.TERM ?? "dumb") === "dumb";
  // Asking `node:tty` would load the whole network stack.
  if (isPlain || !fstatSync(descriptor).isCharacterDevice()) return page;
  return page.replace(/^[A-Z][A-Z ,]+$/gm, "\x1b[1m$&\x1b[22m");
}

/** Names that other tools use for lockd's commands. */
const otherNames: Readonly<Record<string, string>> = {
  acquire: "lock",
  dequeue: "pop pull receive",
  dev: "try",
  enqueue: "send push publish",
  get: "cat read",
  keepalive: "renew",
  ls: "list keys",
  "mutate /count++": "incr increment",
  query: "find search",
  "queue dlq ls": "dlq",
  "queue ls": "jobs queues",
  "queue wait": "result outcome",
  release: "unlock",
  remove: "del delete rm",
  run: "exec",
  serve: "server start",
  status: "show who",
  "tc invite": "invite",
  "tc join": "join",
  "top --once": "ps locks leases",
  tui: "dashboard ui",
  "txn begin": "begin transaction",
  "txn commit": "commit",
  "txn rollback": "rollback",
  update: "put write",
  "watch --all": "log logs events tail",
  work: "consume worker",
};

/** The same after a topic. */
const otherSubcommands: Readonly<Record<string, string>> = {
  connect: "tc:connect",
  enqueue: "queue:add queue:push queue:send",
  "queue dlq ls": "queue:dead queue:failed",
  "queue dlq redrive": "queue:redrive queue:requeue dlq:redrive dlq:retry",
  "schedule run": "schedule:now schedule:start schedule:trigger",
  "txn begin": "txn:start txn:new txn:open",
  "txn rollback": "txn:abort txn:cancel",
};

/** The last words of the commands that delete something or give it up for good. */
const deleting =
  /\b(ack|cancel|delete|delete-all|leave|purge|recover|remove|retention|revoke|rm|rollback)$/;

/**
 * Suggests a command for an unknown one: by synonym, else by closest spelling. People run what is
 * suggested, so a guess is never a command that deletes.
 */
export function commandFor(typed: readonly string[], known: readonly string[]): string | undefined {
  const [first = ""] = typed;
  const meant = entryFor(typed.join(":"), otherSubcommands) ?? entryFor(first, otherNames);
  if (meant !== undefined) return meant;
  // After a topic, suggest only commands of that topic.
  const isTopic = known.some((command) => command.startsWith(`${first} `));
  const guess = nearest(typed.join(" "), known) ?? (isTopic ? undefined : nearest(first, known));
  return deleting.test(guess ?? "") ? undefined : guess;
}
