/** A consumer is told that there is no message only if none is ready. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { BatchMessage } from "../../../src/api/message-batch.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const request = { queue, owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 600 };

function fixture(exclusive: boolean) {
  const clock = new ManualClock();
  const store = new ScriptedStore({ exclusive });
  const start = () => {
    const { engine } = testEngine({ store, clock, random: systemRandom() });
    onTestFinished(() => engine.close());
    return engine.queues;
  };
  const queues = start();
  const put = async (length: number, options: Partial<BatchMessage> = {}) => {
    const messages = Array.from({ length }, () => ({ payload: Buffer.from("x"), ...options }));
    return (await queues.enqueueMany({ queue, messages })).messages.map((one) => one.messageId);
  };
  /** @returns the id of a ready message behind so many expired ones */
  const behindExpired = async (count: number, options: Partial<BatchMessage> = {}) => {
    for (let left = count; left > 0; left -= 100) {
      await put(Math.min(left, 100), { ...options, ttlMs: 1_000 });
    }
    await clock.advance(2_000);
    return (await put(1, options))[0];
  };
  /** Runs the timers that are due until the call has ended, without letting time pass. */
  const finish = async <Result>(call: Promise<Result>): Promise<Result> => {
    let hasEnded = false;
    void Promise.allSettled([call]).then(() => (hasEnded = true));
    for (let turns = 0; turns < 1_000 && !hasEnded; turns += 1) await clock.advance(0);
    expect(hasEnded).toBe(true);
    return call;
  };
  const slowWrites = (ms: number) => {
    const apply = store.apply.bind(store);
    vi.spyOn(store, "apply").mockImplementation((batch) => {
      clock.work(ms);
      return apply(batch);
    });
  };
  return { clock, store, queues, start, put, behindExpired, finish, slowWrites };
}

describe.each([
  ["the only writer", true],
  ["one of several writers", false],
])("%s", (_name, exclusive) => {
  describe.each([{}, { group: "g" }, { priority: 1 }])("behind expired messages %j", (options) => {
    test.each([{}, { pageSize: 5 }, { withState: true }, { waitSeconds: 1 }])(
      "a dequeue %j gets the ready one, however long their removal takes",
      async (taking) => {
        const { start, behindExpired, finish, slowWrites } = fixture(exclusive);
        const messageId = await behindExpired(400, options);
        slowWrites(100);
        const page = await finish(start().dequeue({ ...request, ...taking }));
        expect(page).toMatchObject([{ messageId }]);
      },
    );

    test("a waiting consumer needs no poll", async () => {
      const { start, behindExpired, finish } = fixture(exclusive);
      const messageId = await behindExpired(400, options);
      const page = await finish(start().dequeue({ ...request, waitSeconds: 0 }));
      expect(page).toMatchObject([{ messageId }]);
    });

    test("removals that keep failing end the dequeue with the store's error", async () => {
      const { store, start, behindExpired, finish } = fixture(exclusive);
      await behindExpired(400, options);
      vi.spyOn(store, "apply").mockRejectedValue(new StoreFailure("full", "full"));
      await expect(finish(start().dequeue(request))).rejects.toMatchObject({ code: "store_full" });
    });
  });

  test("removals that fail now and then do not end the dequeue", async () => {
    const { store, start, behindExpired, finish } = fixture(exclusive);
    const messageId = await behindExpired(2_000, { priority: 1 });
    const failure = new StoreFailure("full", "full");
    // Each stretch of failures covers a whole round of removals.
    for (let writes = 0; writes < 1_800; writes += 1) {
      store.scripts.push(writes % 200 < 150 ? { kind: "fail", failure } : { kind: "work" });
    }
    expect(await finish(start().dequeue(request))).toMatchObject([{ messageId }]);
  });

  test("a shutdown ends a dequeue that waits for removals", async () => {
    const { store, clock, behindExpired, finish } = fixture(exclusive);
    await behindExpired(400);
    const { engine } = testEngine({ store, clock, random: systemRandom() });
    onTestFinished(() => engine.close());
    store.scripts.push({ kind: "after", rival: async () => engine.beginDrain(60_000) });
    const call = engine.queues.dequeue(request);
    await expect(finish(call)).rejects.toMatchObject({ code: "shutdown_draining" });
  });

  test("a failed removal that hides nothing fails no dequeue", async () => {
    const { store, queues, clock, put, finish } = fixture(exclusive);
    await put(1, { ttlMs: 1_000 });
    await clock.advance(2_000);
    vi.spyOn(store, "apply").mockRejectedValue(new StoreFailure("full", "full"));
    await expect(finish(queues.dequeue(request))).rejects.toMatchObject({ code: "waiting" });
  });

  test("messages whose deliveries are used up hide no ready one", async () => {
    const { queues, clock, put, finish } = fixture(exclusive);
    for (const _ of await put(200, { maxDeliveries: 1 })) await queues.dequeue(request);
    await clock.advance(700_000);
    const [messageId] = await put(1);
    expect(await finish(queues.dequeue(request))).toMatchObject([{ messageId }]);
  });

  test("a subscription with a full window does not end at expired messages", async () => {
    const { queues, put, behindExpired, finish } = fixture(exclusive);
    await put(1);
    const messageId = await behindExpired(400);
    const deliveries = (await queues.subscribe(request))[Symbol.asyncIterator]();
    const first = await deliveries.next();
    const second = deliveries.next();
    await settled();
    await queues.ack(identityOf(first.value));
    expect((await finish(second)).value).toMatchObject({ messageId });
  });

  test.each([-1, 0])("a timer aborts removals, with waitSeconds %i", async (waitSeconds) => {
    const { store, queues, clock, behindExpired, finish, slowWrites } = fixture(exclusive);
    await behindExpired(1_000);
    slowWrites(10);
    const caller = new AbortController();
    clock.schedule(10, () => caller.abort(new Error("too late")));
    const call = queues.dequeue({ ...request, waitSeconds }, { signal: caller.signal });
    await expect(finish(call)).rejects.toThrow("too late");
    expect(store.objects.size).toBeGreaterThan(500);
  });
});

test("slow reads do not end a dequeue whose candidates go to another process", async () => {
  const { store, clock, queues, start, put, finish } = fixture(false);
  const ids = await put(10, { priority: 1 });
  const scan = store.scan.bind(store);
  vi.spyOn(store, "scan").mockImplementation((...given) => {
    clock.work(3_000);
    return scan(...given);
  });
  for (let losses = 0; losses < 3; losses += 1) {
    store.scripts.push({ kind: "after", rival: () => queues.dequeue(request) }, { kind: "work" });
  }
  expect(await finish(start().dequeue(request))).toMatchObject([{ messageId: ids[3] }]);
});
