/**
 * Reads text from users' files and requests: UTF-8, UTF-16 and UTF-32, with or without a byte-order
 * mark. Other encodings cannot be detected reliably, so they are refused, with a guess at their
 * name.
 */
import { isUtf8 } from "node:buffer";
import { utf8Text } from "./buffers.ts";

/** The message names the source, the position and the likely encoding. */
export class NotText extends Error {
  override readonly name = "NotText";
  /** The message without source and position. */
  readonly problem: string;

  constructor(source: string, { line, column }: Position, problem: string) {
    super(`${source}, line ${line}, column ${column}: ${problem}`);
    this.problem = problem;
  }
}

export interface Encoding {
  readonly unitBytes: 1 | 2 | 4;
  readonly isBigEndian: boolean;
  /** Length of the byte-order mark; 0 without one. */
  readonly markBytes: number;
}

const plain: Encoding = { unitBytes: 1, isBigEndian: false, markBytes: 0 };

/** How many bytes `encodingOf` looks at. */
const headBytes = 4;

/**
 * Patterns of the first bytes in hexadecimal; the first match counts. Without a byte-order mark,
 * the zero bytes of ASCII characters show the encoding, and JSON, YAML and PEM begin with ASCII.
 */
const signatures: readonly (readonly [RegExp, Encoding])[] = [
  [/^efbbbf/, { ...plain, markBytes: 3 }],
  [/^fffe0000/, { unitBytes: 4, isBigEndian: false, markBytes: 4 }],
  [/^0000feff/, { unitBytes: 4, isBigEndian: true, markBytes: 4 }],
  [/^fffe/, { unitBytes: 2, isBigEndian: false, markBytes: 2 }],
  [/^feff/, { unitBytes: 2, isBigEndian: true, markBytes: 2 }],
  [/^(?!00)..000000/, { unitBytes: 4, isBigEndian: false, markBytes: 0 }],
  [/^000000(?!00)../, { unitBytes: 4, isBigEndian: true, markBytes: 0 }],
  [/^((?!00)..00)+$/, { unitBytes: 2, isBigEndian: false, markBytes: 0 }],
  [/^(00(?!00)..)+$/, { unitBytes: 2, isBigEndian: true, markBytes: 0 }],
];

/** UTF-8 without a mark, unless the first bytes say otherwise. */
export function encodingOf(bytes: Uint8Array): Encoding {
  const first = bytes[0] ?? 0;
  // Fast path: every request comes through here, and nearly all are plain UTF-8.
  if (first !== 0 && first < 0xef && bytes[1] !== 0) return plain;
  const head = Buffer.from(bytes.subarray(0, headBytes)).toString("hex");
  return signatures.find(([pattern]) => pattern.test(head))?.[1] ?? plain;
}

/** Such as "UTF-16" or "UTF-8 with a byte-order mark". */
export function encodingName({ unitBytes, markBytes }: Encoding): string {
  return unitBytes === 1 && markBytes > 0 ? "UTF-8 with a byte-order mark" : `UTF-${8 * unitBytes}`;
}

/** The content as a string. @throws NotText */
export function readText(bytes: Uint8Array, name: string): string {
  return utf8Text(checkedUtf8(toUtf8(bytes, name), name));
}

/** As {@link readText}, but bytes that are not UTF-8 become U+FFFD. @throws NotText as `toUtf8` */
export function lenientText(bytes: Uint8Array, name: string): string {
  return utf8Text(toUtf8(bytes, name));
}

