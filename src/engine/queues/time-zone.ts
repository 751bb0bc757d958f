/**
 * Checks time zones, and converts their local times to instants. A local time is held as the
 * milliseconds at which a clock in UTC shows it. Pure.
 */
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import { nearest } from "../../api/nearest.ts";
import { orUndefined } from "../../api/or-undefined.ts";

/** More than any zone's offset, and less than half the time between two of its changes. */
const dayMs = 86_400_000;

/** Milliseconds by which a zone is ahead of UTC at an instant. */
export type OffsetAt = (atMs: number) => number;

/**
 * Refuses abbreviations and offsets: `BST` would mean Bangladesh, and `EST` has no summer time.
 * @throws invalid_schedule
 */
export function offsetsOf(timeZone: string): OffsetAt {
  const options = { timeZone, timeZoneName: "longOffset" } as const;
  const isName = /^(utc$|[a-z]+\/)/i.test(timeZone);
  const format = isName ? orUndefined(() => new Intl.DateTimeFormat("en", options)) : undefined;
  if (format === undefined) throw unknownZone(timeZone);
  return (atMs) => {
    const [, sign, hours = 0, minutes = 0, seconds = 0] =
      /GMT([+-])(\d+):(\d+)(?::(\d+))?/.exec(format.format(atMs)) ?? [];
    const ms = ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1000;
    return sign === "-" ? -ms : ms;
  };
}

function unknownZone(timeZone: string): Error {
  const zones = Intl.supportedValuesOf("timeZone");
  const city = `/${timeZone.toLowerCase()}`;
  const ofCity = zones.find((zone) => zone.toLowerCase().endsWith(city));
  const advice = `write a name such as ${ofCity ?? nearest(timeZone, zones) ?? "Europe/Berlin"}`;
  return failure("invalid_schedule", `time zone "${shown(timeZone)}" is unknown; ${advice}`);
}

/** No local time after `atMs` is earlier than this, even if the clocks are about to go back. */
export function earliestLocalTime(offsetAt: OffsetAt, atMs: number): number {
  return atMs + Math.min(offsetAt(atMs), offsetAt(atMs + dayMs));
}

/** When the zone shows a local time, in order: once, twice, or never if its clocks skip it. */
export function instantsOf(offsetAt: OffsetAt, localMs: number): number[] {
  const offsets = new Set([offsetAt(localMs - dayMs), offsetAt(localMs + dayMs)]);
  return [...offsets].map((ms) => localMs - ms).filter((atMs) => atMs + offsetAt(atMs) === localMs);
}

/** When the clocks jump over a local time that they skip. */
export function jumpOver(offsetAt: OffsetAt, localMs: number): number {
  let beforeMs = localMs - dayMs;
  let afterMs = localMs + dayMs;
  while (afterMs - beforeMs > 1) {
    const middleMs = Math.floor((beforeMs + afterMs) / 2);
    if (middleMs + offsetAt(middleMs) < localMs) beforeMs = middleMs;
    else afterMs = middleMs;
  }
  return afterMs;
}
