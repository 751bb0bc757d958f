/**
 * Arguments and variables that are not UTF-8. Node.js turns their odd bytes into U+FFFD, so two
 * different keys would be one, and a command would not find its file. The bytes are read again from
 * /proc. In the text made of them, a byte from 0x80 up is a lone surrogate from U+DC80 up.
 */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { plainText } from "../../platform/text.ts";
import { UsageError } from "../../api/usage-error.ts";

const replacement = "\ufffd";

/** Added to a byte to give its surrogate. */
const surrogateBase = 0xdc00;

/** Stands for bytes that could not be read again. */
export const lostBytes = "\udc00";

/** The entries of that file in /proc, or of the parent that may have handed over to us. */
function entriesOf(file: "cmdline" | "environ", pid: number | "self"): readonly Buffer[] {
  const entries = orUndefined(() => readFileSync(`/proc/${pid}/${file}`, "latin1").split("\0"));
  return (entries ?? []).slice(0, -1).map((entry) => Buffer.from(entry, "latin1"));
}

/** An outdated Node.js that started us in its place has spoilt the bytes, but still has them. */
function sources(): readonly (number | "self")[] {
  return process.channel === undefined ? ["self"] : [process.ppid, "self"];
}

/** `text` as it was given, from the first of `candidates` that Node.js would have read as it. */
function exact(text: string, candidates: readonly (Buffer | undefined)[]): string {
  const bytes = candidates.find((candidate) => candidate?.toString() === text);
  if (bytes === undefined) return text.replaceAll(replacement, lostBytes);
  if (isUtf8(bytes)) return text;
  const characters = Array.from(bytes, (byte) => (byte < 0x80 ? byte : surrogateBase + byte));
  return characters.map((code) => String.fromCharCode(code)).join("");
}

/** Our command line with its bytes. Call it before the process's title is set. */
export function exactWords(words: readonly string[]): readonly string[] {
  if (!words.some((word) => word.includes(replacement))) return words;
  const lines = sources().map((pid) => entriesOf("cmdline", pid));
  return words.map((word, at) =>
    exact(
      word,
      lines.map((line) => line.at(at - words.length)),
    ),
  );
}

/** The variables of `env` that were not given as UTF-8, as `NAME=value` with their bytes. */
export function variablesWithBytes(env: NodeJS.ProcessEnv): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (const [name, value = ""] of Object.entries(env)) {
    if (!(name + value).includes(replacement) || value !== process.env[name]) continue;
    const given = sources().flatMap((pid) => entriesOf("environ", pid));
    const variable = exact(`${name}=${value}`, given);
    if (!variable.isWellFormed()) found.set(name, variable);
  }
  return found;
}

/** The name of a variable that Node.js hides from us, because that name is not UTF-8. */
export function hiddenVariable(): string | undefined {
  const names = entriesOf("environ", "self").map((entry) => entry.subarray(0, entry.indexOf("=")));
  return names.find((name) => !isUtf8(name))?.toString();
}

/** Rewrites the bytes in `text` with `spell`. */
export function spellBytes(text: string, spell: (byte: number) => string): string {
  return text.replaceAll(/[\udc80-\udcff]/gu, (one) => spell(one.charCodeAt(0) - surrogateBase));
}

/** For messages: `caf\xe9`. */
export function shownBytes(text: string): string {
  return plainText(spellBytes(text, (byte) => `\\x${byte.toString(16)}`).toWellFormed());
}

/** Characters of a refused argument that are shown, on each side of its first odd byte. */
const shownMax = 20;

/** Refuses words and variables that lockd itself would misread. @throws UsageError */
export function refuseBytes(words: readonly string[]): void {
  const word = words.find((one) => !one.isWellFormed());
  if (word !== undefined) {
    const at = word.search(/\p{Surrogate}/u);
    const shown = shownBytes(word.slice(Math.max(0, at - shownMax), at + shownMax));
    const way = "convert it with iconv, or give such data and files on standard input";
    throw new UsageError(`an argument is not UTF-8 ("${shown}"); ${way}`);
  }
  const { env } = process;
  const own = Object.keys(env).filter((name) => name.startsWith("LOCKD_"));
  const [name] = variablesWithBytes(Object.fromEntries(own.map((one) => [one, env[one]]))).keys();
  if (name !== undefined) throw new UsageError(`${name} is not UTF-8; convert it with iconv`);
}
