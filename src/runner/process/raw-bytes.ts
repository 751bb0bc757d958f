/**
 * Arguments and variables that are not UTF-8. Node.js turns their invalid bytes into U+FFFD, so two
 * different keys would become one, and a command would not find its file. So the bytes are read
 * again from /proc. In the resulting string, a byte from 0x80 up is a lone surrogate from U+DC80
 * up.
 */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";

const replacement = "\ufffd";

/** Added to a byte to give its surrogate. */
const surrogateBase = 0xdc00;

/** Stands for bytes that could not be read again. */
export const lostBytes = "\udc00";

/** The NUL-separated entries of that file in /proc. */
function entriesOf(file: "cmdline" | "environ", pid: number | "self"): readonly Buffer[] {
  const entries = orUndefined(() => readFileSync(`/proc/${pid}/${file}`, "latin1").split("\0"));
  return (entries ?? []).slice(0, -1).map((entry) => Buffer.from(entry, "latin1"));
}

/**
 * The processes whose entries count. If an outdated Node.js has started us in its stead, it passed
 * on U+FFFD, and only its own entries have the original bytes.
 */
function sources(): readonly (number | "self")[] {
  return process.channel === undefined ? ["self"] : [process.ppid, "self"];
}

/**
 * `text` with its original bytes, from the first of `candidates` that Node.js would decode to it.
 */
function withRawBytes(text: string, candidates: readonly (Buffer | undefined)[]): string {
  const bytes = candidates.find((candidate) => candidate?.toString() === text);
  if (bytes === undefined) return text.replaceAll(replacement, lostBytes);
  if (isUtf8(bytes)) return text;
  const characters = Array.from(bytes, (byte) => (byte < 0x80 ? byte : surrogateBase + byte));
  return characters.map((code) => String.fromCharCode(code)).join("");
}

/** Our arguments with their original bytes. Call it before the process's title is set. */
export function undecodedWords(words: readonly string[]): readonly string[] {
  if (!words.some((word) => word.includes(replacement))) return words;
  const argvs = sources().map((pid) => entriesOf("cmdline", pid));
  return words.map((word, at) =>
    withRawBytes(
      word,
      argvs.map((argv) => argv.at(at - words.length)),
    ),
  );
}

/** The variables of `env` that are not UTF-8, as `NAME=value` with their original bytes. */
export function variablesWithBytes(env: NodeJS.ProcessEnv): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (const [name, value = ""] of Object.entries(env)) {
    if (!(name + value).includes(replacement) || value !== process.env[name]) continue;
    const entries = sources().flatMap((pid) => entriesOf("environ", pid));
    const variable = withRawBytes(`${name}=${value}`, entries);
    if (!variable.isWellFormed()) found.set(name, variable);
  }
  return found;
}

/** The name of a variable that Node.js hides from us, because that name is not UTF-8. */
export function hiddenVariable(): string | undefined {
  const names = entriesOf("environ", "self").map((entry) => entry.subarray(0, entry.indexOf("=")));
  return names.find((name) => !isUtf8(name))?.toString();
}

/** Replaces each surrogate that stands for a byte with its `format`. */
export function formatBytes(text: string, format: (byte: number) => string): string {
  return text.replaceAll(/[\udc80-\udcff]/gu, (one) => format(one.charCodeAt(0) - surrogateBase));
}

/** For messages: `caf\xe9`. */
export function shownBytes(text: string): string {
  return plainText(formatBytes(text, (byte) => `\\x${byte.toString(16)}`).toWellFormed());
}

/** Characters of a refused argument that are shown, on each side of its first invalid byte. */
const shownMax = 20;

/** Refuses words and variables that lockd itself would misread. @throws UsageError */
export function refuseBytes(words: readonly string[]): void {
  const word = words.find((one) => !one.isWellFormed());
  if (word !== undefined) {
    const at = word.search(/\p{Surrogate}/u);
    const shown = shownBytes(word.slice(Math.max(0, at - shownMax), at + shownMax));
    const advice = "convert it with iconv, or give such data and files on standard input";
    throw new UsageError(`an argument is not UTF-8 ("${shown}"); ${advice}`);
  }
  const { env } = process;
  const own = Object.keys(env).filter((name) => name.startsWith("LOCKD_"));
  const [name] = variablesWithBytes(Object.fromEntries(own.map((one) => [one, env[one]]))).keys();
  if (name !== undefined) throw new UsageError(`${name} is not UTF-8; convert it with iconv`);
}
