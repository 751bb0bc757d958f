import { describe, expect, test } from "vitest";
import {
  giveUp,
  type RetryPolicy,
  retry,
  retryAfter,
  retryAtOnce,
  retryStream,
  StreamEnded,
} from "../../../src/client/retry/retry.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";

const failUntil = (last: number) => async (number: number) => {
  if (number < last) throw new Error(`failure ${number}`);
  return number;
};

describe("retry", () => {
  test("pauses as long as the policy says", async () => {
    const clock = new ManualClock();
    const policy: RetryPolicy = (_error, failures) => retryAfter(failures * 100);
    const results: number[] = [];
    void retry(failUntil(3), { clock, policy }).then((result) => results.push(result));
    await clock.advance(299);
    expect(results).toEqual([]);
    await clock.advance(1);
    expect(results).toEqual([3]);
  });

  test("rejects with the error that the policy chooses", async () => {
    const policy: RetryPolicy = (cause, failures) =>
      failures < 2 ? retryAtOnce : giveUp(new Error("enough", { cause }));
    const retrying = retry(failUntil(9), { clock: new ManualClock(), policy });
    await expect(retrying).rejects.toMatchObject({ cause: { message: "failure 2" } });
  });

  test("ends a pause with the reason of an abort", async () => {
    const clock = new ManualClock();
    const abort = new AbortController();
    const options = { clock, signal: abort.signal, policy: () => retryAfter(100) };
    const retrying = retry(failUntil(2), options);
    await settled();
    abort.abort(new Error("stop"));
    await expect(retrying).rejects.toThrow("stop");
    expect(clock.scheduled).toBe(0);
  });
});

describe("retryStream", () => {
  const clock = new ManualClock();

  test("reopens a stream that fails, and counts failures since the last item", async () => {
    const streams = [["a"], [], ["b"], ["c"]];
    async function* open() {
      yield* streams.shift() ?? [];
      if (streams.length > 0) throw new Error("cut");
    }
    const seen: unknown[] = [];
    const policy: RetryPolicy = (_error, failures) => {
      seen.push(failures);
      return retryAtOnce;
    };
    for await (const item of retryStream(open, { clock, policy })) seen.push(item);
    expect(seen).toEqual(["a", 1, 2, "b", 1, "c"]);
  });

  test("asks the policy about the end of an endless stream", async () => {
    const items = retryStream(async function* () {}, { clock, policy: giveUp, endless: true });
    await expect(items.next()).rejects.toBeInstanceOf(StreamEnded);
  });

  test("closes the stream when its reader stops", async () => {
    let isClosed = false;
    async function* open() {
      try {
        yield* ["a", "b"];
      } finally {
        isClosed = true;
      }
    }
    for await (const _item of retryStream(open, { clock, policy: giveUp })) break;
    expect(isClosed).toBe(true);
  });
});
