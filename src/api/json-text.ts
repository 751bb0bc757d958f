/**
 * Pass-through JSON: the attributes and last error of a message. JavaScript rounds long numbers,
 * reorders numeric field names and drops duplicate ones, so a value that it would change is held as
 * text.
 */
import { isUtf8 } from "node:buffer";

/** A JSON value that would not survive JSON.parse and JSON.stringify unchanged. */
export class JsonText {
  /** The parsers of this file leave out white space outside strings. */
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  /** Only `printJson` keeps the text; other serializers get the parsed value. */
  toJSON(): unknown {
    return JSON.parse(this.text);
  }
}

/** The parsed value, for code that inspects it. */
export function plainJson(value: unknown): unknown {
  return value instanceof JsonText ? value.toJSON() : value;
}

/** True for a parsed JSON object, as opposed to an array, null or a scalar. */
export function isJsonObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** One JSON value: plain, or `JsonText` where JavaScript would change it. @throws SyntaxError */
export function parsePassThrough(text: string): unknown {
  return parseOrKeepText(valueAt(text, 0).compact);
}

function parseOrKeepText(compact: string): unknown {
  const value: unknown = JSON.parse(compact);
  // How a string is escaped does not matter.
  return typeof value === "string" || printsAs(value, compact) ? value : new JsonText(compact);
}

function printsAs(value: unknown, text: string): boolean {
  try {
    return JSON.stringify(value) === text;
  } catch (error) {
    // Nested too deeply for JSON.stringify.
    if (error instanceof RangeError) return false;
    throw error;
  }
}

/**
 * Like JSON.parse, but fields with these names, at any depth, are parsed by `parsePassThrough`,
 * which takes their whole value.
 * @throws SyntaxError
 */
export function parseJson(text: string, names: readonly string[]): unknown {
  const plain: unknown = JSON.parse(text);
  // Fast path: most texts contain none of these names.
  if (names.length === 0 || text.search(patternOf(names)) === -1) return plain;
  if (printsAs(plain, text)) return plain;
  const named = new RegExp(patternOf(names), "g");
  let quoted = "";
  let from = 0;
  const values = new Map<unknown, unknown>();
  for (let found = named.exec(text); found !== null; found = named.exec(text)) {
    const begin = named.lastIndex;
    const { compact, end } = valueAt(text, begin);
    if (!values.has(compact)) values.set(compact, parseOrKeepText(compact));
    quoted += text.slice(from, begin) + JSON.stringify(compact);
    from = end;
    named.lastIndex = end;
  }
  if (![...values.values()].some((value) => value instanceof JsonText)) return plain;
  // Each of these fields now holds its original JSON text as a string. A reviver would be slow.
  const whole: unknown = JSON.parse(quoted + text.slice(from));
  for (const open = [whole]; open.length > 0;) {
    const one = open.pop();
    if (typeof one !== "object" || one === null) continue;
    for (const child of Array.isArray(one) ? one : Object.values(one)) open.push(child);
    if (!isJsonObject(one)) continue;
    for (const name of names) if (values.has(one[name])) one[name] = values.get(one[name]);
  }
  return whole;
}

const patterns = new WeakMap<readonly string[], RegExp>();

/** In valid JSON a quote that is not escaped begins or ends a string: this finds names only. */
function patternOf(names: readonly string[]): RegExp {
  let pattern = patterns.get(names);
  if (pattern === undefined) {
    pattern = new RegExp(`(?<!\\\\)"(?:${names.join("|")})"\\s*:`);
    patterns.set(names, pattern);
  }
  return pattern;
}

/** The text of each field of a valid JSON object; of duplicates, the last. */
export function fieldTexts(json: string, { keepsSpace = false } = {}): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (let at = json.indexOf('"'); at !== -1;) {
    const nameEnd = stringEnd(json, at);
    const begin = json.indexOf(":", nameEnd) + 1;
    const { compact, end } = valueAt(json, begin);
    const text = keepsSpace ? json.slice(begin, end).trim() : compact;
    texts.set(JSON.parse(json.slice(at, nameEnd)), text);
    at = json.indexOf('"', end);
  }
  return texts;
}

