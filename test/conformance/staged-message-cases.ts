/** Messages enqueued inside transactions, on every transport and store. */
import { setTimeout as sleep } from "node:timers/promises";
import type { BatchMessage } from "../../src/api/message-batch.ts";
import type { EnqueueResult, QueueWatchEvent } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { until, withGrowingTime } from "../support/until.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  longAgo,
  refusal,
  test,
} from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const random = systemRandom();

/** A transaction and what its client does with it. */
class Txn {
  readonly txnId = random.xid();
  readonly #fixture: LockdFixture;

  constructor(fixture: LockdFixture) {
    this.#fixture = fixture;
  }

  send(queue: QueueFixture, text: string, request: object = {}): Promise<EnqueueResult> {
    return queue.put(text, { ...request, txnId: this.txnId });
  }

  async end(state: "commit" | "rollback"): Promise<void> {
    const { txnId } = this;
    expect(await this.#fixture.lockd.transactions.decide({ txnId, state })).toEqual({
      txnId,
      state,
    });
  }

  async standings(): Promise<readonly string[]> {
    const { participants } = await this.#fixture.lockd.transactions.explain({ txnId: this.txnId });
    return participants.map(({ now }) => now);
  }
}

/** Everything that is ready, in the order of its delivery; each is settled. */
async function drained(queue: QueueFixture): Promise<readonly string[]> {
  const texts: string[] = [];
  for (;;) {
    const [delivery] = await queue.page().catch(() => []);
    if (delivery === undefined) return texts;
    texts.push(await textOf(delivery));
    await queue.queues.ack(identityOf(delivery));
  }
}

export function stagedBatchCases(fixture: LockdFixture): void {
  const batch = (texts: string, options: Partial<BatchMessage> = {}) =>
    [...texts].map((text) => ({ payload: Buffer.from(text), visibilityMs: 600_000, ...options }));

  test("a staged batch appears with the commit, once and in order, or never", async () => {
    for (const state of ["commit", "rollback"] as const) {
      const q = new QueueFixture(fixture);
      const txn = new Txn(fixture);
      const { txnId } = txn;
      const request = { queue: q.queue, messages: batch("bc", { group: "g" }), txnId };
      await txn.send(q, "a", { group: "g" });
      const first = await q.queues.enqueueMany({ ...request, idempotencyKey: "k" });
      expect(first.messages).toMatchObject(Array(2).fill({ txnId, duplicate: false }));
      expect(await q.queues.enqueueMany({ ...request, idempotencyKey: "k" })).toEqual(first);
      for (const other of [random.xid(), undefined]) {
        const reused = q.queues.enqueueMany({ ...request, idempotencyKey: "k", txnId: other });
        expect(await refusal(reused)).toBe("invalid_body");
      }
      await txn.send(q, "d", { group: "g" });
      expect(await drained(q)).toEqual([]);
      await txn.end(state);
      expect(await refusal(q.queues.enqueueMany(request))).toBe("txn_conflict");
      expect(await drained(q)).toEqual(state === "commit" ? [..."abcd"] : []);
    }
  });

  test("a staged batch finds committed, staged and its own dedupe keys", async () => {
    const q = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const committed = await q.put("a", { dedupeKey: "a" });
    const staged = await txn.send(q, "b", { dedupeKey: "b" });
    const messages = [..."abcc"].flatMap((text) => batch(text, { dedupeKey: text }));
    const request = { queue: q.queue, messages, txnId: txn.txnId, idempotencyKey: "k" };
    const first = await q.queues.enqueueMany(request);
    expect(first.messages).toMatchObject([
      { duplicate: true, messageId: committed.messageId },
      { duplicate: true, messageId: staged.messageId },
      { duplicate: false },
      { duplicate: true, messageId: first.messages[2]?.messageId },
    ]);
    expect(await q.queues.enqueueMany(request)).toEqual(first);
    const forwarded = { ...request, messages: batch("x", { sourceId: "s" }) };
    expect(await refusal(q.queues.enqueueMany(forwarded))).toBe("invalid_queue_option");
    await txn.end("commit");
    expect(await drained(q)).toEqual([..."abc"]);
  });
}

