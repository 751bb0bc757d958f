import { expect, onTestFinished, test, vi } from "vitest";
import { Dashboard, framesPerSecondMax } from "../../src/tui/dashboard.ts";
import { initialState } from "../../src/tui/view-model/state.ts";
import { sampleNowMs } from "./support/sample-data.ts";

test("a burst of changes does not exceed the frame rate", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const size = { columns: 80, rows: 23 };
  const options = { labels: ["one"], writable: false, refreshMs: 2_000, size };
  const made = new Dashboard(initialState({ ...options, nowMs: sampleNowMs }), () => {});
  let drawn = 0;
  made.subscribe(() => {
    drawn += 1;
  });
  for (let ms = 0; ms < 1_000; ms += 1) {
    made.dispatch({ kind: "tick", nowMs: sampleNowMs + 1_000 * ms });
    vi.advanceTimersByTime(1);
  }
  expect(drawn).toBeGreaterThanOrEqual(framesPerSecondMax);
  expect(drawn).toBeLessThanOrEqual(framesPerSecondMax + 1);
});
