/** `test/e2e/package.test.ts` also runs the examples of the manual, on the packed package. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LockdConfigError, LockdTimeoutError, startConsumers } from "../../src/index.ts";
import { openTestLockd, type TestOptions } from "../../src/testing/testing.ts";

const startMs = Date.UTC(2030, 0, 1);

async function opened(options: TestOptions = {}) {
  const { lockd, clock } = await openTestLockd({ now: startMs, ...options });
  onTestFinished(() => lockd.close());
  return { lockd, clock, elapsedMs: () => clock.now().getTime() - startMs };
}

test("a lease expires at its millisecond, unless it is renewed", async () => {
  const { lockd, clock } = await opened();
  await lockd.acquire("left", { ttlMs: 30_000 });
  await lockd.acquire("renewed", { ttlMs: 30_000, autoKeepAlive: true });
  await clock.advance(29_999);
  expect(await lockd.tryAcquire("left")).toMatchObject({ acquired: false });
  await clock.advance(1);
  expect(await lockd.tryAcquire("left")).toMatchObject({ acquired: true });
  await clock.advance(600_000);
  expect(await lockd.tryAcquire("renewed")).toMatchObject({ acquired: false });
});

test("a delayed message is retried at the same times in every run, and then is dead", async () => {
  const run = async () => {
    const { lockd, clock, elapsedMs } = await opened();
    const times: number[] = [];
    const handler = () => {
      times.push(elapsedMs());
      throw new Error("down");
    };
    startConsumers(lockd, [{ queue: "q", workers: 3, handler }]);
    await lockd.enqueue("q", "job", { delayMs: 60_000 });
    await clock.advance(60_000);
    expect(times).toEqual([60_000]);
    await clock.advance(365 * 86_400_000);
    return times;
  };
  const times = await run();
  expect(times).toHaveLength(5);
  expect(await run()).toEqual(times);
});

test("advance(0) handles all that is due, also what handlers commit in transactions", async () => {
  const { lockd, clock } = await opened();
  let count = 0;
  const handler = () =>
    lockd.transaction(async (tx) => {
      await tx.enqueue("second", "job");
    });
  startConsumers(lockd, [
    { queue: "first", workers: 8, handler },
    { queue: "second", workers: 8, handler: () => void count++ },
  ]);
  for (let at = 0; at < 100; at += 1) await lockd.enqueue("first", "job");
  await clock.advance(0);
  expect(count).toBe(100);
});

test("a handler is aborted at its limit", async () => {
  const { lockd, clock } = await opened();
  let reason: unknown;
  const slow = (signal: AbortSignal) => clock.sleep(3_600_000, signal).catch((e) => (reason = e));
  startConsumers(lockd, [
    { queue: "q", limitMs: 600_000, handler: async ({ signal }) => void (await slow(signal)) },
  ]);
  await lockd.enqueue("q", "job");
  await clock.advance(599_999);
  expect(reason).toBeUndefined();
  await clock.advance(1);
  expect(reason).toBeInstanceOf(LockdTimeoutError);
});

test("close ends although a handler hangs, and fake timers stop nothing", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const { lockd, clock } = await opened();
  const handler = vi.fn(() => new Promise<void>(() => {}));
  startConsumers(lockd, [{ queue: "q", handler }]);
  await lockd.enqueue("q", "job");
  await clock.advance(0);
  expect(handler).toHaveBeenCalledOnce();
  await lockd.close();
});

test("a wrong time is refused, and the clock stays", async () => {
  const { clock, elapsedMs } = await opened();
  for (const ms of [-1, 0.5, Number.NaN, Number.POSITIVE_INFINITY, "5s", undefined]) {
    await expect(clock.advance(ms as number)).rejects.toThrow(/advance takes whole milliseconds/);
  }
  expect(elapsedMs()).toBe(0);
  for (const now of ["tomorrow", 0, 1_700_000_000]) {
    await expect(openTestLockd({ now })).rejects.toThrow(LockdConfigError);
  }
});
