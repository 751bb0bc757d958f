/**
 * Byte-level JSON check and compaction in one pass: the stored bytes are the input minus white
 * space outside strings, and nothing else changes. Chunks may be cut anywhere; nothing is decoded.
 */
import { markOf } from "../bytes/text-encoding.ts";
import { byteClasses, digit, hexDigit, plainInString, simpleEscape, space } from "./scan-json.ts";

/** States between tokens: white space may come. */
const expectValue = 0;
const expectElementOrEnd = 1;
const expectNameOrEnd = 2;
const expectName = 3;
const expectColon = 4;
const afterElement = 5;
const afterMember = 6;
const done = 7;
/** Inside a number: white space ends it where it may end. */
const numberMinus = 10;
const numberZero = 11;
const numberInteger = 12;
const numberPoint = 13;
const numberFraction = 14;
const numberExponentMark = 15;
const numberExponentSign = 16;
const numberExponent = 17;
/** Inside other tokens: white space is content or an error. */
const insideString = 20;
const insideEscape = 21;
const insideUnicode = 22;
const insideLiteral = 23;

const quote = 0x22;
const comma = 0x2c;
const colon = 0x3a;
const emptyBytes = new Uint8Array(0);
const literalTrue = Buffer.from("true");
const literalFalse = Buffer.from("false");
const literalNull = Buffer.from("null");

export class JsonCompactor {
  readonly #depthMax: number;
  /** The stack of open containers: true for an object, false for an array. */
  readonly #levels: boolean[] = [];
  #state = expectValue;
  #stringIsName = false;
  #unicodeLeft = 0;
  #literal: Uint8Array = emptyBytes;
  #literalAt = 0;
  /** Raw bytes of the chunks before the current one. */
  #before = 0;
  #out: Uint8Array = emptyBytes;
  #written = 0;

  constructor(options: { readonly depthMax: number }) {
    this.#depthMax = options.depthMax;
  }

