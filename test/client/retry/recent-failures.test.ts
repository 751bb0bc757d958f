/** How long a rollback, a nack or the release of an unchanged key may wait in an outage. */
import { expect, test } from "vitest";
import { RecentFailures } from "../../../src/client/retry/recent-failures.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function outage() {
  const clock = new ManualClock();
  const failures = new RecentFailures(clock);
  const failAfter = async (waitMs: number): Promise<void> => {
    const sinceMs = clock.monotonicMs();
    failures.noteMiss();
    await clock.advance(waitMs);
    failures.noteFailure({ sinceMs, isRefused: true });
  };
  return { clock, failAfter, leftMs: () => failures.preceding(0)?.leftMs() };
}

test("waits in a row share ten seconds", async () => {
  const { failAfter, leftMs } = outage();
  await failAfter(5_000);
  expect(leftMs()).toBe(5_000);
  await failAfter(5_000);
  await failAfter(0);
  expect(leftMs()).toBe(0);
});

test.each([
  [2_499, Infinity],
  [2_500, 7_500],
])("after a call that has waited %d ms, %d ms are left", async (waitMs, expected) => {
  const { failAfter, leftMs } = outage();
  await failAfter(waitMs);
  expect(leftMs()).toBe(expected);
});

test("a pause of five seconds ends the limit, but a call still follows the failure", async () => {
  const { clock, failAfter, leftMs } = outage();
  await failAfter(5_000);
  await clock.advance(4_999);
  expect(leftMs()).toBe(1);
  await clock.advance(1);
  expect(leftMs()).toBe(Infinity);
  await failAfter(5_000);
  expect(leftMs()).toBe(5_000);
});
