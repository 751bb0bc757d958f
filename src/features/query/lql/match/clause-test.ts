/** Compiles one clause of a selector into tests for each type of JSON value. */
import {
  canonicalNumber,
  compareDecimals,
  type PreciseDecimal,
  parsePreciseDecimal,
  plainDecimal,
} from "../../platform/json/decimal.ts";
import { decodeString, foldCase, type StringSpan } from "../../platform/json/decode-string.ts";
import type {
  Clause,
  Comparator,
  DateComparator,
  EqClause,
  OrderOperator,
  TextClause,
} from "../selector/selector.ts";
import {
  compareTemporals,
  parseTemporal,
  type Temporal,
  temporalLengthMin,
  temporalMacro,
  temporalOfMacro,
  temporalsEqual,
} from "../temporal.ts";

/** The test of a clause for each type of value; a type without a test never matches. */
export interface ClauseTest {
  readonly string?: (value: StringValue) => boolean;
  /** The streaming form of `string`, for strings too long to buffer. */
  readonly long?: LongTest;
  readonly number?: (value: NumberValue) => boolean;
  readonly boolean?: (value: boolean) => boolean;
  readonly null?: true;
  /** True of any object or array. */
  readonly container?: true;
}

export interface LongTest {
  readonly kind: "any" | "contains" | "prefix";
  readonly ignoreCase: boolean;
  /** Folded when case is ignored; one of them suffices. */
  readonly needles: readonly string[];
}

const always = (): true => true;
const anyLong: LongTest = { kind: "any", ignoreCase: false, needles: [] };
const anyScalar: ClauseTest = { string: always, long: anyLong, number: always, boolean: always };
const anyNonNull: ClauseTest = { ...anyScalar, container: true };
const anything: ClauseTest = { ...anyNonNull, null: true };

/** @param nowMs what `now`, `today` and `yesterday` mean */
export function compileClause(clause: Clause, nowMs: number): ClauseTest {
  switch (clause.kind) {
    case "exists":
      return anyNonNull;
    case "eq":
      return compileEq(clause);
    case "in":
      return compileIn(clause.any);
    case "contains":
    case "prefix":
      return compileText(clause);
    case "range":
      return clause.sort === "number"
        ? compileNumberRange(clause.bounds)
        : compileTimes(clause.bounds, nowMs);
    case "date":
      return compileTimes(clause.comparators, nowMs);
  }
}

function compileEq({ value = "" }: EqClause): ClauseTest {
  const term = termOfText(value);
  const time = parseTemporal(value);
  const decimal = parsePreciseDecimal(value);
  const isBoolean = value === "true" || value === "false";
  return {
    string: (string) => {
      if (time === undefined || string.equals(term)) return string.equals(term);
      const value = string.temporal();
      return value !== undefined && temporalsEqual(value, time);
    },
    ...(decimal === undefined ? {} : { number: (number) => number.equals(decimal) }),
    ...(isBoolean ? { boolean: (boolean) => String(boolean) === value } : {}),
  };
}

function compileIn(any: readonly string[]): ClauseTest {
  const texts = new Set(any);
  const numbers = new Set(any.flatMap((item) => canonicalNumber(item) ?? []));
  return {
    string: (string) => texts.has(string.text()),
    ...(numbers.size === 0 ? {} : { number: (number) => numbers.has(number.text() ?? "") }),
    boolean: (boolean) => texts.has(String(boolean)),
  };
}

function compileText({ kind, ignoreCase, value, any }: TextClause): ClauseTest {
  if (any === undefined && value === undefined) return anything;
  if (value === "") return anyScalar;
  const written = any ?? [value ?? ""];
  const needles = ignoreCase ? written.map(foldCase) : written;
  const [first = ""] = needles;
  const long: LongTest = { kind, ignoreCase, needles };
  // A number's text has no trailing zeros, but 19.90 must still find the number 19.90.
  const numbers = written.flatMap((item) => canonicalNumber(item) ?? []);
  const equalsOne = (number: NumberValue): boolean => numbers.includes(number.text() ?? "");
  if (kind === "prefix") {
    const term = termOfText(first);
    return {
      string: ignoreCase
        ? (string) => string.folded().startsWith(first)
        : (string) => string.startsWith(term),
      long,
      number: (number) => number.text()?.startsWith(first) === true || equalsOne(number),
      boolean: (boolean) => String(boolean).startsWith(first),
    };
  }
  const within = (text: string): boolean => needles.some((needle) => text.includes(needle));
  return {
    string: ignoreCase ? (string) => within(string.folded()) : (string) => within(string.text()),
    long,
    // No folding needed: the only letter in a canonical number is a lower-case `e`.
    number: (number) => within(number.text() ?? "") || equalsOne(number),
    boolean: (boolean) => within(String(boolean)),
  };
}

