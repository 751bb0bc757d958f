/**
 * Exact decimals: compares JSON numbers by value, without converting them to doubles or expanding
 * their exponents. `1e1000000` costs nine characters, not a million digits.
 */

/**
 * The value is 0.`digits` times ten to the power of `point`. `digits` has no leading or trailing
 * zeros; zero has no digits and no sign.
 */
export interface PreciseDecimal {
  readonly negative: boolean;
  readonly digits: string;
  /** A bigint only when the written exponent is too large for exact double arithmetic. */
  readonly point: number | bigint;
}

/**
 * Most zeros that {@link plainDecimal} pads with, enough for every double. Beyond that it uses
 * scientific notation, so that a short input cannot expand to a gigabyte.
 */
const paddingZerosMax = 1_000;

/** Exponents of up to this many digits can be added exactly as doubles. */
const preciseExponentDigits = 15;

/**
 * Most digits of an exponent, not counting leading zeros. Parsing a bigint takes superlinear time,
 * so a text with a longer exponent is treated as not a number.
 */
const exponentDigitsMax = 1_000;

const zero: PreciseDecimal = { negative: false, digits: "", point: 0 };

const code0 = 0x30;
const code9 = 0x39;

function digitsEnd(text: string, from: number): number {
  let at = from;
  while (at < text.length) {
    const code = text.charCodeAt(at);
    if (code < code0 || code > code9) break;
    at += 1;
  }
  return at;
}

/** Offsets of the parts of a JSON number. */
interface NumberParts {
  readonly integerFrom: number;
  readonly integerEnd: number;
  /** Equal to `fractionEnd` when there is no fraction. */
  readonly fractionFrom: number;
  readonly fractionEnd: number;
  /** Offset of the exponent's sign or first digit; the text's length when there is none. */
  readonly exponentFrom: number;
}

function numberParts(text: string): NumberParts | undefined {
  const integerFrom = text.charCodeAt(0) === 0x2d ? 1 : 0;
  const integerEnd = digitsEnd(text, integerFrom);
  if (integerEnd === integerFrom) return undefined;
  if (text.charCodeAt(integerFrom) === code0 && integerEnd > integerFrom + 1) return undefined;
  let fractionFrom = integerEnd;
  let at = integerEnd;
  if (text.charCodeAt(at) === 0x2e) {
    fractionFrom = at + 1;
    at = digitsEnd(text, fractionFrom);
    if (at === fractionFrom) return undefined;
  }
  const fractionEnd = at;
  if (at === text.length) {
    return { integerFrom, integerEnd, fractionFrom, fractionEnd, exponentFrom: at };
  }
  if ((text.charCodeAt(at) | 0x20) !== 0x65) return undefined;
  const exponentFrom = at + 1;
  const sign = text.charCodeAt(exponentFrom);
  const exponentDigits = sign === 0x2b || sign === 0x2d ? exponentFrom + 1 : exponentFrom;
  const end = digitsEnd(text, exponentDigits);
  if (end === exponentDigits || end !== text.length) return undefined;
  return { integerFrom, integerEnd, fractionFrom, fractionEnd, exponentFrom };
}

/** True when the text is a number as JSON writes them: no `+1`, `.5`, `01`, `nan`. */
export function isJsonNumber(text: string): boolean {
  return numberParts(text) !== undefined;
}

/**
 * The decimal a JSON number text denotes; undefined when the text is no JSON number, or has an
 * exponent of more than a thousand digits.
 */
export function parsePreciseDecimal(text: string): PreciseDecimal | undefined {
  const parts = numberParts(text);
  if (parts === undefined) return undefined;
  const { integerFrom, integerEnd, fractionFrom, fractionEnd, exponentFrom } = parts;
  const written = text.slice(integerFrom, integerEnd) + text.slice(fractionFrom, fractionEnd);
  let from = 0;
  let to = written.length;
  while (from < to && written.charCodeAt(from) === code0) from += 1;
  if (from === to) return zero;
  while (written.charCodeAt(to - 1) === code0) to -= 1;
  const point = addExponent(integerEnd - integerFrom - from, text.slice(exponentFrom));
  if (point === undefined) return undefined;
  return { negative: integerFrom === 1, digits: written.slice(from, to), point };
}

function addExponent(point: number, exponent: string): number | bigint | undefined {
  if (exponent === "") return point;
  let from = exponent.startsWith("-") || exponent.startsWith("+") ? 1 : 0;
  const negative = exponent.startsWith("-");
  while (from < exponent.length - 1 && exponent.charCodeAt(from) === code0) from += 1;
  const digits = exponent.slice(from);
  if (digits.length <= preciseExponentDigits) {
    return negative ? point - Number(digits) : point + Number(digits);
  }
  if (digits.length > exponentDigitsMax) return undefined;
  return negative ? BigInt(point) - BigInt(digits) : BigInt(point) + BigInt(digits);
}

/** Negative, zero or positive, as `a` is below, equal to or above `b`. */
export function compareDecimals(a: PreciseDecimal, b: PreciseDecimal): number {
  const signA = signOf(a);
  const signB = signOf(b);
  if (signA !== signB) return signA - signB;
  if (signA === 0) return 0;
  return signA * compareMagnitudes(a, b);
}

function signOf({ negative, digits }: PreciseDecimal): number {
  if (digits === "") return 0;
  return negative ? -1 : 1;
}

function compareMagnitudes(a: PreciseDecimal, b: PreciseDecimal): number {
  if (a.point < b.point) return -1;
  if (a.point > b.point) return 1;
  // The digits follow the point and have no trailing zeros, so string order is numeric order.
  if (a.digits === b.digits) return 0;
  return a.digits < b.digits ? -1 : 1;
}

/**
 * The canonical text of a decimal: plain digits (`1.0` and `10e-1` are `1`, `-0` is `0`), or
 * `d.ddde±n` where plain digits need more than 1,000 padding zeros. Always a JSON number.
 */
export function plainDecimal({ negative, digits, point }: PreciseDecimal): string {
  if (digits === "") return "0";
  const sign = negative ? "-" : "";
  if (typeof point === "bigint" || point < -paddingZerosMax) {
    return sign + scientific(digits, point);
  }
  if (point <= 0) return `${sign}0.${"0".repeat(-point)}${digits}`;
  if (point < digits.length) return `${sign}${digits.slice(0, point)}.${digits.slice(point)}`;
  if (point - digits.length > paddingZerosMax) return sign + scientific(digits, point);
  return sign + digits + "0".repeat(point - digits.length);
}

function scientific(digits: string, point: number | bigint): string {
  const fraction = digits.length > 1 ? `.${digits.slice(1)}` : "";
  const exponent = typeof point === "bigint" ? point - 1n : point - 1;
  return `${digits[0]}${fraction}e${exponent < 0 ? "" : "+"}${exponent}`;
}

/** {@link plainDecimal} of a number's text; undefined when it is not a JSON number. */
export function canonicalNumber(text: string): string | undefined {
  const decimal = parsePreciseDecimal(text);
  return decimal === undefined ? undefined : plainDecimal(decimal);
}
