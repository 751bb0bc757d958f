/** Time limits that go by progress. */
import { PassThrough } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  type RequestProgress,
  withTimeouts,
} from "../../../../../src/features/shared-log/storage/blobs/request-timeouts.ts";

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
});
afterEach(() => void vi.useRealTimers());

/** A download that gets a byte every three seconds, `count` times, and then nothing. */
async function trickle(count: number) {
  const stream = new PassThrough();
  const run = { outcome: "", signal: AbortSignal.abort() };
  const send = (watch: RequestProgress): Promise<Buffer> => {
    run.signal = watch.signal;
    return watch.download(stream);
  };
  withTimeouts({}, send).catch((error: Error) => {
    run.outcome = error.message;
  });
  for (let sent = 0; sent < count; sent += 1) {
    stream.write("a");
    await vi.advanceTimersByTimeAsync(0);
    await vi.advanceTimersByTimeAsync(3_000);
  }
  return run;
}

test("a slow download goes on, and one that stands still is ended", async () => {
  const run = await trickle(5);
  expect([run.outcome, run.signal.aborted]).toEqual(["", false]);
  await vi.advanceTimersByTimeAsync(1_000);
  await vi.waitUntil(() => run.outcome);
  expect([run.outcome, run.signal.aborted]).toEqual(["no response for 4 s", true]);
});

test("no request lasts longer than ten minutes", async () => {
  expect((await trickle(201)).outcome).toBe("not finished after 10 minutes");
});

test("an abort ends a request that does not listen to it", async () => {
  const abort = new AbortController();
  const request = withTimeouts({ signal: abort.signal }, () => new Promise(() => {}));
  abort.abort("enough");
  await expect(request).rejects.toBe("enough");
  expect(vi.getTimerCount()).toBe(0);
});
