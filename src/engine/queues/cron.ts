/** Checks cron expressions and time zones, and finds their occurrences. Pure. */
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import { nearest } from "../../api/nearest.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { ScheduleDefinition } from "../../api/schedules.ts";

/**
 * Only five fields, because programs disagree on whether a sixth is the second or the year. As in
 * Vixie cron, a job without `*` in its minute and hour is neither skipped nor repeated when
 * daylight saving time begins or ends.
 */
const dialect = { mode: "5-part", fixedTimeRule: "no-wildcard" } as const;

/** The fields in their order: croner's name, ours, and the values. */
const fields = [
  ["minute", "minute", "0-59"],
  ["hour", "hour", "0-23"],
  ["day", "day of the month", "1-31"],
  ["month", "month", "1-12 or jan-dec"],
  ["dayOfWeek", "day of the week", "0-7 or sun-sat"],
] as const;

const nicknames = ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

const example = '"0 3 * * *" is every day at 03:00';

/** The first occurrence after `afterMs`. @throws invalid_schedule */
export type NextOccurrence = (
  when: Pick<ScheduleDefinition, "cron" | "timeZone">,
  afterMs: number,
) => number;

/** Loads the cron library, which only processes that handle a schedule need. */
export async function loadCron(): Promise<NextOccurrence> {
  const { Cron } = await import("croner");
  return ({ cron, timeZone }, afterMs) => {
    const wrong = (why: string) =>
      failure("invalid_schedule", `cron expression "${shown(cron)}" ${why}; ${example}`);
    checkTimeZone(timeZone);
    const words = cron.split(" ").filter(Boolean);
    if (words.length !== fields.length && !nicknames.includes(cron)) {
      if (cron.startsWith("@")) throw wrong(`is none of ${nicknames.join(", ")}`);
      const names = fields.map(([, name]) => name).join(", ");
      throw wrong(`needs 5 fields (${names}), not ${words.length}`);
    }
    // croner reads any text with a colon as a date.
    const checked = Cron.validate(cron.replaceAll(":", "!"), dialect);
    if (!checked.valid) {
      const at = fields.findIndex(([field]) => field === checked.field);
      const [, name, values] = fields[at] ?? [];
      if (name === undefined) throw wrong("is malformed");
      const forms = `${values}, or *, a list a,b, a rising range a-b, a step */n or a-b/n`;
      throw wrong(`has "${shown(words[at] ?? "")}" in field ${at + 1}, the ${name} (${forms})`);
    }
    const next = new Cron(cron, { ...dialect, timezone: timeZone }).nextRun(new Date(afterMs));
    if (next === null) throw wrong("never matches: its months have no such day");
    return next.getTime();
  };
}

/** Refuses abbreviations and offsets: `BST` would mean Bangladesh, and `EST` has no summer time. */
function checkTimeZone(timeZone: string): void {
  const isName = /^(utc$|[a-z]+\/)/i.test(timeZone);
  if (isName && orUndefined(() => new Intl.DateTimeFormat("en", { timeZone }))) return;
  const zones = Intl.supportedValuesOf("timeZone");
  const ofCity = zones.find((zone) => zone.toLowerCase().endsWith(`/${timeZone.toLowerCase()}`));
  const advice = `write a name such as ${ofCity ?? nearest(timeZone, zones) ?? "Europe/Berlin"}`;
  throw failure("invalid_schedule", `time zone "${shown(timeZone)}" is unknown; ${advice}`);
}
