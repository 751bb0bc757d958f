/** What the dashboard shows of a directory that it counts itself, and how often it does. */
import { expect, test } from "vitest";
import { dashboardSettings } from "../../src/features/watch/cli/dashboard.ts";
import { pollRequest, requestKeyOf } from "../../src/tui/view-model/polls.ts";
import { pointsOf } from "../../src/tui/view-model/queue-history.ts";
import { focused, intervalMs } from "../../src/tui/view-model/state.ts";
import { screenReaderLines } from "./support/drawing.ts";
import { DashboardDriver } from "./support/driver.ts";
import { sampleLease, sampleSnapshot } from "./support/sample-data.ts";

class CountingDriver extends DashboardDriver {
  constructor(pacesCounts = true) {
    super();
    this.state = { ...this.state, pacesCounts };
  }

  /** Each poll follows the pause after the one before. */
  polls(times: readonly number[], isCount = true): this {
    const leases = [sampleLease(1, { remainingMs: 9_000, staged: true })];
    const snapshot = sampleSnapshot({ mode: "inline", leases, transactions: [] });
    for (const tookMs of times) {
      const requestKey = requestKeyOf(pollRequest(this.state, 0));
      const countMs = isCount ? tookMs : 0;
      const nowMs = this.state.nowMs + this.intervalMs + tookMs;
      this.dispatch({ kind: "polled", server: 0, snapshot, requestKey, nowMs, tookMs, countMs });
    }
    return this;
  }

  get intervalMs(): number {
    return intervalMs(this.state, focused(this.state));
  }
}

test("it says that it is counting, on every screen and in speech", () => {
  const driver = new CountingDriver().dispatch({ kind: "counting", server: 0 });
  expect(driver.screen).toMatch(/one +counting\n.*Counting: /);
  expect(screenReaderLines(driver.state)).toContain("Server one: counting.");
  expect(driver.type("3").screen).toContain("still counting");
  expect(driver.polls([900]).screen).not.toContain("counting");
  expect(driver.dispatch({ kind: "counting", server: 0 }).screen).toContain(
    "counting, data 0s old",
  );
});

test("a count that fails is over", () => {
  const failure = { code: "store_corrupt", detail: "damaged" };
  const driver = new CountingDriver().dispatch({ kind: "counting", server: 0 });
  driver.dispatch({ kind: "pollFailed", server: 0, failure, nowMs: driver.state.nowMs });
  expect(driver.screen).not.toMatch(/counting/i);
});

test("counts are paced unless --refresh is given, even with its default value", () => {
  const settingsWith = (...typed: string[]) =>
    dashboardSettings({ refresh: "2s" } as never, 250, new Set(typed));
  expect([settingsWith().pacesCounts, settingsWith("refresh").pacesCounts]).toEqual([true, false]);
});

test.for<[string, number[], number]>([
  ["a small directory", [800, 5, 25], 2_000],
  ["the first count alone", [3_000], 2_000],
  ["a single slow count", [5, 5, 900], 2_000],
  ["a large directory", [3_000, 250], 25_000],
  ["one that is twice as large", [3_000, 500], 50_000],
  ["one that was purged", [500, 500, 5], 2_000],
  ["a huge one", [9_000, 9_000], 120_000],
])("the pause after %s", ([, times, pauseMs]) => {
  expect(new CountingDriver().polls(times).intervalMs).toBe(pauseMs);
});

test("neither a slow server nor --refresh changes the interval", () => {
  expect(new CountingDriver().polls([500, 500], false).intervalMs).toBe(2_000);
  expect(new CountingDriver(false).polls([500, 500]).intervalMs).toBe(2_000);
});

test("a long pause is shown, leaves no gap in the plots, and calls no lease ended", () => {
  const driver = new CountingDriver().polls([500, 500, 9_000, 500]);
  const points = pointsOf(focused(driver.state).history, { namespace: "default", queue: "emails" });
  expect(points.slice(1).map(({ fromMs }) => fromMs)).toEqual(
    points.slice(0, -1).map(({ toMs }) => toMs),
  );
  driver.dispatch({ kind: "tick", nowMs: driver.state.nowMs + 30_000 });
  expect(driver.screen).toContain("every 50s, data 30s old");
  expect(driver.screen.match(/unknown|ended/g)).toEqual(["unknown", "unknown"]);
  expect(driver.type("5").screen).toContain("every 50s  read-only");
});
