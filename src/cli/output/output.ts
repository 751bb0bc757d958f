/**
 * The writers of all commands: stdout carries the result, stderr everything else. They escape the
 * control characters in text, and write bytes as they are.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { escapeControls } from "../../api/control-characters.ts";
import { exitCodes } from "../../api/error-registry.ts";
import { failure } from "../../api/errors.ts";
import { printJson } from "../../api/json-text.ts";
import type { Content } from "../../platform/files/replace-file.ts";
import { messageOf } from "../../platform/system-errors.ts";
import { plainText } from "../../platform/text.ts";
import { exitNow } from "../exit.ts";
import { asLines } from "./plain-text.ts";

/** Two spaces of indent and one newline at the end. */
export function jsonText(value: unknown): string {
  return prettyJson(printJson(value));
}

/** The control characters that are not escaped in results and reports; see `asLines`. */
const layout = "\n\t";

const collecting = new AsyncLocalStorage<Uint8Array[]>();

/** Runs `work` and returns its standard output instead of printing it. */
export async function collectOut(work: () => Promise<void>): Promise<string> {
  const parts: Uint8Array[] = [];
  await collecting.run(parts, work);
  return Buffer.concat(parts).toString();
}

/** Resolves once everything is written; a closed pipe is not an error. @throws output_failed */
export function writeOut(content: string | Uint8Array): Promise<void> {
  const text = typeof content === "string" ? escapeControls(content, layout) : content;
  if (collecting.getStore()?.push(Buffer.from(text))) return Promise.resolve();
  return new Promise((resolve, reject) => {
    process.stdout.write(text, (error) => {
      if (error === undefined || error === null || isClosedPipe(error)) resolve();
      else {
        const detail = `the result could not be written: ${messageOf(error)}`;
        reject(failure("output_failed", detail, { cause: error }));
      }
    });
  });
}

/** The flags that select the output format. */
export interface FormatFlags {
  readonly json?: boolean | undefined;
  readonly output?: string | undefined;
}

/** `--json` overrides `--output`. */
export function formatOf({ json, output = "text" }: FormatFlags): string {
  return json === true ? "json" : output;
}

export async function writeResult(flags: FormatFlags, json: unknown, text: string): Promise<void> {
  await writeOut(formatOf(flags) === "json" ? jsonText(json) : text);
}

/** The defined fields as `name: value` lines. */
export function fieldLines(value: object): string {
  const lines = Object.entries(value)
    .filter(([, field]) => field !== undefined)
    .map(
      ([name, field]) => `${name}: ${typeof field === "object" ? JSON.stringify(field) : field}`,
    );
  return asLines(lines);
}

/** Prints a list; the note that it is empty goes to stderr, to keep stdout parseable. */
export async function writeList(
  flags: FormatFlags,
  json: unknown,
  table: string,
  whenEmpty: string,
): Promise<void> {
  if (table === "" && formatOf(flags) !== "json") note(whenEmpty);
  else await writeResult(flags, json, table);
}

/** Reports a list's unreadable entries on stderr, to keep stdout parseable. */
export function noteDamaged(damaged: readonly (readonly [id: string, detail: string])[]): void {
  for (const [id, detail] of damaged) note(`damaged: ${id} cannot be read (${detail})`);
  if (damaged.length === 0) return;
  note("next: see lockd verify store, and docs/reference/troubleshooting.md");
}

/** Writes one line to stderr, even if the text has newlines. */
export function note(text: string): void {
  noteLines(asLines(text));
}

/** Writes text that already ends in a newline to stderr, as from `asLines` or `jsonText`. */
export function noteLines(lines: string): void {
  process.stderr.write(escapeControls(lines, layout));
}

/**
 * In most commands `-o` selects the format. Where it names a file, `-o json` is probably a mistake.
 */
export function noteIfFormatName(file: string, flag: string): void {
  if (!["json", "yaml", "text"].includes(file)) return;
  note(`note: -o wrote a file named ${file}; the form is chosen with ${flag}`);
}

/** Returns a function that writes notes prefixed with the command, or nothing if `isQuiet`. */
export function noteWriter(isQuiet: boolean | undefined, command: string): (text: string) => void {
  return (text) => (isQuiet === true ? undefined : note(`${command}: ${text}`));
}

function isClosedPipe(error: Error): boolean {
  return (error as NodeJS.ErrnoException).code === "EPIPE";
}

/**
 * Lets `lockd get ... | head -1` exit quietly, and turns a full disk into an error, not a crash.
 * Errors on stderr are ignored: it carries only notes and logs.
 */
export function quietOnClosedPipe(): void {
  process.stderr.on("error", () => {});
  process.stdout.on("error", (error) => {
    if (isClosedPipe(error)) exitNow(0);
    // The writer reports the error; this only ensures a non-zero exit code.
    process.exitCode = exitCodes.error;
  });
}

const opening = new Set(["{", "["]);
const closing = new Set(["}", "]"]);

/** Deeper levels get no more indentation, which grows with the square of the depth. */
const indentedLevelsMax = 100;

function newLine(depth: number): string {
  return `\n${"  ".repeat(Math.min(depth, indentedLevelsMax))}`;
}

/**
 * Indents JSON by two spaces, leaving names, strings and numbers untouched. The input must be valid
 * JSON without white space outside strings.
 */
export function prettyJson(compact: string): string {
  return `${jsonIndenter()(compact)}\n`;
}

/** As {@link prettyJson}, for the pieces of a text in their order, and without the last newline. */
export function jsonIndenter(): (piece: string) => string {
  let depth = 0;
  let isInString = false;
  let isEscaped = false;
  let hasOpened = false;
  return (piece) => {
    let out = "";
    let from = 0;
    for (let at = 0; at < piece.length; at += 1) {
      const character = piece[at] ?? "";
      if (isInString) {
        isInString = isEscaped || character !== '"';
        isEscaped = !isEscaped && character === "\\";
        continue;
      }
      isInString = character === '"';
      if (closing.has(character)) depth -= 1;
      // A line ends after an opening bracket and before a closing one, but not between the two.
      let text = hasOpened === closing.has(character) ? character : newLine(depth) + character;
      hasOpened = opening.has(character);
      if (hasOpened) depth += 1;
      else if (character === ",") text += newLine(depth);
      else if (character === ":") text += " ";
      if (text === character) continue;
      out += piece.slice(from, at) + text;
      from = at + 1;
    }
    return out + piece.slice(from);
  };
}

/** Writes to standard output, or atomically to a file. @throws file_unwritable */
export async function writeTo(file: string | undefined, content: Content): Promise<void> {
  if (file !== undefined && file !== "-") {
    const { replaceFile } = await import("../../platform/files/replace-file.ts");
    return await replaceFile(file, content, { durable: false });
  }
  if (typeof content === "string" || content instanceof Uint8Array) return await writeOut(content);
  for await (const chunk of content) await writeOut(chunk);
}

const noted = new Set<string>();

/** Writes each distinct note once in a process, which may open its store many times. */
export function noteOnce(text: string, isWarning = false): void {
  if (!noted.has(text)) note(`${isWarning ? "warning" : "note"}: ${plainText(text)}`);
  noted.add(text);
}

/**
 * For a process that continues after a stop: only the foreground job gets SIGWINCH, and Node.js
 * reads the window's size only at that signal. If the size has changed, stdout emits `resize`.
 */
export function rereadWindowSize(): void {
  process.kill(process.pid, "SIGWINCH");
}