  /**
   * Compacts the next chunk. Returns the chunk itself, a view of it, or a view of a buffer that the
   * next push overwrites.
   * @throws JsonSyntaxError
   */
  push(chunk: Uint8Array): Uint8Array {
    const length = chunk.length;
    let runStart = 0;
    let at = 0;
    this.#written = 0;
    if (this.#before === 0) this.#checkEncoding(chunk);
    while (at < length) {
      if (this.#state === insideString) {
        at = this.#passString(chunk, at);
        continue;
      }
      const byte = chunk[at] as number;
      if (((byteClasses[byte] as number) & space) !== 0 && this.#state < insideString) {
        if (this.#state >= numberMinus) this.#endNumber(at);
        this.#copy(chunk, runStart, at);
        do at += 1;
        while (at < length && ((byteClasses[chunk[at] as number] as number) & space) !== 0);
        runStart = at;
      } else if (byte === quote && this.#state <= expectName) {
        // This case and the next two cover most bytes between tokens, so they bypass `#step`.
        this.#startString(this.#state >= expectNameOrEnd);
        at += 1;
      } else if (byte === colon && this.#state === expectColon) {
        this.#state = expectValue;
        at += 1;
      } else if (byte === comma && this.#state === afterMember) {
        this.#state = expectName;
        at += 1;
      } else if (this.#step(byte, at)) {
        at += 1;
      }
    }
    this.#before += length;
    if (this.#written === 0) return runStart === 0 ? chunk : chunk.subarray(runStart);
    this.#copy(chunk, runStart, length);
    return this.#out.subarray(0, this.#written);
  }

  /** @throws JsonSyntaxError when the value is not complete */
  end(): void {
    if (this.#state >= numberMinus && this.#state < insideString) this.#endNumber(0);
    if (this.#state !== done) this.#fail("the value is not complete", 0);
  }

  /** Appends chunk[from, to) to the output, which is never longer than the chunk. */
  #copy(chunk: Uint8Array, from: number, to: number): void {
    if (from === to) return;
    if (this.#out.length < chunk.length) this.#out = new Uint8Array(chunk.length);
    if (to - from < 24) {
      const out = this.#out;
      let written = this.#written;
      for (let at = from; at < to; at += 1) out[written++] = chunk[at] as number;
      this.#written = written;
      return;
    }
    this.#out.set(chunk.subarray(from, to), this.#written);
    this.#written += to - from;
  }

  /** Skips plain string bytes; stops after the closing quote, a backslash, or the chunk. */
  #passString(chunk: Uint8Array, from: number): number {
    const length = chunk.length;
    const classes = byteClasses;
    let at = from;
    // Four at a time: half of all bytes are inside strings, so this loop is what compaction costs.
    while (
      at + 4 <= length &&
      ((classes[chunk[at] as number] as number) &
        (classes[chunk[at + 1] as number] as number) &
        (classes[chunk[at + 2] as number] as number) &
        (classes[chunk[at + 3] as number] as number) &
        plainInString) !==
        0
    ) {
      at += 4;
    }
    while (at < length && ((classes[chunk[at] as number] as number) & plainInString) !== 0) at += 1;
    if (at === length) return at;
    const byte = chunk[at] as number;
    if (byte === quote) {
      if (this.#stringIsName) this.#state = expectColon;
      else this.#endValue();
    } else if (byte === 0x5c) {
      this.#state = insideEscape;
    } else {
      this.#fail("control character in a string", at);
    }
    return at + 1;
  }

  /** Consumes one byte; false when the byte only ended a number and must be processed again. */
  #step(byte: number, at: number): boolean {
    const state = this.#state;
    if (state >= insideString) this.#insideToken(byte, at);
    else if (state >= numberMinus) return this.#number(byte, at);
    else this.#between(byte, at);
    return true;
  }

  #insideToken(byte: number, at: number): void {
    const kind = byteClasses[byte] as number;
    if (this.#state === insideEscape) {
      if ((kind & simpleEscape) !== 0) this.#state = insideString;
      else if (byte === 0x75) {
        this.#unicodeLeft = 4;
        this.#state = insideUnicode;
      } else this.#fail("unknown escape in a string", at);
    } else if (this.#state === insideUnicode) {
      if ((kind & hexDigit) === 0) this.#fail("\\u needs four hex digits", at);
      this.#unicodeLeft -= 1;
      if (this.#unicodeLeft === 0) this.#state = insideString;
    } else {
      if (byte !== this.#literal[this.#literalAt]) this.#fail("unknown literal", at);
      this.#literalAt += 1;
      if (this.#literalAt === this.#literal.length) this.#endValue();
    }
  }

  #between(byte: number, at: number): void {
    switch (this.#state) {
      case expectElementOrEnd:
        if (byte === 0x5d) this.#close();
        else this.#startValue(byte, at);
        return;
      case expectValue:
        this.#startValue(byte, at);
        return;
      case expectNameOrEnd:
      case expectName:
        if (byte === 0x7d && this.#state === expectNameOrEnd) this.#close();
        else if (byte === quote) this.#startString(true);
        else this.#fail('a name in double quotes or "}" must come here', at);
        return;
      case expectColon:
        if (byte !== colon) this.#fail('":" must come here', at);
        this.#state = expectValue;
        return;
      case afterElement:
        if (byte === comma) this.#state = expectValue;
        else if (byte === 0x5d) this.#close();
        else this.#fail('"," or "]" must come here', at);
        return;
      case afterMember:
        if (byte === comma) this.#state = expectName;
        else if (byte === 0x7d) this.#close();
        else this.#fail('"," or "}" must come here', at);
        return;
      default:
        this.#fail("more than one value", at);
    }
  }

  #startValue(byte: number, at: number): void {
    if (byte === quote) this.#startString(false);
    else if (byte === 0x7b) this.#open(true, at);
    else if (byte === 0x5b) this.#open(false, at);
    else if (byte === 0x2d) this.#state = numberMinus;
    else if (byte === 0x30) this.#state = numberZero;
    else if (((byteClasses[byte] as number) & digit) !== 0) this.#state = numberInteger;
    else this.#startLiteral(byte, at);
  }

  #startString(isName: boolean): void {
    this.#stringIsName = isName;
    this.#state = insideString;
  }

  #startLiteral(byte: number, at: number): void {
    if (byte === 0x74) this.#literal = literalTrue;
    else if (byte === 0x66) this.#literal = literalFalse;
    else if (byte === 0x6e) this.#literal = literalNull;
    else this.#fail("a value must come here", at);
    this.#literalAt = 1;
    this.#state = insideLiteral;
  }

  #number(byte: number, at: number): boolean {
    const isDigit = ((byteClasses[byte] as number) & digit) !== 0;
    const isExponent = byte === 0x65 || byte === 0x45;
    switch (this.#state) {
      case numberMinus:
        if (!isDigit) this.#fail("a digit must come here", at);
        this.#state = byte === 0x30 ? numberZero : numberInteger;
        return true;
      case numberZero:
      case numberInteger:
        if (byte === 0x2e) this.#state = numberPoint;
        else if (isExponent) this.#state = numberExponentMark;
        else if (!isDigit) return this.#endNumber(at);
        else if (this.#state === numberZero) this.#fail("leading zero in a number", at);
        return true;
      case numberPoint:
      case numberFraction:
        if (isDigit) this.#state = numberFraction;
        else if (isExponent && this.#state === numberFraction) this.#state = numberExponentMark;
        else return this.#endNumber(at);
        return true;
      default:
        if (isDigit) this.#state = numberExponent;
        else if ((byte === 0x2b || byte === 0x2d) && this.#state === numberExponentMark) {
          this.#state = numberExponentSign;
        } else return this.#endNumber(at);
        return true;
    }
  }

  #endNumber(at: number): false {
    const state = this.#state;
    const complete =
      state === numberZero ||
      state === numberInteger ||
      state === numberFraction ||
      state === numberExponent;
    if (!complete) this.#fail("a digit must come here", at);
    this.#endValue();
    return false;
  }

  #open(isObject: boolean, at: number): void {
    if (this.#levels.length >= this.#depthMax) {
      this.#fail(`nested deeper than ${this.#depthMax}`, at);
    }
    this.#levels.push(isObject);
    this.#state = isObject ? expectNameOrEnd : expectElementOrEnd;
  }

  #close(): void {
    this.#levels.pop();
    this.#endValue();
  }

  /** After a value, the enclosing container decides what may come next. */
  #endValue(): void {
    const { length } = this.#levels;
    if (length === 0) this.#state = done;
    else this.#state = this.#levels[length - 1] === true ? afterMember : afterElement;
  }

  /** A byte-order mark would fail anyway, but as a character that an editor does not show. */
  #checkEncoding(first: Uint8Array): void {
    const encoding = markOf(first)?.toUpperCase();
    if (encoding)
      this.#fail(`plain UTF-8 is needed, but the byte-order mark of ${encoding} begins`, 0);
  }

  #fail(reason: string, at: number): never {
    throw new JsonSyntaxError(reason, this.#before + at);
  }
}

/**
 * Compacts a complete body. Returns the input itself when there is nothing to remove.
 * @throws JsonSyntaxError
 */
export function compactJson(bytes: Uint8Array, depthMax: number): Uint8Array {
  const compactor = new JsonCompactor({ depthMax });
  const compacted = compactor.push(bytes);
  compactor.end();
  return compacted;
}

/** The input is not exactly one RFC 8259 value; `position` is a byte offset in the raw input. */
export class JsonSyntaxError extends Error {
  override readonly name = "JsonSyntaxError";
  readonly position: number;
  readonly reason: string;

  constructor(reason: string, position: number) {
    super(`${reason} at byte ${position}`);
    this.reason = reason;
    this.position = position;
  }
}
