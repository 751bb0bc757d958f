/** Calls that must end while no timer of the program runs. Each throws if its result is wrong. */
import assert from "node:assert/strict";
import type * as Library from "../../src/index.ts";
import { realTimer, sleep } from "../../src/platform/real-timers.ts";

interface Setting {
  readonly library: typeof Library;
  readonly lockd: Library.Lockd;
  /** A second client of a directory; in memory, the same client. */
  readonly other: Library.Lockd;
}

const jobs = (length: number) => Array.from({ length }, () => ({ payload: {} }));

export const unaskedWaits: Record<string, (setting: Setting) => Promise<void>> = {
  async "scans of many delayed jobs"({ lockd, other }) {
    await lockd.enqueueMany("q", jobs(3_000), { delayMs: 3_600_000 });
    await lockd.enqueue("q", "ready");
    assert.ok(await other.dequeue("q", { owner: "w", waitMs: 0 }));
    assert.equal((await Array.fromAsync(lockd.queues.list())).length, 1);
    assert.equal((await Array.fromAsync(lockd.queues.peek("q"))).length, 3_001);
    await lockd.observation.overview();
    await lockd.queues.purgeMessages("q");
  },
  async "a query"({ lockd }) {
    await Promise.all(jobs(300).map((_job, n) => lockd.modify(`k${n}`, () => ({ n }))));
    await lockd.flushIndex();
    assert.equal((await Array.fromAsync(lockd.queryAll({ lql: "/n>=100" }))).length, 200);
  },
  async "a pause and a rate"({ lockd }) {
    await lockd.queues.pause("q");
    await lockd.queues.setRate("q", "10/s");
  },
  async "a batch that is not full"({ lockd }) {
    await lockd.enqueue("q", "only");
    assert.equal((await lockd.dequeueBatch("q", { owner: "w", pageSize: 5 })).length, 1);
  },
  async "a dequeue of jobs that are gone"({ lockd, other }) {
    await lockd.enqueueMany("q", jobs(200));
    await lockd.dequeue("q", { owner: "w", waitMs: 0 });
    await other.queues.purgeMessages("q");
    assert.equal(await lockd.dequeue("q", { owner: "w", waitMs: 0 }), null);
  },
  async "changes of one key"({ lockd, other }) {
    const clients = [lockd, other, lockd, other];
    await Promise.all(clients.map((client) => client.modify("k", (n = 0) => n + 1)));
    assert.equal(await lockd.load("k"), 4);
    await Promise.all(clients.map((client) => client.withLease("k", (lease) => lease.save(0))));
  },
  async "turns at a semaphore"({ lockd, other }) {
    const clients = [lockd, lockd, other, other, other, lockd];
    await Promise.all(
      clients.map((client) => client.withLease("s", (slot) => slot.save(0), { slots: 2 })),
    );
  },
  async "a slot that another client frees"({ lockd, other }) {
    const held = await lockd.acquire("s", { slots: 2 });
    await lockd.acquire("s", { slots: 2 });
    await Promise.all([other.acquire("s", { slots: 2 }), sleep(200).then(() => held.release())]);
  },
  async "a transaction that runs again"({ lockd, other }) {
    const held = await other.acquire("k");
    const work = async (tx: Library.Transaction): Promise<void> => {
      if (tx.attempt === 2) await held.release();
      await (await tx.acquire("k")).save(tx.attempt);
      await tx.enqueue("q", "done");
    };
    await lockd.transaction(work, { retries: 1, waitMs: 0 });
    assert.equal(await lockd.load("k"), 2);
  },
  async "large payloads"({ lockd }) {
    const text = "x".repeat(3_000_000);
    await lockd.withLease("k", (lease) => lease.save({ text }));
    assert.deepEqual(await lockd.load("k"), { text });
    await lockd.enqueue("q", { text });
    const message = await lockd.dequeue("q", { owner: "w" });
    assert.deepEqual(await message?.payload.json(), { text });
    await message?.ack();
  },
  async "a worker, its results and its drain"({ library, lockd, other }) {
    // A waiting worker keeps the process alive only by a timer, which is a fake one here.
    const awake = realTimer(60_000, () => {});
    await lockd.queues.setKeep("q", 3_600_000);
    const group = library.defineQueue(other, "q").work(({ payload, progress }) => {
      progress("begun");
      return payload;
    });
    for (const n of [1, 2]) {
      const { messageId } = await lockd.enqueue("q", { n });
      assert.deepEqual(await lockd.queues.wait("q", messageId), { n });
    }
    await group.drain();
    awake.cancel();
  },
};
