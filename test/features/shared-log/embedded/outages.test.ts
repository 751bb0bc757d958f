/** A process without a server says when its store stops responding, and when it is back. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { OutageWatch } from "../../../../src/features/shared-log/embedded/outage-watch.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";
import { until } from "../../../support/until.ts";

/** Returns a function that disturbs the reads of two calls for a time, and returns the notices. */
async function program(label: string) {
  const clock = new ManualClock();
  const blobs = Object.assign(new MemoryBlobs(() => Date.now()), { label });
  const notices: string[] = [];
  const retry = { attempts: Infinity, baseDelayMs: 1, maxDelayMs: 1, multiplier: 1 };
  const onNotice = (text: string): void => void notices.push(text);
  const log = { ports: { blobs, retry } };
  const lockd = new LocalLockd({ store: "aws://never-asked", clock, log, onNotice });
  onTestFinished(() => lockd.close());
  await lockd.status({ key: "k" });
  return async (reads: "fail" | "hang" | "deny", ms: number): Promise<string[]> => {
    const over = Promise.withResolvers<void>();
    const get = vi.spyOn(blobs, "get").mockImplementation(async (name) => {
      if (reads === "fail") throw new StoreFailure("unavailable", "refused");
      if (reads === "deny") throw new StoreFailure("failed", "denied");
      return await over.promise.then(() => blobs.get(name));
    });
    const calls = Promise.all(["a", "b"].map((key) => lockd.status({ key })));
    const ended = reads === "deny" ? expect(calls).rejects.toThrow("denied") : calls;
    await until(() => get.mock.calls.length > (reads === "fail" ? 1 : 0));
    await clock.advance(ms);
    get.mockRestore();
    over.resolve();
    await ended;
    await clock.advance(10_000);
    return notices.splice(0).map((text) => text.replace(/ at \S+Z/, ""));
  };
}

test("each outage is reported once, and so is its end", async () => {
  const disturb = await program("s3://b");
  const lines = [
    "s3://b is unavailable, and lockd keeps trying: refused",
    "s3://b is available again",
  ];
  expect(await disturb("fail", 9_000)).toEqual(lines);
  expect(await disturb("fail", 60_000)).toEqual(lines);
});

test("neither a brief failure nor a slow transfer is an outage", async () => {
  const disturb = await program("s3://b");
  expect(await disturb("fail", 5_000)).toEqual([]);
  expect(await disturb("hang", 60_000)).toEqual([]);
});

test("a hung mount is reported before its request fails", async () => {
  const disturb = await program("disk:///mnt");
  expect(await disturb("hang", 9_000)).toHaveLength(2);
});

test("a process says when it goes on with a longer log that has replaced its own", async () => {
  const onNotice = vi.fn();
  const storeWith = async (keys: readonly string[]) => {
    const blobs = new MemoryBlobs(() => Date.now());
    const log = { ports: { blobs } };
    const lockd = new LocalLockd({ store: "aws://never-asked", log, onNotice });
    onTestFinished(() => lockd.close());
    for (const key of keys) await lockd.acquire({ key, owner: "w", blockSeconds: -1 });
    return { blobs, lockd };
  };
  const { blobs, lockd } = await storeWith(["a"]);
  const longer = await storeWith(["b", "c", "d"]);
  for (const [name, object] of longer.blobs.objects) blobs.objects.set(name, object);
  await expect(lockd.status({ key: "b" })).rejects.toMatchObject({ code: "store_corrupt" });
  await lockd.describe({ key: "b" });
  await lockd.describe({ key: "c" });
  expect(onNotice.mock.calls).toEqual([[expect.stringContaining("been replaced"), true]]);
});

test("an error that reaches the caller is not taken for a hung mount", async () => {
  const disturb = await program("disk:///mnt");
  expect(await disturb("deny", 9_000)).toEqual([]);
});

test("a timer that fires late, as in a suspended process, gives no warning", () => {
  const schedule = vi.fn((_delayMs: number, _run: () => void) => ({ cancel() {} }));
  const say = vi.fn();
  const watch = new OutageWatch({ schedule }, say);
  watch.responded("s3://b");
  watch.suspect("s3://b", "refused");
  schedule.mock.calls[0]?.[1]();
  watch.responded("s3://b");
  expect(say).not.toHaveBeenCalled();
});
