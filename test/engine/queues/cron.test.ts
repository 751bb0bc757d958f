import { expect, test } from "vitest";
import { loadCron } from "../../../src/engine/queues/cron.ts";
import { finishes, hugeSize } from "../../features/query/lql/not-quadratic.ts";

const next = await loadCron();

/** The first occurrences after `from`, in UTC and without the year. */
function occurrences(cron: string, timeZone: string, from: string, count: number): string {
  let ms = Date.parse(`2027-${from}Z`);
  const times = Array.from({ length: count }, () => {
    ms = next({ cron, timeZone }, ms);
    return new Date(ms).toISOString().slice(5, 16);
  });
  return times.join(" ");
}

test.each([
  // Stored schedules may have names that the zone database has dropped.
  ["0 12 * * *", "US/Pacific-New", "07-01T00:00", "07-01T19:00 07-02T19:00"],
  ["0 12 * * *", "SystemV/EST5", "07-01T00:00", "07-01T17:00 07-02T17:00"],
  ["0 12 * * *", "SystemV/YST9YDT", "07-01T00:00", "07-01T20:00 07-02T20:00"],
  // A missing time runs when the clock jumps.
  ["30 2 * * *", "Europe/Berlin", "03-27T12:00", "03-28T01:00 03-29T00:30"],
  ["30 2,14 * * *", "Europe/Berlin", "03-27T23:00", "03-28T01:00 03-28T12:30"],
  ["15 2 * * *", "Australia/Lord_Howe", "10-01T20:00", "10-02T15:30 10-03T15:15"],
  ["0 0 * * *", "America/Santiago", "09-04T12:00", "09-05T04:00 09-06T03:00"],
  // Also if the clocks jump into the next day, and whatever changes lie before that.
  ["45 23 * * *", "America/Nuuk", "03-27T12:00", "03-28T01:00 03-29T00:45"],
  ["30 12,23 * * *", "America/Scoresbysund", "03-27T12:00", "03-27T14:30 03-28T01:00"],
  ["0 23 * * sat", "America/Nuuk", "03-22T00:00", "03-28T01:00 04-04T00:00"],
  ["45 23 * 3,10 sat#l", "America/Nuuk", "10-31T01:10", "03-26T01:00"],
  // A doubled time runs the first time, also for a consumer that comes between the two.
  ["30 2 * * *", "Europe/Berlin", "10-30T12:00", "10-31T00:30 11-01T01:30"],
  ["30 2 * * *", "Europe/Berlin", "10-31T01:10", "11-01T01:30"],
  ["30 2,14 * * *", "Europe/Berlin", "10-30T23:00", "10-31T00:30 10-31T13:30"],
  ["45 1 * * *", "Australia/Lord_Howe", "04-02T20:00", "04-03T14:45 04-04T15:15"],
  ["30 23 * * *", "America/Santiago", "04-03T12:00", "04-04T02:30 04-05T03:30"],
  ["0 0 * * *", "America/Havana", "11-06T12:00", "11-07T04:00 11-08T05:00"],
  // With a wildcard, the job keeps its interval.
  ["0 * * * *", "Europe/Berlin", "10-30T23:30", "10-31T00:00 10-31T01:00 10-31T02:00"],
  ["0 * * * *", "Europe/Berlin", "03-27T23:30", "03-28T00:00 03-28T01:00 03-28T02:00"],
  ["*/30 23 * * *", "America/Nuuk", "03-27T12:00", "03-29T00:00 03-29T00:30"],
  ["*/40 2 * * *", "Europe/Berlin", "10-31T00:10", "10-31T00:40 10-31T01:00 10-31T01:40"],
  ["0 0 l * *", "UTC", "02-01T00:00", "02-28T00:00 03-31T00:00"],
  ["0 0 * * fri#2", "UTC", "01-01T00:00", "01-08T00:00 02-12T00:00"],
  ["0 0 5 * mon", "UTC", "01-01T00:00", "01-04T00:00 01-05T00:00"],
  ["@weekly", "UTC", "01-01T00:00", "01-03T00:00 01-10T00:00"],
  ["* * * * *", "UTC", "01-01T00:00:59.999", "01-01T00:01 01-01T00:02"],
])("%s in %s after %s", (cron, timeZone, from, expected) => {
  expect(occurrences(cron, timeZone, from, expected.split(" ").length)).toBe(expected);
});

test.each([
  ["61 * * * *", "UTC", '"61" in field 1, the minute (0-59'],
  ["0 03:00 * * *", "UTC", '"03:00" in field 2, the hour'],
  ["0 0 * * fri-mon", "UTC", '"fri-mon" in field 5, the day of the week'],
  ["0 3 * * ? *", "UTC", "needs 5 fields"],
  ["@reboot", "UTC", "is none of @hourly, @daily"],
  ["0 0 30 2 *", "UTC", "never matches"],
  ["0 0 31 4,6 *", "UTC", '"0 3 * * *" is every day at 03:00'],
  ["* 2 * 3 sun#l", "Europe/Berlin", "Europe/Berlin skips all of its times"],
  ["@daily", "Europe/Berln", "such as Europe/Berlin"],
  ["@daily", "tokyo", "such as Asia/Tokyo"],
  ["@daily", "BST", 'time zone "BST" is unknown'],
  ["@daily", "+02:00", 'time zone "+02:00" is unknown'],
])("%s in %s is refused", (cron, timeZone, detail) => {
  expect(() => next({ cron, timeZone }, Date.UTC(2027, 0))).toThrow(detail);
});

test("a huge name of a zone is refused without comparing it to every zone", () => {
  const when = { cron: "@daily", timeZone: `Europe/${"x".repeat(4 * hugeSize)}` };
  expect(() => finishes(() => next(when, 0))).toThrow("is unknown; write a name such as");
});
