/** Points in time as users type them: a duration from now, or a date. */

import { UsageError } from "../../api/usage-error.ts";
import { isoTime } from "../../platform/text.ts";
import { parseDuration } from "../../platform/values.ts";
import { note } from "../output/output.ts";

const dateForm =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$/i;

/** Matches text that is probably meant as a date or a time of day, valid or not. */
const dateLike = /^\d+[-/.]\d+[-/.]\d|\d:\d\d|^[a-z]{3}/i;

/** A file of messages may hold thousands of dates; each kind of note is given once. */
const noted = new Set<string>();

function noteOnce(kind: string, text: string): void {
  if (!noted.has(kind)) note(`note: ${text}`);
  noted.add(kind);
}

const dayMs = 86_400_000;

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
  const wallMs = Date.parse(`${day}T${time}${seconds}Z`);
  const [, sign, hours = "0", minutes = "0"] = /([+-])(\d\d):?(\d\d)?/.exec(zone ?? "") ?? [];
  // Date.parse takes the 30th of February for a day in March.
  const exists = !Number.isNaN(wallMs) && new Date(wallMs).toISOString().startsWith(`${day}T`);
  if (!exists || Number(hours) > 23 || Number(minutes) > 59) {
    const forms = '30d, 2031-03-01, "2031-03-01 09:00" or 2031-03-01T09:00:00+02:00';
    throw new UsageError(`${what} "${text}" is not a duration or a date; write ${forms}`);
  }
  const offsetMs = (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  return zone === undefined ? localMs(wallMs, `${what} ${text}`) : wallMs - offsetMs;
}

/**
 * Converts a local time. Around a daylight saving change it may be ambiguous or not exist. @throws
 * UsageError
 */
function localMs(wallMs: number, what: string): number {
  const byOffsetAt = (ms: number): number => wallMs + new Date(ms).getTimezoneOffset() * 60_000;
  const near = new Set([byOffsetAt(wallMs - dayMs), byOffsetAt(wallMs + dayMs)]);
  const [ms, other] = [...near].filter((one) => byOffsetAt(one) === one);
  const zone = new Intl.DateTimeFormat().resolvedOptions().timeZone ?? "local time";
  if (ms === undefined || other !== undefined) {
    const how = ms === undefined ? "does not exist" : "comes twice";
    throw new UsageError(`${what} ${how} in ${zone}; add an offset such as +01:00, or Z`);
  }
  noteOnce("zone", `${what} is read in this machine's time zone, ${zone}: ${isoTime(ms / 1000)}`);
  return ms;
}
