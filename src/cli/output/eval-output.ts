/**
 * Output that a shell evaluates: `eval "$(lockd acquire orders)"`. That form discards the exit
 * code, so a failure has to be part of the evaluated text.
 */

import { writeSync } from "node:fs";
import { constants } from "node:os";
import { controlCharacters } from "../../api/control-characters.ts";
import { plainShellWord, shellWord } from "../../platform/text.ts";
import { exitNow } from "../exit.ts";
import { asLines } from "./plain-text.ts";

/** Commands whose usual output is assignments; others print them with `--output env`. */
const assigning: ReadonlySet<string> = new Set(["acquire", "dequeue", "txn:begin"]);

/** Commands whose `-o` names a file. */
const savingByO: ReadonlySet<string> = new Set([
  "attachments:get",
  "dequeue",
  "get",
  "queue:dlq:show",
]);

/** Signals that would end a command before it has printed anything. */
const endingSignals = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const;

/** Decided from the raw words, because parsing them may be what fails. */
export function isEvaluated(id: string, words: readonly string[]): boolean {
  if (ownWords(words).includes("--json")) return false;
  const output = lastValue(words, ["--output", ...(savingByO.has(id) ? [] : ["-o"])]);
  if (!assigning.has(id)) return output === "env";
  const isPayload = id === "dequeue" && lastValue(words, ["--payload-out", "-o"]) === "-";
  return output !== "json" && output !== "github-env" && !isPayload;
}

/**
 * Makes an `eval` of this process's output fail with the same exit code. Skipped on a terminal,
 * where the user sees the error message.
 */
export function failEvaluation(exitCode: number): void {
  if (process.stdout.isTTY) return;
  try {
    writeSync(1, asLines(`(exit ${exitCode})`));
  } catch {
    // The pipe is closed, so nothing is evaluated either.
  }
}

/** Calls `failEvaluation` on signals that the command does not handle itself. */
export function failEvaluationOnSignals(): void {
  for (const name of endingSignals) {
    process.once(name, () => {
      if (process.listenerCount(name) > 0) return;
      const exitCode = 128 + constants.signals[name];
      failEvaluation(exitCode);
      exitNow(exitCode);
    });
  }
}

/** The words before `--`; the rest belong to another program. */
export function ownWords(words: readonly string[]): readonly string[] {
  const end = words.indexOf("--");
  return end === -1 ? words : words.slice(0, end);
}

/** The last value of a flag: `--name value`, `--name=value`, `-nvalue`. */
export function lastValue(words: readonly string[], names: readonly string[]): string | undefined {
  const own = ownWords(words);
  let value: string | undefined;
  for (const [at, word] of own.entries()) {
    for (const name of names) {
      if (word === name) value = own[at + 1];
      else if (word.startsWith(`${name}=`)) value = word.slice(name.length + 1);
      else if (name.length === 2 && word.startsWith(name)) value = word.slice(2);
    }
  }
  return value;
}

/** `export NAME="value"`, with single quotes if the value has special characters. */
export function exportLine(name: string, value: string | number): string {
  const text = String(value);
  if (plainShellWord.test(text)) return `export ${name}="${text}"`;
  if (text.search(controlCharacters) === -1) return `export ${name}=${shellWord(text)}`;
  // Let `printf` produce the control characters. The dot protects line breaks at the end of the
  // value.
  const spelled = text.replaceAll("\\", "\\\\").replace(controlCharacters, octalBytes);
  return `export ${name}="$(printf %b. ${shellWord(spelled)})"; ${name}="\${${name}%.}"`;
}

function octalBytes(text: string): string {
  return [...Buffer.from(text)].map((byte) => `\\0${byte.toString(8).padStart(3, "0")}`).join("");
}

export function unsetLine(name: string): string {
  return `unset ${name}`;
}

/** A variable and its new value, which the shell may copy from another; without one it is unset. */
export type Assignment = readonly [
  name: string,
  value?: string | number | { readonly copyOf: string },
];

export function shellLines(assignments: readonly Assignment[]): string {
  const lines = assignments.map(([name, value]) => {
    if (typeof value === "object") return `export ${name}="\${${value.copyOf}-}"`;
    return value === undefined ? unsetLine(name) : exportLine(name, value);
  });
  return asLines(lines);
}

/**
 * The format of GitHub Actions' `$GITHUB_ENV`, which has no quotes or escapes. It cannot unset a
 * variable, but lockd treats an empty one as absent.
 */
export function githubEnvLines(assignments: readonly Assignment[]): string {
  const lines = assignments.map(([name, value = ""]) => {
    if (typeof value === "object") return "";
    if (!/[\r\n]|<</.test(`${value}`)) return `${name}=${value}\n`;
    // No value can end its block early and set other variables.
    let delimiter = "END";
    while (`${value}`.includes(delimiter)) delimiter += "_";
    return `${name}<<${delimiter}\n${value}\n${delimiter}\n`;
  });
  return lines.join("");
}
