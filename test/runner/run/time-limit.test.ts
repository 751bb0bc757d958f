/** `--limit`, by the order of what is done to a scripted command. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { CleanupOptions } from "../../../src/runner/process/child-process.ts";
import type { ProcessEntry } from "../../../src/runner/process/process-entry.ts";
import { LimitedChild } from "../../../src/runner/run/time-limit.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function limited({ hasRequiredLeftovers = false } = {}) {
  const done: string[] = [];
  const exit = Promise.withResolvers<number>();
  const leftovers = Promise.withResolvers<void>();
  const command = {
    ended: exit.promise,
    hasRequiredLeftovers,
    terminate: () => void done.push("TERM"),
    kill: () => void done.push("KILL"),
    survivors: () => [{ pid: 7, name: "job" } as ProcessEntry],
    cleanUp: () => leftovers.promise,
  };
  const output: string[] = [];
  const limit = { ms: 600_000, text: "10m", graceMs: 60_000 };
  const child = new LimitedChild(command, limit, (text) => void output.push(text), "");
  void child.ended.then(() => child.cleanUp({} as CleanupOptions));
  return { child, done, output, exit: exit.resolve, endLeftovers: leftovers.resolve };
}

test("a command that ends in time is left alone", async () => {
  const { child, done, exit, endLeftovers } = limited({ hasRequiredLeftovers: true });
  await vi.advanceTimersByTimeAsync(599_999);
  exit(0);
  endLeftovers();
  await vi.advanceTimersByTimeAsync(100_000);
  expect([child.isOver, done]).toEqual([false, []]);
});

test.each([
  { hasRequiredLeftovers: false, steps: [] },
  { hasRequiredLeftovers: true, steps: ["TERM", "KILL"] },
])("leftovers reach the limit only with --linger: $hasRequiredLeftovers", async (row) => {
  const { child, done, exit } = limited(row);
  await vi.advanceTimersByTimeAsync(599_999);
  exit(0);
  await vi.advanceTimersByTimeAsync(100_000);
  expect([child.isOver, done]).toEqual([row.hasRequiredLeftovers, row.steps]);
});

test.each([
  { ends: true, steps: ["TERM"] },
  { ends: false, steps: ["TERM", "KILL"] },
])("what a script started has the grace, too; it ends: $ends", async ({ ends, steps }) => {
  const { child, done, exit, endLeftovers } = limited();
  await vi.advanceTimersByTimeAsync(600_000);
  exit(0);
  await vi.advanceTimersByTimeAsync(59_000);
  expect(done).toEqual(["TERM"]);
  if (ends) endLeftovers();
  await vi.advanceTimersByTimeAsync(5_000);
  expect([child.isOver, done]).toEqual([true, steps]);
});

test("a command that survives SIGKILL is named, and not called killed", async () => {
  const { output } = limited();
  await vi.advanceTimersByTimeAsync(700_000);
  expect(output.slice(1)).toEqual([
    expect.stringMatching(/killing it$/),
    expect.stringMatching(/process 7 .*the lease is kept/),
  ]);
});
