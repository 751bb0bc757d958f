/**
 * Scans JSON bytes without decoding them. Each function takes the range `[from, end)` of a buffer
 * and returns an offset; `end` or more means that the buffer ended first.
 */

/** Classes of bytes in JSON text, as bits of one table look-up. */
export const plainInString = 1;
export const space = 2;
export const digit = 4;
export const hexDigit = 8;
export const simpleEscape = 16;
/** `"` and `\`: the bytes that end a run of plain content in a valid JSON string. */
const stringStop = 32;
/** `"`, braces and brackets: the only bytes outside strings that matter when skipping a value. */
const structure = 64;
/** Bytes that may follow a number or a literal: a comma, a closing bracket or white space. */
const delimiter = 128;

export const quoteByte = 0x22;
const backslashByte = 0x5c;
export const commaByte = 0x2c;
export const colonByte = 0x3a;
export const openBraceByte = 0x7b;
export const closeBraceByte = 0x7d;
export const openBracketByte = 0x5b;
export const closeBracketByte = 0x5d;

/** Class bits by byte. All bytes from 0x20 on, except quote and backslash, are plain in strings. */
export const byteClasses: Uint8Array = (() => {
  const table = new Uint8Array(256).fill(plainInString, 0x20);
  table[0x22] = 0;
  table[0x5c] = 0;
  const mark = (text: string, flag: number): void => {
    for (const byte of Buffer.from(text)) table[byte] = (table[byte] ?? 0) | flag;
  };
  mark(" \t\n\r", space);
  mark("0123456789", digit | hexDigit);
  mark("abcdefABCDEF", hexDigit);
  mark('"\\/bfnrt', simpleEscape);
  mark('"\\', stringStop);
  mark('"{}[]', structure);
  mark(",}] \t\n\r", delimiter);
  return table;
})();

/** The first quote or backslash. */
export function stringStopFrom(bytes: Uint8Array, from: number, end: number): number {
  const classes = byteClasses;
  let at = from;
  // Four at a time: half of all bytes are inside strings, so this loop is most of a scan's cost.
  while (
    at + 4 <= end &&
    (((classes[bytes[at] as number] as number) |
      (classes[bytes[at + 1] as number] as number) |
      (classes[bytes[at + 2] as number] as number) |
      (classes[bytes[at + 3] as number] as number)) &
      stringStop) ===
      0
  ) {
    at += 4;
  }
  while (at < end && ((classes[bytes[at] as number] as number) & stringStop) === 0) at += 1;
  return at;
}

/**
 * Finds the closing quote; `from` must be inside the string but not inside an escape. Returns `end
 * + 1` when the buffer ends right after a backslash.
 */
export function closingQuoteFrom(bytes: Uint8Array, from: number, end: number): number {
  let at = from;
  while (at < end) {
    const near = Math.min(end, at + nearBytes);
    const stop = stringStopFrom(bytes, at, near);
    if (stop < near) {
      if (bytes[stop] === quoteByte) return stop;
      at = stop + 2;
    } else if (near === end || end < bytes.length) {
      at = stop;
    } else {
      const quote = bytes.indexOf(quoteByte, stop);
      const to = quote === -1 ? end : quote;
      if (!isEscaped(bytes, stop, to)) return to;
      at = to + 1;
    }
  }
  return at;
}

/**
 * After this many plain bytes, the native `indexOf` beats a loop despite the call overhead. It
 * takes no end offset, so it is used only when `end` is the end of the buffer.
 */
const nearBytes = 64;

/** Whether an odd number of backslashes ends at `to`; `from` must not be inside an escape. */
function isEscaped(bytes: Uint8Array, from: number, to: number): boolean {
  let at = to;
  while (at > from && bytes[at - 1] === backslashByte) at -= 1;
  return (to - at) % 2 === 1;
}

/** The first byte that can follow a number or a literal. */
export function scalarEndFrom(bytes: Uint8Array, from: number, end: number): number {
  let at = from;
  while (at < end && ((byteClasses[bytes[at] as number] as number) & delimiter) === 0) at += 1;
  return at;
}

/** The first byte that is not white space. */
export function tokenFrom(bytes: Uint8Array, from: number, end: number): number {
  let at = from;
  while (at < end && ((byteClasses[bytes[at] as number] as number) & space) !== 0) at += 1;
  return at;
}

/**
 * The largest offset up to `end` where string content can be split: not inside an escape or a UTF-8
 * sequence. `from` must be such an offset, and the string must not end before `end`.
 */
export function stringCut(bytes: Uint8Array, from: number, end: number): number {
  let at = from;
  for (;;) {
    const stop = stringStopFrom(bytes, at, end);
    if (stop >= end) break;
    const length = bytes[stop + 1] === 0x75 ? 6 : 2;
    if (stop + length > end) return stop;
    at = stop + length;
  }
  for (let back = 1; back <= 3 && end - back >= at; back += 1) {
    const byte = bytes[end - back] as number;
    if (byte < 0x80) return end;
    if (byte >= 0xc0) {
      const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2;
      return length > back ? end - back : end;
    }
  }
  return end;
}

/** Skips one value, across any number of chunks. Containers are skipped by counting brackets. */
export class ValueSkip {
  #depth = 0;
  #inString = false;
  #inScalar = false;
  /** The previous chunk ended with a backslash. */
  #escaped = false;

  /** Takes the first byte of the value; `run` continues after it. */
  start(first: number): void {
    const isContainer = first === openBraceByte || first === openBracketByte;
    this.#depth = isContainer ? 1 : 0;
    this.#inString = first === quoteByte;
    this.#inScalar = !isContainer && !this.#inString;
    this.#escaped = false;
  }

  get done(): boolean {
    return this.#depth === 0 && !this.#inString && !this.#inScalar;
  }

  /** Returns the offset after the value if {@link done}, otherwise `end`. */
  run(bytes: Uint8Array, from: number, end: number): number {
    if (this.#inScalar) {
      const to = scalarEndFrom(bytes, from, end);
      this.#inScalar = to >= end;
      return to;
    }
    const classes = byteClasses;
    let at = this.#escaped ? from + 1 : from;
    let depth = this.#depth;
    this.#escaped = false;
    if (this.#inString) at = this.#string(bytes, at, end);
    while (depth > 0 && at < end) {
      while (at < end && ((classes[bytes[at] as number] as number) & structure) === 0) at += 1;
      if (at >= end) break;
      const byte = bytes[at] as number;
      at += 1;
      if (byte === quoteByte) {
        // Most strings are short, so try an inline loop before calling the general search.
        const near = Math.min(end, at + nearBytes);
        while (at < near && ((classes[bytes[at] as number] as number) & stringStop) === 0) at += 1;
        if (at < near && bytes[at] === quoteByte) at += 1;
        else at = this.#string(bytes, at, end);
      } else if (byte === openBraceByte || byte === openBracketByte) depth += 1;
      else depth -= 1;
    }
    this.#depth = depth;
    return at;
  }

  #string(bytes: Uint8Array, from: number, end: number): number {
    const at = closingQuoteFrom(bytes, from, end);
    this.#inString = at >= end;
    this.#escaped = at > end;
    return this.#inString ? end : at + 1;
  }
}
