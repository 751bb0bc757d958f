/**
 * `lockd complete SHELL ...`, called by the completion scripts. Prints a directive (`words`,
 * `nospace` or `files`), then one candidate per line. Never reports errors.
 */
import { parseTimeLimit } from "../../platform/values.ts";
import { exitNow } from "../exit.ts";
import type { Outline } from "../program.ts";
import { type Candidate, type Completion, completionAt } from "./candidates.ts";
import {
  isOfferable,
  lineLengthMax,
  readLine,
  type TypedLine,
  writtenRest,
} from "./command-line.ts";

/** Slower completions are of no use to someone who has just pressed Tab. */
const liveNamesMsDefault = 150;

/** Time limit for looking up names; `LOCKD_COMPLETION_TIMEOUT` raises it for distant servers. */
function liveNamesMs(env: NodeJS.ProcessEnv): number {
  const text = env.LOCKD_COMPLETION_TIMEOUT ?? "";
  try {
    return text === "" ? liveNamesMsDefault : parseTimeLimit(text, "LOCKD_COMPLETION_TIMEOUT");
  } catch {
    // An error message would garble the line being typed.
    return liveNamesMsDefault;
  }
}

/** Process startup time that is not counted against the limit. */
const startMs = 40;

/** Share of the limit that the lookup always gets, however slow the startup was. */
const shareMin = 2 / 3;

/**
 * Never rejects. Exits the process unless names were looked up: bin/load-program.cjs caches the
 * bytecode when a run ends normally, and the cache should include the lookup code.
 */
export async function printCompletions(
  words: readonly string[],
  outline: Outline,
  write: (text: string) => Promise<void>,
): Promise<void> {
  const [shell = "", ...rest] = words;
  const line = shell === "bash" ? bashLine(rest) : typedLine(rest);
  const completion = completionAt(line.words, line.current, outline);
  if (completion.kind === "files") return await write("files\n").then(exit);
  if (completion.kind === "words") {
    return await write(responseText(completion.candidates, line, shell)).then(exit);
  }
  const limitMs = liveNamesMs(process.env);
  const leftMs = Math.max(limitMs * shareMin, startMs + limitMs - performance.now());
  const late = setTimeout(() => void write("words\n").then(exit), leftMs);
  // Without a server, a store or permission there is simply nothing to offer.
  const names = await namesOf(completion, line, limitMs).catch(() => []);
  clearTimeout(late);
  await write(responseText(names, line, shell));
}

function exit(): void {
  exitNow(0);
}

/** bash passes the line up to the cursor and readline's word-break characters. */
function bashLine([line = "", breaks = ""]: readonly string[]): TypedLine {
  const typed = readLine(line.slice(-lineLengthMax), breaks);
  const isAssignment = (word: string): boolean => /^[A-Za-z_][A-Za-z0-9_]*=/.test(word);
  const program = typed.words.findIndex((word) => !isAssignment(word));
  return { ...typed, words: typed.words.slice(program + 1) };
}

/** zsh and fish split the words themselves, and quote what they insert. */
function typedLine(words: readonly string[]): TypedLine {
  return { words: words.slice(0, -1), current: words.at(-1) ?? "", quote: "", lead: "" };
}

function responseText(candidates: readonly Candidate[], line: TypedLine, shell: string): string {
  const isOpen = candidates.length > 0 && candidates.every(({ word }) => /[/=]$/.test(word));
  const lines = candidates.map((candidate) => rendered(candidate, line, shell));
  return [isOpen ? "nospace" : "words", ...lines, ""].join("\n");
}

async function namesOf(
  completion: Completion & { readonly kind: "names" },
  line: TypedLine,
  limitMs: number,
): Promise<readonly Candidate[]> {
  const { liveNames } = await import("./live-names.ts");
  const names = await liveNames(completion, process.env, limitMs);
  return names
    .map((name) => ({ word: completion.lead + name }))
    .filter(({ word }) => word.startsWith(line.current) && isOfferable(word, line));
}

function rendered({ word, about }: Candidate, line: TypedLine, shell: string): string {
  if (shell === "bash") return writtenRest(word, line);
  return about === undefined ? word : `${word}\t${about.split("\n")[0]}`;
}
