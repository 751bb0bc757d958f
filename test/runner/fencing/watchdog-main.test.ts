/** The watchdog together with its thread, on a fake clock and without real processes. */
import { EventEmitter } from "node:events";
import { Socket } from "node:net";
import { type MessagePort, Worker } from "node:worker_threads";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { LeaseClock } from "../../../src/platform/lease-clock.ts";
import { pauseAtDeadlines } from "../../../src/runner/fencing/deadline-thread.ts";
import type { WatchdogMessage } from "../../../src/runner/fencing/watchdog.ts";
import { hasProc, processTable } from "../../../src/runner/process/process-table.ts";

vi.mock("node:worker_threads", () => ({ Worker: vi.fn(), parentPort: null }));
vi.mock("node:os", () => ({ uptime: () => 0 }));
vi.mock("node:perf_hooks", () => ({ performance: { now: () => Date.now() } }));
vi.mock("../../../src/runner/process/process-table.ts", () => ({
  hasProc: vi.fn(),
  exists: () => true,
  processTable: vi.fn(),
  startTimeOf: () => 7,
  environmentsOf: () => new Map(),
}));
// Without kills, every SIGSTOP comes from the thread.
vi.mock("../../../src/runner/process/process-tree.ts", async (original) => ({
  ...(await original<object>()),
  killTree: () => [],
}));

let input: Socket;
let signals: string[];
let threads: FakeThread[];

class FakeThread extends EventEmitter {
  constructor() {
    super();
    threads.push(this);
    pauseAtDeadlines(this as unknown as MessagePort, new LeaseClock());
  }

  postMessage(message: unknown): void {
    this.emit("message", message);
  }
}

function send(pid: number, changes: Partial<WatchdogMessage> = {}): void {
  const lease = { leaseId: String(pid), scope: "group", pid, graceMs: 500, killAt: 1_000 };
  input.emit("data", `${JSON.stringify({ ...lease, sleptMs: 0, ...changes })}\n`);
}

beforeEach(async () => {
  input = new Socket();
  signals = [];
  threads = [];
  vi.useFakeTimers({ now: 0 });
  vi.mocked(hasProc).mockReturnValue(false);
  vi.mocked(processTable).mockReturnValue([]);
  vi.mocked(Worker).mockImplementation(FakeThread as unknown as typeof Worker);
  vi.spyOn(process, "stdin", "get").mockReturnValue(input as typeof process.stdin);
  vi.spyOn(process, "on").mockReturnThis();
  vi.spyOn(process, "kill").mockImplementation((target, signal) => {
    if (signal !== 0) signals.push(`${signal} ${target}`);
    return true;
  });
  vi.resetModules();
  await import("../../../src/runner/fencing/watchdog-main.ts");
});

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test("without /proc, a single command is paused at its deadline", () => {
  send(41);
  vi.advanceTimersByTime(1_000);
  expect(signals).toEqual(["SIGSTOP -41"]);
});

test("with /proc, the thread starts with the second command and pauses both", () => {
  vi.mocked(hasProc).mockReturnValue(true);
  send(41);
  expect(threads).toEqual([]);
  send(42);
  vi.advanceTimersByTime(1_000);
  expect(signals).toEqual(["SIGSTOP -41", "SIGSTOP -42"]);
});

test("the next deadline replaces a thread that has failed", () => {
  send(41);
  threads[0]?.emit("error", new Error("out of memory"));
  send(41, { killAt: 2_000 });
  expect(threads).toHaveLength(2);
});

test("the thread counts the time that the runner has slept", () => {
  send(41, { sleptMs: 1_000 });
  expect(signals).toEqual(["SIGSTOP -41"]);
});

test.each([{ killAt: 9_000 }, { isOver: true }])("%o cancels the earlier deadline", (changes) => {
  send(41);
  send(41, changes);
  vi.advanceTimersByTime(2_000);
  expect(signals).toEqual([]);
});

test.each([
  { nowMs: 999, expected: ["SIGTERM -41", "SIGCONT -41"] },
  { nowMs: 1_000, expected: ["SIGTERM -41", "SIGSTOP -41"] },
])("an orphan is resumed only before its deadline: at $nowMs ms", ({ nowMs, expected }) => {
  send(41);
  vi.setSystemTime(nowMs);
  input.emit("end");
  expect(signals).toEqual(expected);
});

function groupLeader(pid: number, parent: number, startTime = 7) {
  const session = parent === 1 ? pid : parent;
  return { pid, parent, group: pid, session, startTime, name: "sh", zombie: false, blocked: false };
}

test("the first kill finds the further groups of all commands, but not of a reused id", () => {
  const reused = [groupLeader(43, 1, 8), groupLeader(53, 43, 8)];
  vi.mocked(processTable).mockReturnValueOnce([groupLeader(42, 1), groupLeader(52, 42), ...reused]);
  send(41);
  for (const pid of [42, 43]) send(pid, { killAt: 1_100 });
  vi.advanceTimersByTime(1_099);
  expect(signals).toEqual(["SIGSTOP -41"]);
  vi.advanceTimersByTime(1);
  expect(signals).toContain("SIGSTOP -52");
  expect(signals).not.toContain("SIGSTOP -53");
});

test("an overdue orphan's further group is paused first, and stays paused", () => {
  vi.mocked(processTable).mockReturnValue([groupLeader(41, 1), groupLeader(51, 41)]);
  send(41);
  vi.setSystemTime(1_000);
  input.emit("end");
  expect(signals.slice(0, 4)).toEqual(["SIGSTOP -41", "SIGSTOP -51", "SIGTERM -41", "SIGTERM 51"]);
  expect(signals).not.toContain("SIGCONT 51");
});