export function stagedMessageCases(fixture: LockdFixture): void {
  test("a staged message is nowhere until the commit, and gone after a rollback", async ({
    expect,
  }) => {
    for (const state of ["commit", "rollback"] as const) {
      const queue = new QueueFixture(fixture);
      const txn = new Txn(fixture);
      const sent = await txn.send(queue, "hello", { attributes: { a: 1 } });
      expect(sent).toMatchObject({ txnId: txn.txnId, duplicate: false, payloadBytes: 5 });
      expect(await drained(queue)).toEqual([]);
      const stats = await queue.queues.stats({ queue: queue.queue });
      expect([stats.available, stats.pendingCandidates]).toEqual([false, 0]);
      const { letters } = await queue.queues.deadLetters({ queue: queue.queue });
      expect(letters).toEqual([]);
      const invented = { leaseId: longAgo, fencingToken: 1, txnId: txn.txnId, metaEtag: longAgo };
      const claim = { queue: queue.queue, messageId: sent.messageId, ...invented };
      await expect(queue.queues.ack(claim)).rejects.toMatchObject({ code: "not_found" });
      expect(await txn.standings()).toEqual(["staged"]);
      await txn.end(state);
      if (state === "commit") {
        const delivery = await queue.take();
        expect(delivery).toMatchObject({ messageId: sent.messageId, attempts: 1 });
        expect(delivery.attributes).toEqual({ a: 1 });
        expect(await textOf(delivery)).toBe("hello");
        expect(await txn.standings()).toEqual(["other transaction"]);
        await queue.queues.ack(identityOf(delivery));
      }
      expect(await drained(queue)).toEqual([]);
      expect(await txn.standings()).toEqual(["gone"]);
    }
  });

  // No commit follows: on a busy machine, listing the queues of all cases outlasts a transaction.
  test("a queue that has only a staged message is not listed", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    await txn.send(queue, "hello");
    const { queues } = await queue.queues.list({ limit: 1000 });
    expect(queues.map((one) => one.queue)).not.toContain(queue.queue);
    await txn.end("rollback");
  });

  test("an enqueue after the commit is refused, and leaves nothing", async ({ expect }) => {
    for (const state of ["commit", "rollback"] as const) {
      const queue = new QueueFixture(fixture);
      const txn = new Txn(fixture);
      await txn.send(queue, "in time");
      await txn.end(state);
      for (const text of ["late", "l".repeat(100_000)]) {
        const late = txn.send(queue, text);
        await expect(late).rejects.toMatchObject({ code: "txn_conflict" });
      }
      expect(await drained(queue)).toEqual(state === "commit" ? ["in time"] : []);
      expect(await txn.standings()).toEqual(["gone"]);
    }
  });

  test("two queues and no lease: both messages or none", async () => {
    for (const state of ["commit", "rollback"] as const) {
      const one = new QueueFixture(fixture);
      const other = new QueueFixture(fixture);
      const txn = new Txn(fixture);
      await txn.send(one, "one");
      await txn.send(other, "other");
      expect(await txn.standings()).toEqual(["staged", "staged"]);
      await txn.end(state);
      const found = [...(await drained(one)), ...(await drained(other))];
      expect(found).toEqual(state === "commit" ? ["one", "other"] : []);
    }
  });

  test("consume, transform, produce: an ack commits it all, a nack none of it", async () => {
    for (const settle of ["ack", "nack"] as const) {
      const input = new QueueFixture(fixture);
      const output = new QueueFixture(fixture);
      await input.put("raw");
      const txn = new Txn(fixture);
      const { txnId } = txn;
      const taken = await input.take({ txnId });
      const lease = await fixture.acquire({ key: freshKey("seen"), txnId });
      await fixture.lockd.update(addressOf(lease), json({ seen: true }));
      await txn.send(output, (await textOf(taken)).toUpperCase());
      expect(await drained(output)).toEqual([]);
      await input.queues[settle](identityOf(taken));
      const isDone = settle === "ack";
      expect(await fixture.publicText(lease.key)).toBe(isDone ? '{"seen":true}' : undefined);
      expect(await drained(output)).toEqual(isDone ? ["RAW"] : []);
      expect(await drained(input)).toEqual(isDone ? [] : ["raw"]);
    }
  });

  test("releasing a key of the transaction sends its messages", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const lease = await fixture.acquire({ txnId: txn.txnId });
    await fixture.lockd.update(addressOf(lease), json({ paid: true }));
    await txn.send(queue, "paid");
    await fixture.lockd.release(addressOf(lease));
    expect(await drained(queue)).toEqual(["paid"]);
  });

  test("the messages of a transaction come in the order of enqueue", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const texts = Array.from({ length: 12 }, (_, at) => `m${at}`);
    for (const text of texts) await txn.send(queue, text);
    await queue.put("between");
    // Not in the same millisecond, or their ids would decide.
    await sleep(20);
    await txn.end("commit");
    expect(await drained(queue)).toEqual(["between", ...texts]);
  });

  test("messages enqueued concurrently all appear", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const texts = Array.from({ length: 20 }, (_, at) => `m${at}`);
    await Promise.all(texts.map((text) => txn.send(queue, text)));
    await txn.end("commit");
    expect([...(await drained(queue))].sort()).toEqual([...texts].sort());
  });

  test("a delay and a time to live count from the commit", async () => {
    await withGrowingTime(async (seconds) => {
      const ttlSeconds = 3 * seconds;
      const late = new QueueFixture(fixture);
      const short = new QueueFixture(fixture);
      const txn = new Txn(fixture);
      // Without a lease, the transaction would stay open only for the default TTL.
      await fixture.acquire({ txnId: txn.txnId });
      await txn.send(late, "late", { delaySeconds: 1 });
      await txn.send(short, "short", { ttlSeconds });
      await sleep(1_000 * ttlSeconds + 200);
      const from = Date.now();
      await txn.end("commit");
      const texts = await drained(short);
      const mayHaveExpired = Date.now() - from >= 1_000 * (ttlSeconds - 1);
      if (texts.length === 0 && mayHaveExpired) return false;
      expect(texts).toEqual(["short"]);
      expect(await textOf(await late.take())).toBe("late");
      expect(Date.now() - from).toBeGreaterThanOrEqual(980);
      return true;
    });
  });

  test("priority, deliveries and failures are those of any message", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    await txn.send(queue, "low");
    await txn.send(queue, "high", { priority: 7, maxDeliveries: 1 });
    await txn.send(queue, "once", { priority: 5, maxAttempts: 1 });
    await txn.end("commit");
    for (const text of ["high", "once"]) {
      const delivery = await queue.take();
      expect(await textOf(delivery)).toBe(text);
      await queue.queues.nack({ ...identityOf(delivery), intent: "failure" });
    }
    expect(await drained(queue)).toEqual(["low"]);
    await until(async () => {
      const { letters } = await queue.queues.deadLetters({ queue: queue.queue });
      expect(letters).toHaveLength(2);
    });
  });

  test("a large payload is streamed, and delivered whole", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const text = "0123456789abcdef".repeat(20_000);
    await txn.send(queue, text);
    await txn.end("commit");
    expect((await textOf(await queue.take())) === text).toBe(true);
  });

  test("a commit wakes waiting consumers and notifies watchers", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const ended = new AbortController();
    const seen: QueueWatchEvent[] = [];
    const watch = await queue.queues.watch({ queue: queue.queue }, { signal: ended.signal });
    const watching = (async () => {
      for await (const event of watch) seen.push(event);
    })();
    await until(() => expect(seen).toHaveLength(1));
    await txn.send(queue, "news");
    const waiting = queue.take();
    await queue.consumers(1);
    expect(seen.map(({ available }) => available)).toEqual([false]);
    await txn.end("commit");
    expect(await textOf(await waiting)).toBe("news");
    // Whether the first is seen before it is taken is a matter of luck. Nobody takes the second.
    const second = new Txn(fixture);
    const { messageId } = await second.send(queue, "more");
    await second.end("commit");
    await until(() => seen.at(-1)?.headMessageId === messageId);
    expect(seen.at(-1)).toMatchObject({ available: true });
    ended.abort();
    await watching.catch(() => undefined);
  });

  test("a decision may be repeated, and sends nothing twice", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const { messageId } = await txn.send(queue, "once");
    await txn.end("commit");
    await txn.end("commit");
    const participants = [{ namespace: "default", key: `q/${queue.queue}/msg/${messageId}` }];
    const again = { txnId: txn.txnId, state: "commit", participants };
    await fixture.lockd.transactions.decide(again);
    const delivery = await queue.take();
    await fixture.lockd.transactions.decide(again);
    await queue.queues.ack(identityOf(delivery));
    await fixture.lockd.transactions.decide(again);
    expect(await drained(queue)).toEqual([]);
  });

  test("a rolled back transaction takes no more messages, and a wrong id none", async ({
    expect,
  }) => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    await txn.send(queue, "early");
    await txn.end("rollback");
    await expect(txn.send(queue, "late")).rejects.toMatchObject({ code: "txn_conflict" });
    const wrong = queue.put("x", { txnId: "nope" });
    await expect(wrong).rejects.toMatchObject({ code: "invalid_txn" });
    expect(await drained(queue)).toEqual([]);
  });

  test("a dedupe key repeated within a transaction returns the first message", async () => {
    const queue = new QueueFixture(fixture);
    const txn = new Txn(fixture);
    const first = await txn.send(queue, "first", { dedupeKey: "k" });
    const second = await txn.send(queue, "second", { dedupeKey: "k" });
    expect(second).toMatchObject({ duplicate: true, messageId: first.messageId });
    await txn.end("commit");
    const third = await queue.put("third", { dedupeKey: "k" });
    expect(third).toMatchObject({ duplicate: true, messageId: first.messageId });
    expect(await drained(queue)).toEqual(["first"]);
  });

  test("of two transactions with one key the first to commit sends its message", async () => {
    const queue = new QueueFixture(fixture);
    const one = new Txn(fixture);
    const other = new Txn(fixture);
    expect((await one.send(queue, "one", { dedupeKey: "k" })).duplicate).toBe(false);
    expect((await other.send(queue, "other", { dedupeKey: "k" })).duplicate).toBe(false);
    await other.send(queue, "beside");
    await other.end("commit");
    await one.end("commit");
    expect(await drained(queue)).toEqual(["other", "beside"]);
  });

  test("a committed key counts in a transaction, and a rolled back one is free", async () => {
    const queue = new QueueFixture(fixture);
    const committed = await queue.put("committed", { dedupeKey: "k" });
    const txn = new Txn(fixture);
    const again = await txn.send(queue, "again", { dedupeKey: "k" });
    expect(again).toMatchObject({ duplicate: true, messageId: committed.messageId });
    await txn.send(queue, "dropped", { dedupeKey: "free" });
    await txn.end("rollback");
    const free = await queue.put("free", { dedupeKey: "free" });
    expect(free.duplicate).toBe(false);
    expect(await drained(queue)).toEqual(["committed", "free"]);
  });

  test("an open transaction holds up no group; the order within one is kept", async () => {
    const queue = new QueueFixture(fixture);
    const open = new Txn(fixture);
    const txn = new Txn(fixture);
    await open.send(queue, "open", { group: "g" });
    await txn.send(queue, "t1", { group: "g" });
    await queue.put("p1", { group: "g" });
    await txn.send(queue, "t2", { group: "g", dedupeKey: "k" });
    await txn.end("commit");
    await queue.put("p2", { group: "g" });
    await sleep(20);
    const first = await queue.take();
    expect(await textOf(first)).toBe("p1");
    // One at a time, also for those that came by a commit.
    await queue.expectEmpty();
    await queue.queues.ack(identityOf(first));
    expect(await drained(queue)).toEqual(["t1", "t2", "p2"]);
    await open.end("rollback");
    await queue.put("p3", { group: "g" });
    expect(await drained(queue)).toEqual(["p3"]);
  });
}
