/** How many threads the calls on hung mounts get. Only the list of mounts is made up. */
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { unlessHung } from "../../../src/embedded/hung-mount.ts";
import { FileBlobs } from "../../../src/features/shared-log/storage/blobs/file-blobs.ts";
import {
  callOnMount,
  hasRunningCalls,
  limitCallsIn,
  whileResponding,
} from "../../../src/platform/files/mount-calls.ts";
import { storeDirectory } from "../../embedded/local-fixture.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { standsStill, until } from "../../support/until.ts";

vi.mock("../../../src/platform/files/mount-table.ts", async (original) => ({
  ...(await original<object>()),
  readMountInfo: () => "1 1 8:1 / / rw - ext4 /dev/a rw\n2 1 0:9 / /nfs rw - nfs4 nas:/ rw,hard",
}));

let outage: PromiseWithResolvers<void>;

beforeEach(() => {
  outage = Promise.withResolvers();
  vi.stubEnv("UV_THREADPOOL_SIZE", undefined);
});

afterEach(async () => {
  outage.resolve();
  await setImmediate();
  expect(hasRunningCalls()).toBe(false);
});

/** Begins ten calls that hang and then fail, and counts those that have got a thread. */
async function threadsOf(directory: string, isLog: boolean): Promise<number> {
  limitCallsIn(directory, { isLog });
  const call = vi.fn(() => outage.promise.then(() => Promise.reject(new Error("stale handle"))));
  for (let n = 0; n < 10; n += 1) callOnMount(`${directory}/log/${n}`, call).catch(() => {});
  await setImmediate();
  return call.mock.calls.length;
}

test("the stores on one mount share half of the pool, and all mounts leave a thread", async () => {
  expect(await threadsOf("/nfs/a", false)).toBe(2);
  expect(await threadsOf("/nfs/b", true)).toBe(0);
  expect(await callOnMount("/nfs-local/a", async () => "done")).toBe("done");
  expect(await threadsOf("/linked//a", true)).toBe(1);
  expect(await threadsOf("/linked/b", true)).toBe(0);
  expect(await threadsOf("/local", false)).toBe(10);
  expect(hasRunningCalls()).toBe(true);
});

test("a larger pool gives a mount more threads", async () => {
  vi.stubEnv("UV_THREADPOOL_SIZE", "16");
  expect(await threadsOf("/nfs/a", true)).toBe(4);
});

test("a mount hangs after ten seconds without progress, and never while it is idle", async () => {
  const clock = new ManualClock();
  limitCallsIn("/nfs/a", { isLog: true });
  await unlessHung({ clock, directory: "/nfs/a", afterMs: 0 }, async (hung) => {
    await clock.advance(60_000);
    void callOnMount("/nfs/a/slow", () => outage.promise);
    await clock.advance(9_000);
    await callOnMount("/nfs/a/quick", async () => {});
    await clock.advance(9_000);
    expect(hung.aborted).toBe(false);
    await clock.advance(3_000);
    expect(hung.reason).toMatchObject({ code: "store_unavailable", outcomeUnknown: true });
  });
});

test("a wait lasts for its whole time, in case the mount comes back", async () => {
  const clock = new ManualClock();
  await threadsOf("/nfs/a", true);
  await unlessHung({ clock, directory: "/nfs/a", afterMs: 60_000 }, async (hung) => {
    await clock.advance(60_000);
    expect(hung.aborted).toBe(false);
    await clock.advance(1_000);
    expect(hung.aborted).toBe(true);
  });
});

test("the time for which the event loop is blocked does not count against a mount", async () => {
  const step = async (): Promise<string> => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_200);
    return await sleep(1, "done");
  };
  expect(await whileResponding("/nfs/a", step, 1_100)).toBe("done");
});

test.for([
  [100_000, 2],
  [5_000_000, 1],
] as const)(
  "of uploads of %i bytes, %i run at once, and a frame passes them",
  async ([size, count]) => {
    const root = await storeDirectory();
    const blobs = new FileBlobs({ label: root, root, makeRoot: async () => {} });
    const open = vi.fn(async function* () {
      await outage.promise;
      yield Buffer.from("body");
    });
    const uploads = ["a", "b", "c", "d"].map((name) => blobs.create(name, { size, open }));
    expect(await blobs.create("frame", Buffer.from("frame"))).toMatchObject({ made: true });
    await until(() => open.mock.calls.length >= count);
    expect(await standsStill(() => open.mock.calls.length)).toBe(count);
    outage.resolve();
    for (const upload of uploads) expect(await upload).toMatchObject({ made: true });
  },
);

test("a step that does not respond fails with the name of its store", async () => {
  const step = whileResponding("/nfs/a", () => outage.promise, 1);
  await expect(step).rejects.toThrow("store_unavailable: disk:///nfs/a did not respond");
});
