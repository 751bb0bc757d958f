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

test("under a rate the clock keeps whole milliseconds, and forwarded messages arrive", async () => {
  const { lockd, clock } = await opened();
  await lockd.queues.setRate("in", "7/s");
  const arrivals: number[] = [];
  const forward = async () => void (await lockd.enqueue("out", "job", { delayMs: 1_000 }));
  startConsumers(lockd, [
    { queue: "in", handler: forward },
    { queue: "out", handler: () => void arrivals.push(clock.now().getTime() - startMs) },
  ]);
  await lockd.enqueueMany("in", Array(4).fill({ payload: "job" }));
  await clock.advance(10_000);
  expect(arrivals).toEqual([1_000, 1_126, 1_272, 1_418]);
});

test.each([10, 100_000])("a program may change the %i bytes that it has read", async (size) => {
  const { lockd } = await opened();
  const text = JSON.stringify({ a: "x".repeat(size) });
  const lease = await lockd.acquire("key");
  await lease.attachments.attach({ name: "file", body: text });
  await lease.updateAndRelease(text);
  await lockd.enqueue("q", text, { attributes: { user: { id: 1 } } });
  const payload = async () => {
    const message = await lockd.dequeue("q", { owner: "w", waitMs: 0 });
    if (message === null) throw new Error("no message");
    expect(message.attributes).toEqual({ user: { id: 1 } });
    Object.assign(message.attributes.user as object, { id: 2 });
    await message.defer();
    return message.payload;
  };
  const file = () => lockd.publicAttachments("key").retrieve({ name: "file" });
  for (const open of [payload, file, () => lockd.get("key")]) {
    (await (await open()).bytes()).fill(0);
    for await (const chunk of (await open()).stream()) chunk.fill(0);
    expect(await (await open()).text()).toBe(text);
  }
});
