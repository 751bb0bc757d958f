/**
 * A term is the unit of index lookup: a path, the kind of value found there, and a comparison
 * value. Terms are coarser than values (text is case-folded and truncated, numbers are rounded to
 * doubles) but preserve equality and order. So a lookup may return false positives, which the
 * matcher filters out, but never misses a match.
 */

import { secondsPerDay, type Temporal } from "../lql/temporal.ts";
import { isJsonNumber } from "../platform/json/decimal.ts";
import { foldCase } from "../platform/json/decode-string.ts";

/** UTF-16 units of text kept in a term: enough to tell texts apart and to find prefixes. */
const termUnitsMax = 64;

/** Shortest substring that trigrams can find; shorter ones are searched for in the terms. */
const substringCharactersMin = 3;

/** Trigrams looked up per substring; the matcher checks the rest. */
const trigramsLookedUpMax = 24;

/** Kinds as they are stored; the numbers are part of the format. */
export const termKinds = {
  null: 0,
  /** A string, or true or false as text. */
  text: 1,
  number: 2,
  /** A string that parses as a number; it also has a text term. */
  numericText: 3,
  /** A timestamp string, in seconds; it also has a text term. */
  instant: 4,
  /** A date string, in seconds; it also has a text term. */
  date: 5,
  /** An object or an array. */
  container: 6,
} as const;

export type TermKind = (typeof termKinds)[keyof typeof termKinds];

/** Path (an id of the path dictionary), kind, value. */
export type Term = readonly [path: number, kind: TermKind, value: string | number];

/** Folds case as the matcher does, and replaces lone surrogates so the text survives UTF-8. */
export function foldText(text: string): string {
  return foldCase(text).toWellFormed();
}

/** Folds and truncates a text for a term; prefixes are truncated the same way. */
export function termText(text: string): string {
  // Folding changes lengths, so truncate after it; the first cut only saves work on long texts.
  const head = text.length > 4 * termUnitsMax ? text.slice(0, 4 * termUnitsMax) : text;
  const folded = foldText(head);
  return mayBeTruncated(folded) ? folded.slice(0, termUnitsMax).toWellFormed() : folded;
}

/** True when a term's text may have been truncated. */
export function mayBeTruncated(text: string): boolean {
  return text.length >= termUnitsMax;
}

/** The nearest double, clamped to the finite range. Rounding preserves order. */
export function termNumber(text: string): number {
  return roundedNumber(Number(text));
}

/** Like {@link termNumber}, for a number that is already parsed. */
export function roundedNumber(number: number): number {
  // Minus zero equals zero.
  if (number === 0) return 0;
  return Math.min(Math.max(number, -Number.MAX_VALUE), Number.MAX_VALUE);
}

/** The term value of a string that holds a JSON number; otherwise undefined. */
export function numericTextOf(text: string): number | undefined {
  const first = text.charCodeAt(0);
  const mayBe = first === 0x2d || (first >= 0x30 && first <= 0x39);
  return mayBe && isJsonNumber(text) ? termNumber(text) : undefined;
}

/** Seconds since 1970 of a literal; a day counts as its first moment in UTC. */
export function termSeconds(time: Temporal): number {
  return time.kind === "date" ? time.day * secondsPerDay : time.seconds + time.nanos / 1e9;
}

/** Replaces NUL characters, which FTS5 takes for the end of the text. */
export function withoutNul(text: string): string {
  return text.includes("\0") ? text.replaceAll("\0", " ") : text;
}

/** True when a text is long enough to have a trigram. */
export function isSearchable(text: string): boolean {
  return text.length >= substringCharactersMin;
}

/** An FTS5 query for the trigrams of a substring; undefined when it is too short. */
export function trigramQuery(substring: string): string | undefined {
  const characters = [...withoutNul(substring)];
  const trigrams = new Set<string>();
  for (let at = 0; at + substringCharactersMin <= characters.length; at += 1) {
    if (trigrams.size === trigramsLookedUpMax) break;
    trigrams.add(characters.slice(at, at + substringCharactersMin).join(""));
  }
  if (trigrams.size === 0) return undefined;
  return [...trigrams].map((trigram) => `"${trigram.replaceAll('"', '""')}"`).join(" AND ");
}
