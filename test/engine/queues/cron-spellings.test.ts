/** Schedules as other programs spell them. What is stored must be readable by 0.3.0. */
import { expect, onTestFinished, test } from "vitest";
import { openLockd } from "../../../src/index.ts";

async function add(cron: string, timeZone = "UTC") {
  const lockd = await openLockd({ store: "mem://" });
  onTestFinished(() => lockd.close());
  return await lockd.schedules.add("job", { cron, timeZone, queue: "q" });
}

test.each([
  ["0/5 * * * *", "0-59/5 * * * *"],
  ["1,5/20,59/5 2/6 1/10 2/3 *", "1,5-59/20,59-59/5 2-23/6 1-31/10 2-12/3 *"],
  ["10-30/5 */2 * * *", "10-30/5 */2 * * *"],
])("%s is stored as %s, and GMT as UTC", async (given, cron) => {
  expect(await add(given, "gmt")).toMatchObject({ cron, timeZone: "UTC" });
});

test.each([
  ["60/5 * * * *", 'has "60/5" in field 1'],
  ["0/0 * * * *", 'has "0/0" in field 1'],
  ["0 0 0/5 * *", 'has "0/5" in field 3'],
  ["0 0 * * 1/2", 'has "1/2" in field 5'],
  ["0 0/5 3 * * *", 'without seconds or a year, it may be "0/5 3 * * *"'],
  ["0 15 10 * * * 2030", 'it may be "15 10 * * *"'],
])("%s is refused as it was written", async (cron, text) => {
  await expect(add(cron)).rejects.toThrow(text);
});
