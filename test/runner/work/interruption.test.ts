/** The orders in which a process manager's signals can arrive, on a fake clock. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import { Interruption } from "../../../src/runner/work/interruption.ts";

vi.mock("node:timers/promises", () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
}));
beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** The command exits at 100 ms. `worker` and `watchdog` are the times of their signals. */
test.for([
  { code: 0, interrupted: false, knownAt: 102 },
  { code: 1, interrupted: false, knownAt: 102 },
  { code: 0, watchdog: 150, worker: 150, interrupted: false, knownAt: 102 },
  { code: 0, worker: 0, interrupted: false, knownAt: 502 },
  { code: 143, interrupted: false, knownAt: 602 },
  { code: 0, worker: 0, watchdog: 300, interrupted: true, knownAt: 302 },
  { code: 0, watchdog: 0, worker: 900, interrupted: true, knownAt: 902 },
  { code: 0, watchdog: 101, worker: 101, interrupted: true, knownAt: 102 },
  { code: 130, watchdog: 300, worker: 400, interrupted: true, knownAt: 402 },
  { code: 0, hangs: true, interrupted: false, knownAt: 102 },
  { code: 0, hangs: true, worker: 0, interrupted: true, knownAt: 502 },
])("%j", async (story) => {
  const watchdog = { signals: 7, catchUp: async () => story.hangs !== true };
  const interruption = new Interruption(watchdog as Watchdog);
  const startedAt = performance.now();
  if (story.worker !== undefined) setTimeout(() => interruption.noteWorkerSignal(), story.worker);
  if (story.watchdog !== undefined) setTimeout(() => watchdog.signals++, story.watchdog);
  await vi.advanceTimersByTimeAsync(100);
  const known = interruption.check(story.code).then((is) => [is, performance.now() - startedAt]);
  await vi.runAllTimersAsync();
  expect(await known).toEqual([story.interrupted, story.knownAt]);
});
