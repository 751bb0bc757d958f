/** Programs use fake timers in their own tests; leases work under them. */
import { afterEach, expect, test, vi } from "vitest";
import { openLockd } from "../../src/index.ts";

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