/** The value that begins at `from` in valid JSON, and where it ends. */
function valueAt(text: string, from: number): { readonly compact: string; readonly end: number } {
  let compact = "";
  let copyFrom = from;
  let depth = 0;
  let at = from;
  for (; at < text.length; at += 1) {
    const character = text[at] as string;
    if (character === '"') at = stringEnd(text, at) - 1;
    else if (character === "{" || character === "[") depth += 1;
    else if (depth === 0 && (character === "," || character === "}" || character === "]")) break;
    else if (character === "}" || character === "]") depth -= 1;
    else if (character <= " ") {
      if (at > copyFrom) compact += text.slice(copyFrom, at);
      copyFrom = at + 1;
    }
  }
  return { compact: compact + text.slice(copyFrom, at), end: at };
}

/** Index after the closing quote of the string that begins at `from`. */
export function stringEnd(text: string, from: number): number {
  for (let at = text.indexOf('"', from + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let before = at;
    while (text[before - 1] === "\\") before -= 1;
    // A quote is escaped only after an odd number of backslashes.
    if ((at - before) % 2 === 0) return at + 1;
  }
  return text.length;
}

/** Applies `change` to every string in valid JSON, field names included. */
export function mapStrings(json: string, change: (text: string) => string): string {
  let out = "";
  let from = 0;
  for (let at = json.indexOf('"'); at !== -1; at = json.indexOf('"', from)) {
    const end = stringEnd(json, at);
    const text = JSON.parse(json.slice(at, end)) as string;
    out += json.slice(from, at) + JSON.stringify(change(text));
    from = end;
  }
  return out + json.slice(from);
}

/** `JsonText` occurs only up to this depth in lockd's responses; anything deeper is user data. */
const ownDepthMax = 4;

/**
 * Like JSON.stringify, but prints `JsonText` verbatim, and a lone surrogate (half an emoji) as
 * U+FFFD: many programs reject JSON that contains one.
 */
export function printJson(value: unknown): string {
  const text = holdsText(value, ownDepthMax) ? printVerbatim(value) : JSON.stringify(value);
  // JSON.stringify(undefined) returns undefined.
  return text?.includes("\\u") === true
    ? text.replace(surrogates, (found) => (found.length === halfLength ? "\ufffd" : found))
    : text;
}

/** `JSON.stringify` for a short text, which mostly needs no escapes: looking for them is faster. */
export function jsonString(text: string): string {
  return /^[ !#-[\]-~]*$/.test(text) ? `"${text}"` : JSON.stringify(text);
}

function holdsText(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (value instanceof JsonText) return true;
  if (depth === 0 || ArrayBuffer.isView(value)) return false;
  if (Array.isArray(value)) return value.some((item) => holdsText(item, depth - 1));
  for (const name in value) {
    const child = (value as Record<string, unknown>)[name];
    if (typeof child === "object" && holdsText(child, depth - 1)) return true;
  }
  return false;
}

function printVerbatim(value: unknown): string {
  if (value instanceof JsonText) return value.text;
  if (!holdsText(value, ownDepthMax)) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(printVerbatim).join(",")}]`;
  const entries = Object.entries(value as object).filter(([, child]) => child !== undefined);
  const fields = entries.map(([name, one]) => `${JSON.stringify(name)}:${printVerbatim(one)}`);
  return `{${fields.join(",")}}`;
}

/** An escaped backslash, a surrogate pair, or a lone surrogate. */
const surrogates = /\\\\|\\ud[89ab]..\\ud[c-f]..|\\ud[89a-f]../gi;
const halfLength = "\\ud83e".length;

/** Bytes in JSON: UTF-8 as a string, anything else as `{"base64": "..."}`. */
export type JsonBytes = string | { readonly base64: string };

export function toJsonBytes(bytes: Uint8Array): JsonBytes {
  const buffer = Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? buffer.toString() : { base64: buffer.toString("base64") };
}

export function isJsonBytes(value: unknown): value is JsonBytes {
  if (typeof value === "string") return value.isWellFormed();
  const text = (value as { readonly base64?: unknown } | null)?.base64;
  // Node would skip the characters that are not base64, and so store other bytes than were meant.
  return typeof text === "string" && text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text);
}

export function fromJsonBytes(value: JsonBytes): Uint8Array {
  return typeof value === "string" ? Buffer.from(value) : Buffer.from(value.base64, "base64");
}
