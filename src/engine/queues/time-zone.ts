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

/**
 * The name under which Temporal knows a zone. Refuses abbreviations and offsets: `BST` would mean
 * Bangladesh, and `EST` has no summer time. @throws invalid_schedule
 */
export function checkedZone(timeZone: string): string {
  const zone = orUndefined(() => inZone(currentName(timeZone), 0).timeZoneId);
  if (zone === undefined || !/^(utc$|[a-z]+\/)/i.test(timeZone)) throw unknownZone(timeZone);
  return zone;
}

/** North America's zones with summer time, from 4 hours behind UTC to 9. */
const cities = ["Halifax", "New_York", "Chicago", "Denver", "Los_Angeles", "Anchorage"];

/** A stored schedule may have a name that the zone database has dropped, which Temporal lacks. */
function currentName(timeZone: string): string {
  const name = new Intl.DateTimeFormat("en", { timeZone }).resolvedOptions().timeZone;
  const [, hours, summer] = /^SystemV\/\D+(\d+)(\D*)$/.exec(name) ?? [];
  if (hours === undefined) return name;
  return summer ? `America/${cities[Number(hours) - 4]}` : `Etc/GMT+${hours}`;
}

function unknownZone(timeZone: string): Error {
  const zones = Intl.supportedValuesOf("timeZone");
  const city = `/${timeZone.toLowerCase()}`;
  const ofCity = zones.find((zone) => zone.toLowerCase().endsWith(city));
  const advice = `write a name such as ${ofCity ?? nearest(timeZone, zones) ?? "Europe/Berlin"}`;
  return failure("invalid_schedule", `time zone "${shown(timeZone)}" is unknown; ${advice}`);
}

function inZone(zone: string, atMs: number): Temporal.ZonedDateTime {
  return Temporal.Instant.fromEpochMilliseconds(Math.floor(atMs)).toZonedDateTimeISO(zone);
}

/** Milliseconds by which a zone is ahead of UTC at an instant. */
export function offsetAt(zone: string, atMs: number): number {
  return inZone(zone, atMs).offsetNanoseconds / 1e6;
}

/** No local time after `atMs` is earlier than this, even if the clocks are about to go back. */
export function earliestLocalTime(zone: string, atMs: number): number {
  return atMs + Math.min(offsetAt(zone, atMs), offsetAt(zone, atMs + dayMs));
}

/** When the zone shows a local time, in order: once, twice, or never if its clocks skip it. */
export function instantsOf(zone: string, localMs: number): number[] {
  const offsets = new Set([offsetAt(zone, localMs - dayMs), offsetAt(zone, localMs + dayMs)]);
  return [...offsets].map((ms) => localMs - ms).filter((ms) => ms + offsetAt(zone, ms) === localMs);
}

/** When the clocks jump over a local time that they skip. */
export function jumpOver(zone: string, localMs: number): number {
  return inZone(zone, localMs - dayMs).getTimeZoneTransition("next")?.epochMilliseconds as number;
}
