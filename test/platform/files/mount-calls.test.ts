/** How many threads the calls on hung mounts get. Only the list of mounts is made up. */
import { setImmediate } from "node:timers/promises";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  callOnMount,
  hasRunningCalls,
  hungForMs,
  limitCallsIn,
  whileResponding,
} from "../../../src/platform/files/mount-calls.ts";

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
  expect(await threadsOf("/linked/a", true)).toBe(1);
  expect(await threadsOf("/linked/b", true)).toBe(0);
  expect(await threadsOf("/local", false)).toBe(10);
  expect(hasRunningCalls()).toBe(true);
});

test("a larger pool gives a mount more threads", async () => {
  vi.stubEnv("UV_THREADPOOL_SIZE", "16");
  expect(await threadsOf("/nfs/a", true)).toBe(8);
});

test("a mount counts as hung since its last progress, and never while idle", async () => {
  const now = vi.spyOn(performance, "now").mockReturnValue(1_000);
  limitCallsIn("/nfs/a", { isLog: true });
  expect(hungForMs("/nfs/a")).toBe(0);
  void callOnMount("/nfs/a/slow", () => outage.promise);
  now.mockReturnValue(4_000);
  const quick = callOnMount("/nfs/a/quick", async () => {});
  expect(hungForMs("/nfs/a")).toBe(3_000);
  await quick;
  expect(hungForMs("/nfs/a")).toBe(0);
  now.mockRestore();
});

test("a step that does not respond fails with the name of its store", async () => {
  const step = whileResponding("/nfs/a", () => outage.promise, 1);
  await expect(step).rejects.toThrow("store_unavailable: disk:///nfs/a did not respond");
});
