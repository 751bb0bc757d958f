/** Checks cron expressions, and finds their occurrences. Pure. */
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import type { ScheduleDefinition } from "../../api/schedules.ts";
import { checkedZone, earliestLocalTime, instantsOf, jumpOver, offsetAt } from "./time-zone.ts";

/**
 * Only five fields, because programs disagree on whether a sixth is the second or the year. As in
 * Vixie cron, a job without `*` or a step in its minute and hour is neither skipped nor repeated
 * when daylight saving time begins or ends.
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

/** A job whose local times are skipped in this many years in a row never runs. */
const jumpsMax = 40;

const example = '"0 3 * * *" is every day at 03:00';

/**
 * Spells a step from a number as a range, `5/15` as `5-59/15`, which is the only form that croner
 * accepts. Not for the day of the week: programs with such steps count it from 1.
 */
export function withStepRanges(cron: string): string {
  const words = cron.split(" ");
  if (words.length !== fields.length) return cron;
  const spelled = words.map((word, at) => {
    const [field, , values = ""] = fields[at] ?? [];
    const [min = 0, max = 0] = values.split(/\D/, 2).map(Number);
    return word.replace(/(?<=^|,)(\d+)\/(\d+)(?=,|$)/g, (whole, from: string, step: string) => {
      const isValid = Number(from) >= min && Number(from) <= max && Number(step) > 0;
      return isValid && field !== "dayOfWeek" ? `${from}-${max}/${step}` : whole;
    });
  });
  return spelled.join(" ");
}

/** The first occurrence after `afterMs`. @throws invalid_schedule */
export type NextOccurrence = (
  when: Pick<ScheduleDefinition, "cron" | "timeZone">,
  afterMs: number,
) => number;

/** Loads the cron library, which only processes that handle a schedule need. */
export async function loadCron(): Promise<NextOccurrence> {
  const { Cron, CronPattern } = await import("croner");
  return ({ cron, timeZone }, afterMs) => {
    const wrong = (why: string) =>
      failure("invalid_schedule", `cron expression "${shown(cron)}" ${why}; ${example}`);
    const zone = checkedZone(timeZone);
    const words = cron.split(" ").filter(Boolean);
    if (words.length !== fields.length && !nicknames.includes(cron)) {
      if (cron.startsWith("@")) throw wrong(`is none of ${nicknames.join(", ")}`);
      const names = fields.map(([, name]) => name).join(", ");
      const middle = shown(words.slice(1, 6).join(" "));
      const seconds = `; without seconds or a year, it may be "${middle}"`;
      const hint = words.length === 6 || words.length === 7 ? seconds : "";
      throw wrong(`needs 5 fields (${names}), not ${words.length}${hint}`);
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
    // croner gets no zone: it would drop a skipped time if the clocks jump into the next day, and
    // keep a formatter for each spelling of a zone's name.
    const local = new Cron(cron, { ...dialect, utcOffset: 0 });
    const { isFixedTime } = new CronPattern(cron, undefined, dialect);
    const nextLocal = (localMs: number): number => {
      const next = local.nextRun(new Date(localMs));
      if (next === null) throw wrong("never matches: its months have no such day");
      return next.getTime();
    };
    const nextMs = nextInZone({ nextLocal, isFixedTime }, zone, afterMs);
    if (nextMs === undefined) throw wrong(`never matches: ${timeZone} skips all of its times`);
    return nextMs;
  };
}

interface LocalTimes {
  /** The first matching local time after the given one. */
  readonly nextLocal: (localMs: number) => number;
  readonly isFixedTime: boolean;
}

function nextInZone(
  { nextLocal, isFixedTime }: LocalTimes,
  zone: string,
  afterMs: number,
): number | undefined {
  let localMs = earliestLocalTime(zone, afterMs);
  // The second pass of a doubled time comes after the first pass of later ones.
  let repeatedMs = Number.POSITIVE_INFINITY;
  for (let jumps = 0; jumps < jumpsMax;) {
    localMs = nextLocal(localMs);
    const [firstMs, secondMs] = instantsOf(zone, localMs);
    if (firstMs === undefined) {
      const jumpMs = jumpOver(zone, localMs);
      if (isFixedTime && jumpMs > afterMs) return jumpMs;
      localMs = jumpMs + offsetAt(zone, jumpMs) - 1;
      jumps += 1;
    } else if (firstMs > afterMs) return Math.min(firstMs, repeatedMs);
    else if (!isFixedTime && secondMs !== undefined && secondMs > afterMs) {
      repeatedMs = Math.min(repeatedMs, secondMs);
    }
  }
  return undefined;
}
