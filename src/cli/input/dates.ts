/** Points in time as users type them: a duration from now, or a date. */

import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { isoTime } from "../../platform/text.ts";
import { parseDuration } from "../../platform/values.ts";
import { note } from "../output/output.ts";

const dateForm =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:[0-5]\d(?:\.\d+)?)?)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$/i;

/** Matches text that is probably meant as a date or a time of day, valid or not. */
const dateLike = /^\d+[-/.]\d+[-/.]\d|\d:\d\d|^[a-z]{3}/i;

/** A file of messages may hold thousands of dates; each kind of note is given once. */
const noted = new Set<string>();

function noteOnce(kind: string, text: string): void {
  if (!noted.has(kind)) note(`note: ${text}`);
  noted.add(kind);
}

/**
 * Milliseconds until a date (negative if it is past), or the length of a duration. @throws
 * UsageError
 */
export function msUntil(text: string, what: string, nowMs = Date.now()): number {
  return dateLike.test(text.trim()) ? parseDate(text, what) - nowMs : parseDuration(text, what);
}

/** A delay, rounded up to whole seconds. A past date means no delay. @throws UsageError */
export function delaySeconds(text: string | undefined, what: string): number | undefined {
  if (text === undefined) return undefined;
  const ms = msUntil(text, what);
  if (ms < 0) noteOnce("past", `${what} ${text.trim()} is in the past, so there is no delay`);
  return Math.max(0, Math.ceil(ms / 1000));
}

/** Whole seconds until a deadline, which must not be past. @throws UsageError */
export function lifetimeSeconds(text: string | undefined, what: string): number | undefined {
  if (text === undefined) return undefined;
  const ms = msUntil(text, what);
  if (ms < 0) throw new UsageError(`${what} ${text.trim()} is in the past`);
  return Math.ceil(ms / 1000);
}

/**
 * Unix milliseconds of an ISO 8601 date. Without a zone it is local time, which is said on stderr.
 * @throws UsageError for other forms, where day and month may be either way round
 */
function parseDate(provided: string, what: string): number {
  const text = provided.trim();
  const [, day, time = "00:00", seconds = "", zone] = dateForm.exec(text) ?? [];
  // Temporal takes a fraction of up to nine digits.
  const local = orUndefined(() =>
    Temporal.PlainDateTime.from(`${day}T${time}${seconds.slice(0, 13)}`),
  );
  const timeZone = zone?.replace(/^[a-z]+$/i, "UTC") ?? (local && machineZone(local));
  if (!local || !timeZone || !orUndefined(() => local.toZonedDateTime(timeZone))) {
    const forms = '30d, 2031-03-01, "2031-03-01 09:00" or 2031-03-01T09:00:00+02:00';
    throw new UsageError(`${what} "${text}" is not a duration or a date; write ${forms}`);
  }
  const at = orUndefined(() => local.toZonedDateTime(timeZone, { disambiguation: "reject" }));
  if (at === undefined) {
    const problem = `does not exist or comes twice in ${timeZone}`;
    throw new UsageError(`${what} ${text} ${problem}; add an offset such as +01:00, or Z`);
  }
  if (zone === undefined) {
    const read = `is read in this machine's time zone, ${timeZone}`;
    noteOnce("zone", `${what} ${text} ${read}: ${isoTime(at.epochMilliseconds / 1000)}`);
  }
  return at.epochMilliseconds;
}

/**
 * `Date` knows the machine's offset. The name from `Intl` is missing or wrong for a `TZ` in the
 * form of POSIX, such as `JST-9` or `GMT+2`, so it counts only if it gives the same time.
 */
function machineZone(local: Temporal.PlainDateTime): string {
  const date = new Date(local.toString());
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  const namedMs = orUndefined(() => local.toZonedDateTime(timeZone).epochMilliseconds);
  return timeZone && namedMs === date.getTime() ? timeZone : date.toTimeString().slice(12, 17);
}
