/** The signals that a command's process group gets around its deadline. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { pollMs, WatchedGroup } from "../../../src/runner/fencing/deadline-thread.ts";

const group = 4_000;
let signals: string[];
let groupExists: boolean;
let watched: WatchedGroup;

beforeEach(() => {
  vi.useFakeTimers({ now: 0 });
  signals = [];
  groupExists = true;
  vi.spyOn(process, "kill").mockImplementation((target, signal) => {
    if (!groupExists || target !== -group) throw new Error("no such process");
    if (typeof signal === "string") signals.push(signal);
    return true;
  });
  watched = new WatchedGroup({ nowMs: () => Date.now() });
  watched.watch({ group, killAt: 1_100 });
});

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test("a group is paused at its latest deadline", () => {
  watched.watch({ group, killAt: 2_100 });
  vi.advanceTimersByTime(2_099);
  expect(signals).toEqual([]);
  vi.advanceTimersByTime(1);
  expect(signals).toEqual(["SIGSTOP"]);
});

test("a deadline that passes while the machine sleeps is noticed", () => {
  vi.setSystemTime(5_000);
  vi.advanceTimersByTime(pollMs);
  expect(signals).toEqual(["SIGSTOP"]);
});

test("a renewal that arrives late resumes the group", () => {
  vi.advanceTimersByTime(1_100);
  watched.watch({ group, killAt: 9_000 });
  vi.advanceTimersByTime(1_000);
  expect(signals).toEqual(["SIGSTOP", "SIGCONT"]);
});

test("a command that has ended gets no signal", () => {
  watched.watch(undefined);
  vi.advanceTimersByTime(9_000);
  expect(signals).toEqual([]);
});

test("another program that reuses the group's id gets no signal", () => {
  groupExists = false;
  vi.advanceTimersByTime(pollMs);
  groupExists = true;
  watched.watch({ group, killAt: 2_000 });
  vi.advanceTimersByTime(9_000);
  expect(signals).toEqual([]);
});