/** Streaming form of {@link readText}: UTF-8, cut between characters. @throws NotText */
export async function* readTextChunks(
  source: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array> {
  let position = start;
  let rest: Uint8Array = new Uint8Array(0);
  for await (const chunk of toUtf8Chunks(source, name)) {
    const bytes = Buffer.concat([rest, chunk]);
    const whole = checkedUtf8(bytes.subarray(0, wholeLength(bytes)), name, position);
    rest = bytes.subarray(whole.length);
    position = positionAfter(whole, position);
    if (whole.length > 0) yield whole;
  }
  checkedUtf8(rest, name, position);
}

/**
 * Drops the mark and converts UTF-16 and UTF-32. Other bytes pass unchecked, for callers that check
 * a part at a time or may ignore a part.
 * @throws NotText for damaged UTF-16 or UTF-32
 */
export function toUtf8(bytes: Uint8Array, name: string): Uint8Array {
  const encoding = encodingOf(bytes);
  if (encoding === plain) return bytes;
  return converter(encoding, name)(bytes.subarray(encoding.markBytes), true);
}

/** Streaming form of {@link toUtf8}. */
export async function* toUtf8Chunks(
  source: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array> {
  let head: Uint8Array = new Uint8Array(0);
  let convert: Convert | undefined;
  for await (const chunk of source) {
    if (convert !== undefined) {
      yield convert(chunk, false);
      continue;
    }
    head = Buffer.concat([head, chunk]);
    if (head.length < headBytes) continue;
    const encoding = encodingOf(head);
    convert = converter(encoding, name);
    yield convert(head.subarray(encoding.markBytes), false);
  }
  const last = convert?.(new Uint8Array(0), true) ?? toUtf8(head, name);
  if (last.length > 0) yield last;
}

/** Encodes a text, with a byte-order mark if the encoding has one. */
export function encodeText(text: string, { unitBytes, isBigEndian, markBytes }: Encoding): Buffer {
  const marked = markBytes === 0 ? text : `\ufeff${text}`;
  if (unitBytes === 1) return Buffer.from(marked);
  if (unitBytes === 2) {
    const bytes = Buffer.from(marked, "utf16le");
    return isBigEndian ? bytes.swap16() : bytes;
  }
  const bytes = Buffer.alloc(4 * marked.length);
  let end = 0;
  for (const character of marked) end = bytes.writeUInt32LE(character.codePointAt(0) ?? 0, end);
  return (isBigEndian ? bytes.swap32() : bytes).subarray(0, end);
}

type Convert = (chunk: Uint8Array, isLast: boolean) => Uint8Array;

function converter(encoding: Encoding, name: string): Convert {
  const { unitBytes, isBigEndian } = encoding;
  if (unitBytes === 1) return (chunk) => chunk;
  let rest = Buffer.alloc(0);
  let half = "";
  let position = start;
  return (chunk, isLast) => {
    const bytes = Buffer.concat([rest, chunk]);
    const units = bytes.subarray(0, bytes.length - (bytes.length % unitBytes));
    rest = bytes.subarray(units.length);
    if (isBigEndian) units[unitBytes === 2 ? "swap16" : "swap32"]();
    const read = half + (unitBytes === 2 ? units.toString("utf16le") : fromUtf32(units));
    // The other half of a surrogate pair may be in the next chunk.
    half = !isLast && /[\ud800-\udbff]/.test(read.slice(-1)) ? read.slice(-1) : "";
    const text = read.slice(0, read.length - half.length);
    const errorAt = text.search(/\p{Cs}/u);
    const utf8 = Buffer.from(errorAt === -1 ? text : text.slice(0, errorAt));
    position = positionAfter(utf8, position);
    if (errorAt === -1 && !(isLast && rest.length > 0)) return utf8;
    const problem = `this begins as ${encodingName(encoding)} but is damaged or cut off`;
    throw new NotText(name, position, problem);
  };
}

/**
 * Decodes little-endian UTF-32. An invalid code point becomes a lone surrogate, which the caller
 * refuses.
 */
function fromUtf32(units: Buffer): string {
  const utf16 = new Uint16Array(units.length / 2);
  let end = 0;
  for (let at = 0; at < units.length; at += 4) {
    const code = units.readUInt32LE(at);
    if (code > 0xffff && code <= 0x10ffff) utf16[end++] = 0xd7c0 + (code >> 10);
    utf16[end++] = code > 0xffff ? 0xdc00 + (code & 0x3ff) : code;
  }
  return Buffer.from(utf16.buffer, 0, 2 * end).toString("utf16le");
}

/** Counted from 1, in characters. */
interface Position {
  readonly line: number;
  readonly column: number;
}

const start: Position = { line: 1, column: 1 };
const newline = 0x0a;

/** The position after a piece of UTF-8 that begins at `from`. */
export function positionAfter(utf8: Uint8Array, from = start): Position {
  let { line, column } = from;
  for (let at = 0; at < utf8.length; at += 1) {
    if (utf8[at] === newline) {
      line += 1;
      column = 1;
    } else if (!isContinuationByte(utf8[at])) column += 1;
  }
  return { line, column };
}

function isContinuationByte(byte = 0): boolean {
  return (byte & 0xc0) === 0x80;
}

/** The length without a last character that is not complete yet. */
function wholeLength(utf8: Uint8Array): number {
  let at = utf8.length - 1;
  while (at > utf8.length - 4 && isContinuationByte(utf8[at])) at -= 1;
  return at >= 0 && at + characterBytes(utf8[at]) > utf8.length ? at : utf8.length;
}

function characterBytes(first = 0): number {
  return first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
}

/** Returns the bytes if they are UTF-8 without NUL, which no text has. @throws NotText */
export function checkedUtf8(bytes: Uint8Array, name: string, from = start): Uint8Array {
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes;
  let at = 0;
  // Check whole blocks first: character by character, a long text would take seconds.
  while (at + sampleBytes < bytes.length) {
    const block = bytes.subarray(at, at + wholeLength(bytes.subarray(at, at + sampleBytes)));
    if (!isUtf8(block) || block.includes(0)) break;
    at += block.length;
  }
  for (; bytes[at] !== 0; at += characterBytes(bytes[at])) {
    const isAscii = (bytes[at] as number) < 0x80;
    if (!isAscii && !isUtf8(bytes.subarray(at, at + characterBytes(bytes[at])))) break;
  }
  throw new NotText(
    name,
    positionAfter(bytes.subarray(0, at), from),
    describeEncodingError(bytes, at),
  );
}

/** The size of the sample from which an encoding is guessed. */
const sampleBytes = 512;

/** Patterns of bytes, written as Latin-1; the first that fits the sample is the guess. */
const guesses: readonly (readonly [RegExp, string])[] = [
  // Two kana in a row.
  [/(\x82[\x9f-\xf1]|\x83[\x40-\x96]){2}/, "Shift_JIS"],
  // Whole words without ASCII: not a Latin script.
  [/[\xc0-\xff]{5}/, "Windows-1251 or another Cyrillic, Greek, Hebrew or Arabic code page"],
  [/[\x80-\xff]{4}/, "GBK, Big5, EUC, Shift_JIS or another code page of a non-Latin script"],
  // Undefined in Windows-1252, or its quotes and signs inside a word.
  [/[\x81\x8d\x8f\x90\x9d]|[a-z][\x82-\x89\x94\x9f][a-z]/i, "a DOS code page or Mac Roman"],
];

function describeEncodingError(bytes: Uint8Array, errorAt: number): string {
  const sample = Buffer.from(bytes.subarray(errorAt, errorAt + sampleBytes)).toString("latin1");
  const around = String.fromCharCode(bytes[errorAt - 1] ?? 0x20) + sample;
  if (bytes[0] === 0x1f && bytes[1] === 0x8b) return "this is not text but gzip; unpack it first";
  const save = "save it as UTF-8";
  if (/([^\0]\0){3}/.test(around))
    return `this is not UTF-8 but probably UTF-16 from here; ${save}`;
  if (sample.includes("\0")) return "this is not text but probably binary data";
  if (errorAt === wholeLength(bytes))
    return `this is UTF-8 that is cut off, or Windows-1252; ${save}`;
  const likely = guesses.find(([pattern]) => pattern.test(around))?.[1] ?? "Windows-1252";
  return `this is not UTF-8 but probably ${likely}; ${save}`;
}
