/**
 * Temporal literals and their two relations, order and equality. Instants keep nanoseconds, and the
 * calendar day they were written on.
 */

export type Temporal =
  /** A calendar day, counted from 1970-01-01. */
  | { readonly kind: "date"; readonly day: number }
  | {
      readonly kind: "instant";
      /** Whole seconds since 1970-01-01T00:00:00Z, rounded down. */
      readonly seconds: number;
      readonly nanos: number;
      /** The day on the calendar of the offset the instant was written with. */
      readonly day: number;
    };

/** Keywords of `date{since=}`, resolved with the clock of whichever side evaluates the selector. */
export type TemporalMacro = "now" | "today" | "yesterday";

export const secondsPerDay = 86_400;

/** Characters of the shortest literal: a day. */
export const temporalLengthMin = 10;

const hour = "(?:[01]\\d|2[0-3])";
const day = "\\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\\d|3[01])";
const time = `${hour}:[0-5]\\d(?::(?<second>[0-5]\\d)(?:[.,](?<fraction>\\d{1,30}))?)?`;
const offset = `(?<sign>[+-])(?<hours>${hour})(?::?(?<minutes>[0-5]\\d))?`;
/** Java and Go print the zone's name after the offset, and Go adds its monotonic clock. */
const zoneName = "\\[[\\w/+:-]{1,64}\\]| (?:[a-z]{3,6}|[+-]\\d{2,4})(?: m=[+-][\\d.]{1,30})?";
const zone = `(?<zone> ?(?:UTC|GMT|(?:Z|(?:UTC|GMT)?${offset})(?:${zoneName})?))`;
const literal = new RegExp(`^${day}(?:[T ]${time}${zone}?)?$`, "i");

/**
 * Parses `2025-03-01`, or a date-time as RFC 3339, databases and languages write it; without a zone
 * it is in UTC. Undefined for anything else, including leap seconds, hour 24, and zones that are
 * only named (`CST` has several meanings). What this accepts is part of the index format.
 */
export function parseTemporal(text: string): Temporal | undefined {
  const parts = text.length < temporalLengthMin ? undefined : literal.exec(text)?.groups;
  if (parts === undefined) return undefined;
  const year = digitsAt(text, 0, 4);
  const month = digitsAt(text, 5);
  const dayOfMonth = digitsAt(text, 8);
  if (dayOfMonth > daysOfMonth(year, month)) return undefined;
  const day = daysSinceEpoch(year, month, dayOfMonth);
  if (text.length === temporalLengthMin) return { kind: "date", day };
  const { second = 0, fraction = "", sign, hours = 0, minutes = 0 } = parts;
  const time = digitsAt(text, 11) * 3_600 + digitsAt(text, 14) * 60 + Number(second);
  const east = (sign === "-" ? -60 : 60) * (Number(hours) * 60 + Number(minutes));
  const nanos = Number(fraction.slice(0, 9).padEnd(9, "0"));
  return { kind: "instant", seconds: day * secondsPerDay + time - east, nanos, day };
}

/** True for a date-time that says which zone it is in. */
export function hasZone(text: string): boolean {
  return literal.exec(text)?.groups?.zone !== undefined;
}

function digitsAt(text: string, at: number, count = 2): number {
  let value = 0;
  for (let i = at; i < at + count; i += 1) value = value * 10 + text.charCodeAt(i) - 0x30;
  return value;
}

function daysOfMonth(year: number, month: number): number {
  if (month !== 2) return month === 4 || month === 6 || month === 9 || month === 11 ? 30 : 31;
  const leap = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  return leap ? 29 : 28;
}

/** Days from 1970-01-01 in the proleptic Gregorian calendar; years count from March. */
function daysSinceEpoch(year: number, month: number, day: number): number {
  const marchYear = month <= 2 ? year - 1 : year;
  const era = Math.floor(marchYear / 400);
  const yearOfEra = marchYear - era * 400;
  const dayOfYear = Math.floor((153 * ((month + 9) % 12) + 2) / 5) + day - 1;
  const dayOfEra =
    yearOfEra * 365 + Math.floor(yearOfEra / 4) - Math.floor(yearOfEra / 100) + dayOfYear;
  return era * 146_097 + dayOfEra - 719_468;
}

/** Negative, zero or positive by instant; a day counts as its first moment in UTC. */
export function compareTemporals(a: Temporal, b: Temporal): number {
  const seconds = secondsOf(a) - secondsOf(b);
  return seconds !== 0 ? seconds : nanosOf(a) - nanosOf(b);
}

function secondsOf(time: Temporal): number {
  return time.kind === "date" ? time.day * secondsPerDay : time.seconds;
}

function nanosOf(time: Temporal): number {
  return time.kind === "date" ? 0 : time.nanos;
}

/**
 * Equality of literals: the same day, or the same point in time; a day and an instant are equal
 * when the instant was written on that day of its own offset's calendar.
 */
export function temporalsEqual(a: Temporal, b: Temporal): boolean {
  if (a.kind === "instant" && b.kind === "instant") {
    return a.seconds === b.seconds && a.nanos === b.nanos;
  }
  return a.day === b.day;
}

/** Recognises a macro, ignoring case; undefined for any other text. */
export function temporalMacro(text: string): TemporalMacro | undefined {
  if (text.length > 9) return undefined;
  const word = text.toLowerCase();
  return word === "now" || word === "today" || word === "yesterday" ? word : undefined;
}

/** What a macro means at `nowMs` (milliseconds since 1970); days are days in UTC. */
export function temporalOfMacro(macro: TemporalMacro, nowMs: number): Temporal {
  const seconds = Math.floor(nowMs / 1_000);
  const day = Math.floor(seconds / secondsPerDay);
  if (macro !== "now") return { kind: "date", day: macro === "today" ? day : day - 1 };
  return { kind: "instant", seconds, nanos: Math.floor(nowMs - seconds * 1_000) * 1e6, day };
}
