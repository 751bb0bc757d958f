import { expect, test, vi } from "vitest";
import { cronWarning } from "../../../src/client/queue/cron-warning.ts";
import { loadCron } from "../../../src/engine/queues/cron.ts";
import { openLockd } from "../../../src/index.ts";

const dates = Array.from({ length: 45 }, (_, day) => Date.UTC(2027, 0, 1 + day));

async function daysOf(cron: string): Promise<number[]> {
  const next = await loadCron();
  return dates.filter((atMs) => next({ cron, timeZone: "UTC" }, atMs - 1) === atMs);
}

const days = ["*", "*/1", "*/2", "1-31", "1-31/2", "10-13"];
const weekdays = ["*", "*/1", "*/2", "0-6", "1-7", "1-5"];

test.each(days.flatMap((day) => weekdays.map((weekday) => [day, weekday] as const)))(
  "day %s, weekday %s: a warning just if cron differs, with an expression that does not",
  async (day, weekday) => {
    const byDay = await daysOf(`0 0 ${day} * *`);
    const byWeekday = await daysOf(`0 0 * * ${weekday}`);
    const needsBoth = day.startsWith("*") || weekday.startsWith("*");
    const matches = needsBoth ? "every" : "some";
    const inCron = dates.filter((at) => [byDay, byWeekday][matches]((some) => some.includes(at)));
    const cron = `0 0 ${day} * ${weekday}`;
    const meant = cronWarning(cron)?.match(/write "(.*)"$/)?.[1];
    expect(await daysOf(meant ?? cron)).toEqual(inCron);
    if (meant === undefined) return;
    expect(await daysOf(cron)).not.toEqual(inCron);
    expect(cronWarning(meant)).toBeUndefined();
  },
);

test("a program is warned, and the schedule is stored as it was written", async () => {
  const logger = { debug() {}, warn: vi.fn() };
  await using lockd = await openLockd({ store: "mem://", logger });
  await lockd.schedules.add("daily", { cron: "@daily", queue: "q" });
  const added = await lockd.schedules.add("n", { cron: "0  17 */1 * MON-fri", queue: "q" });
  expect(added.cron).toBe("0 17 */1 * mon-fri");
  const message = expect.stringContaining('write "0 17 * * mon-fri"');
  expect(logger.warn.mock.calls).toEqual([["client.schedule.unlike_cron", { message }]]);
});
