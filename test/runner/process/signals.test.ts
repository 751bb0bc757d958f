import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SignalWatch, type WatchOptions } from "../../../src/runner/process/signals.ts";

let watch: SignalWatch;
beforeEach(() => vi.useFakeTimers());
afterEach(() => {
  watch.stop();
  vi.runAllTimers();
  vi.useRealTimers();
});

/** The signals that are reported when each is sent so many milliseconds after the last. */
function reported(sent: readonly [number, NodeJS.Signals][], options?: WatchOptions): string[] {
  const seen: string[] = [];
  const names = ["SIGQUIT", "SIGTERM", "SIGHUP", "SIGUSR2"] as const;
  watch = new SignalWatch(names, (name) => seen.push(name), options);
  for (const [afterMs, name] of sent) {
    vi.advanceTimersByTime(afterMs);
    process.emit(name, name);
  }
  return seen;
}

const burst: [number, NodeJS.Signals][] = [
  [0, "SIGQUIT"],
  [10, "SIGQUIT"],
  [1, "SIGHUP"],
  [1, "SIGTERM"],
  [400, "SIGHUP"],
];

test("signals that come at once are one request, a later one is another", () => {
  expect(reported(burst)).toEqual(["SIGQUIT", "SIGHUP"]);
});

test("a command gets each kind of them once, except for a SIGHUP that comes along", () => {
  expect(reported(burst, { separatesKinds: true })).toEqual(["SIGQUIT", "SIGTERM", "SIGHUP"]);
});

test("holding a key down does not count as a single request forever", () => {
  expect(reported(Array.from({ length: 20 }, () => [30, "SIGQUIT"]))).toHaveLength(5);
});

test("signals that are no request to end all count", () => {
  expect(reported(Array.from({ length: 2 }, () => [0, "SIGUSR2"]))).toHaveLength(2);
});

test("a duplicate does not hit a process that has already stopped watching", () => {
  const before = process.listenerCount("SIGQUIT");
  reported([[0, "SIGQUIT"]]);
  watch.stop();
  expect(process.listenerCount("SIGQUIT")).toBe(before + 1);
  vi.runAllTimers();
  expect(process.listenerCount("SIGQUIT")).toBe(before);
});
