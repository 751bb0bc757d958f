/** Finds the cron expressions that occur on other days in lockd than in cron. */

/** A day field that allows every day, by a step of 1 or a whole range. */
const everyDay = /^(\*\/1|1-31|0-[67]|sun-sat|mon-sun)$/;

/**
 * Cron requires both day fields to match if one of them begins with `*`. lockd does so only for a
 * plain `*`, and cannot follow cron now, because stored schedules would change their days.
 * @param cron as a schedule has stored it
 */
export function cronWarning(cron: string): string | undefined {
  const [minute, hour, day = "*", month, weekday = "*"] = cron.split(" ");
  const fields = [day, weekday];
  const needsBoth = weekday.startsWith("+") || fields.some((field) => /(^|,)[*?](,|$)/.test(field));
  if (needsBoth || !fields.some((field) => field.startsWith("*/"))) return undefined;
  const isEveryDay = everyDay.test(day);
  const isEveryWeekday = everyDay.test(weekday) || weekday === "1-7";
  if (isEveryDay && isEveryWeekday) return undefined;
  const days = isEveryDay ? `* ${month} ${weekday}` : `${day} ${month} +${weekday}`;
  const meant = `${minute} ${hour} ${isEveryWeekday ? `${day} ${month} *` : days}`;
  return (
    `"${cron}" occurs on days that match either the day of the month or the day of the week, ` +
    `while cron requires both; for cron's meaning, write "${meant}"`
  );
}
