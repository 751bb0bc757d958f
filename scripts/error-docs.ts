/** Writes docs/reference/errors.md from the error registry: `npm run docs`. */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { type ErrorEntry, errorRegistry, exitCodes } from "../src/api/error-registry.ts";

const file = path.join(import.meta.dirname, "../docs/reference/errors.md");

/** What each exit code means, for people who write scripts. */
const exitMeanings: Readonly<Record<keyof typeof exitCodes, string>> = {
  ok: "success",
  error: "an unexpected failure, or one that has no code of its own",
  usage: "a flag, argument, value, input file or config file is wrong; no request was made",
  notFound: "there is no such key, state or object",
  conflict: "a condition did not hold, the key exists already, or a target file exists",
  wouldBlock: "somebody else holds the key and the wait is over",
  leaseLost: "the lease is gone: stop what it guarded",
  denied: "not allowed, or TLS refused the connection",
  unavailable: "no server, or no store, could be used",
  throttled: "the server sheds load; wait and try again",
  timeout: "a time limit of the caller passed",
  verifyFailed: "a check of the store failed",
  rejected: "the engine or server refused the request as malformed",
  interrupted: "ended by SIGINT",
  terminated: "ended by SIGTERM",
};

/** A table row; references to pages in docs/ become links. */
function row(...cells: readonly (string | number)[]): string {
  const texts = cells.map((cell) =>
    String(cell)
      .replaceAll("|", "\\|")
      .replace(/docs\/([a-z]+\.md)/g, "[$1]($1)"),
  );
  return `| ${texts.join(" | ")} |`;
}

/** The meaning of each exit code; 124 to 127 follow the shell convention. */
export const meaningsByCode: Readonly<Record<number, string>> = {
  ...Object.fromEntries(
    Object.entries(exitCodes).map(([name, code]) => {
      return [code, exitMeanings[name as keyof typeof exitCodes]];
    }),
  ),
  124: "the command of `lockd run` reached its `--limit`",
  126: "the command of `lockd run` or `lockd work` cannot be executed",
  127: "it does not exist",
};

type Entries = readonly (readonly [code: string, entry: ErrorEntry])[];

/** The errors that end a command with this exit code. */
function errorsOf(exit: string): readonly string[] {
  const entries = Object.entries(errorRegistry).filter(([, entry]) => String(entry.exit) === exit);
  if (entries.length === 0) return [];
  const rows = exit === String(exitCodes.rejected) ? refusals(entries) : failures(entries);
  return [`### Exit code ${exit}`, "", ...rows, ""];
}

function failures(entries: Entries): readonly string[] {
  const rows = entries.map((entry) => row(nameOf(entry), entry[1].meaning, entry[1].next));
  return ["| code | meaning | what to do |", "|---|---|---|", ...rows];
}

/** These codes are self-explanatory, so the table only says what to do. */
function refusals(entries: Entries): readonly string[] {
  const isMissing = ([code]: Entries[number]) => code.startsWith("missing_");
  const missing = entries.filter(isMissing).map(([code]) => `\`${code}\``);
  const others = entries.filter((entry) => !isMissing(entry));
  return [
    "The request is wrong as it stands; nothing was changed.",
    "",
    `It lacks what the code names: ${missing.join(", ")}.`,
    "",
    "| code | what to do |",
    "|---|---|",
    ...others.map((entry) => row(nameOf(entry), entry[1].next)),
  ];
}

/** The code, with `*` if it is retryable and with its HTTP status unless that is 400. */
function nameOf([code, { status, retryable }]: Entries[number]): string {
  const statusNote = status === 0 || status === 400 ? "" : ` (${status})`;
  return `\`${code}\`${retryable ? "\\*" : ""}${statusNote}`;
}

export function errorsPage(): string {
  return [
    "# Errors and exit codes",
    "",
    "Both are stable: scripts and programs may rely on them.",
    "",
    "## Exit codes",
    "",
    "| code | meaning |",
    "|---|---|",
    ...Object.entries(meaningsByCode).map(([code, meaning]) => row(code, meaning)),
    "",
    "`lockd run` ends with the code of its command, 128 + n when signal n ended it. `lockd check`",
    "ends as monitoring expects: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN.",
    "",
    "## Error codes",
    "",
    "On the command line the word behind `lockd:`, in programs `error.code`, over HTTP the member",
    "`error`. In brackets: the HTTP status, unless it is 400.",
    "\\*: the same request may succeed later.",
    "",
    ...Object.keys(meaningsByCode).flatMap(errorsOf),
  ].join("\n");
}

/** True when the page on disk is what the registry says. */
export function isFresh(): boolean {
  return readFileSync(file, "utf8") === errorsPage();
}

if (process.argv[1] === import.meta.filename) writeFileSync(file, errorsPage());
