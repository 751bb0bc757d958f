/** When a finished command ends its process although a file call hangs. */
import { expect, onTestFinished, test, vi } from "vitest";
import { exitDespiteHungCalls } from "../../src/cli/exit.ts";
import { callOnMount } from "../../src/platform/files/mount-calls.ts";

test("a slow reader gets the whole output first", () => {
  const outage = Promise.withResolvers<void>();
  onTestFinished(() => {
    outage.resolve();
    vi.useRealTimers();
    vi.restoreAllMocks();
  });
  vi.useFakeTimers();
  vi.spyOn(process, "once").mockReturnValue(process);
  const exit = vi.spyOn(process, "exit").mockReturnValue(undefined as never);
  const stdout = { writableLength: 1 };
  vi.spyOn(process, "stdout", "get").mockReturnValue(stdout as typeof process.stdout);
  void callOnMount("/hung/file", () => outage.promise);

  exitDespiteHungCalls();
  vi.advanceTimersByTime(60_000);
  expect(exit).not.toHaveBeenCalled();
  stdout.writableLength = 0;
  vi.advanceTimersByTime(60_000);
  expect(exit).toHaveBeenCalled();
});
