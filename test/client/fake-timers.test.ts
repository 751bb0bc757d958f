/** Programs use fake timers in their own tests; only the waits that they ask for follow those. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { afterEach, expect, test, vi } from "vitest";
import { openLockd } from "../../src/index.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { sleep } from "../../src/platform/real-timers.ts";
import { pause, unasked } from "../../src/ports/clock.ts";

afterEach(() => {
  vi.useRealTimers();
});

test("a lease is renewed while fake timers advance", async () => {
  vi.useFakeTimers();
  const lockd = await openLockd({ store: "mem://" });
  const lease = await lockd.acquire({ key: "k", owner: "w", ttlMs: 3_000, autoKeepAlive: true });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(lease.signal.aborted).toBe(false);
  await lease.release();
  await lockd.close();
});

test.for(["memory", "a directory"])(
  "calls in %s end while all timers stand still",
  async (store, { signal }) => {
    const program = path.join(import.meta.dirname, "mocked-timers-program.ts");
    const { stdout } = await promisify(execFile)(process.execPath, [program, store], { signal });
    expect(stdout).toBe("done\n");
  },
);

test("a wait that was asked for ends only when fake timers advance", async () => {
  vi.useFakeTimers();
  await using lockd = await openLockd({ store: "mem://" });
  const ended = vi.fn();
  const waiting = lockd.dequeue("q", { owner: "w", waitMs: 1_000 }).then(ended);
  await sleep(1_200);
  expect(ended).not.toHaveBeenCalled();
  while (ended.mock.calls.length === 0) await vi.advanceTimersByTimeAsync(1_000);
  await waiting;
});

test("an unasked pause ends once, by the fake timers or in real time", async () => {
  vi.useFakeTimers();
  const timers = unasked(new SystemClock());
  const run = vi.fn();
  timers.schedule(5, run).cancel();
  timers.schedule(5, run);
  vi.advanceTimersByTime(5);
  expect(run).toHaveBeenCalledOnce();
  await pause(timers, 10);
  expect(run).toHaveBeenCalledOnce();
  expect(vi.getTimerCount()).toBe(0);
});
