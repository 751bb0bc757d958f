/** `--limit`, by the order of what is done to a scripted command. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { CleanupOptions } from "../../../src/runner/process/child-process.ts";
import type { ProcessEntry } from "../../../src/runner/process/process-tree.ts";
import { LimitedChild } from "../../../src/runner/run/time-limit.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function limited() {
  const done: string[] = [];
  const exit = Promise.withResolvers<number>();
  const left = [{ pid: 7, name: "job" } as ProcessEntry];
  const command = {
    ended: exit.promise,
    terminate: () => void done.push("TERM"),
    kill: () => void done.push("KILL"),
    survivors: () => left,
    cleanUp: async ({ all }: CleanupOptions) => void done.push(all() ? "clear all" : "clear"),
  };
  const output: string[] = [];
  const limit = { ms: 600_000, text: "10m", graceMs: 60_000 };
  const child = new LimitedChild(command, limit, (text) => void output.push(text));
  void child.ended.then(() => child.cleanUp({ all: () => false } as CleanupOptions));
  return { child, done, output, left, exit: exit.resolve };
}

test("a command that ends in time is left alone", async () => {
  const { child, done, exit } = limited();
  await vi.advanceTimersByTimeAsync(599_999);
  exit(0);
  await vi.advanceTimersByTimeAsync(100_000);
  expect([child.isOver, done]).toEqual([false, ["clear"]]);
});

test.each([
  { ends: true, steps: ["TERM", "clear all"] },
  { ends: false, steps: ["TERM", "KILL", "clear all"] },
])("what a script started has the grace, too; it ends: $ends", async ({ ends, steps }) => {
  const { child, done, left, exit } = limited();
  await vi.advanceTimersByTimeAsync(600_000);
  exit(0);
  await vi.advanceTimersByTimeAsync(59_000);
  expect(done).toEqual(["TERM"]);
  if (ends) left.pop();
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