function ordered(operator: OrderOperator, comparison: number): boolean {
  if (comparison === 0) return operator === "gte" || operator === "lte";
  return operator === "gte" || operator === "gt" ? comparison > 0 : comparison < 0;
}

function compileNumberRange(written: readonly Comparator[]): ClauseTest {
  const bounds = written.flatMap(({ operator, text }) => {
    const decimal = parsePreciseDecimal(text);
    return decimal === undefined ? [] : [{ operator, decimal }];
  });
  const within = (decimal: PreciseDecimal | undefined): boolean =>
    decimal !== undefined &&
    bounds.every((bound) => ordered(bound.operator, compareDecimals(decimal, bound.decimal)));
  return {
    string: (string) => within(string.decimal()),
    number: (number) => within(number.decimal()),
  };
}

function compileTimes(written: readonly DateComparator[], nowMs: number): ClauseTest {
  const comparators = written.flatMap(({ operator, text }) => {
    const macro = operator === "since" ? temporalMacro(text) : undefined;
    const time = macro === undefined ? parseTemporal(text) : temporalOfMacro(macro, nowMs);
    return time === undefined ? [] : [{ operator, time }];
  });
  const holds = (value: Temporal, { operator, time }: (typeof comparators)[number]): boolean => {
    if (operator === "value") return temporalsEqual(value, time);
    return ordered(operator === "since" ? "gte" : operator, compareTemporals(value, time));
  };
  return {
    string: (string) => {
      const value = string.temporal();
      return value !== undefined && comparators.every((comparator) => holds(value, comparator));
    },
  };
}

/** A text to compare with, and its UTF-8 bytes (undefined if it has lone surrogates). */
export interface Term {
  readonly text: string;
  readonly bytes: Uint8Array | undefined;
}

export function termOfText(text: string): Term {
  return { text, bytes: text.isWellFormed() ? Buffer.from(text) : undefined };
}

/** A string in a document: a view of its bytes, decoded only when a clause needs the text. */
export class StringValue {
  readonly #bytes: Buffer;
  readonly #span: StringSpan;
  #text: string | undefined;
  #folded: string | undefined;

  constructor(bytes: Buffer, span: StringSpan) {
    this.#bytes = bytes;
    this.#span = span;
  }

  text(): string {
    this.#text ??= decodeString(this.#bytes, this.#span);
    return this.#text;
  }

  folded(): string {
    this.#folded ??= foldCase(this.text());
    return this.#folded;
  }

  equals({ text, bytes }: Term): boolean {
    const { from, to, escaped } = this.#span;
    if (escaped) return this.text() === text;
    return bytes !== undefined && bytes.length === to - from && this.#hasAtStart(bytes);
  }

  startsWith({ text, bytes }: Term): boolean {
    const { from, to, escaped } = this.#span;
    if (escaped) return this.text().startsWith(text);
    return bytes !== undefined && bytes.length <= to - from && this.#hasAtStart(bytes);
  }

  #hasAtStart(bytes: Uint8Array): boolean {
    const { from } = this.#span;
    for (let i = 0; i < bytes.length; i += 1) {
      if (this.#bytes[from + i] !== bytes[i]) return false;
    }
    return true;
  }

  /** Undefined unless the whole string is a temporal literal. */
  temporal(): Temporal | undefined {
    const { from, to, escaped } = this.#span;
    // The length and first byte rule out most strings without decoding them.
    if (!escaped && (to - from < temporalLengthMin || !isDigit(this.#bytes[from])))
      return undefined;
    return parseTemporal(this.text());
  }

  /** Undefined unless the whole string is a JSON number. */
  decimal(): PreciseDecimal | undefined {
    const { from, escaped } = this.#span;
    const first = this.#bytes[from];
    if (!escaped && first !== 0x2d && !isDigit(first)) return undefined;
    return parsePreciseDecimal(this.text());
  }
}

function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= 0x30 && byte <= 0x39;
}

/** A number in a document, as written. One that is too long to compare has no text. */
export class NumberValue {
  readonly #written: string;
  #decimal: PreciseDecimal | undefined;
  #canonical: string | undefined;

  constructor(written: string) {
    this.#written = written;
  }

  decimal(): PreciseDecimal | undefined {
    this.#decimal ??= parsePreciseDecimal(this.#written);
    return this.#decimal;
  }

  /** The comparison text: plain digits. */
  text(): string | undefined {
    const decimal = this.decimal();
    if (this.#canonical === undefined && decimal !== undefined) {
      this.#canonical = plainDecimal(decimal);
    }
    return this.#canonical;
  }

  equals(other: PreciseDecimal): boolean {
    const decimal = this.decimal();
    return decimal !== undefined && compareDecimals(decimal, other) === 0;
  }
}
