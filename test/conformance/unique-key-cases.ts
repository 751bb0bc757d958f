/** Unique keys, with and without a replace, on every transport and store. */
import { inlinePayloadBytesMax } from "../../src/api/message-batch.ts";
import type { Delivery } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { expect, type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const unique = { unique: "user 7" };
const replace = { ...unique, replace: true };
const large = (text: string): string => text.padEnd(inlinePayloadBytesMax + 1);

/** Runs the only message that may run now. */
async function runOnly(q: QueueFixture, text: string): Promise<Delivery> {
  const delivery = await q.take();
  expect(await textOf(delivery)).toBe(text);
  await q.expectEmpty();
  await q.ack(delivery);
  return delivery;
}

export function uniqueKeyCases(fixture: LockdFixture): void {
  test("a unique key is taken while its message waits or runs", async () => {
    const q = new QueueFixture(fixture);
    const { messageId, ...first } = await q.put("a", unique);
    expect([first.duplicate, first.replaced]).toEqual([false, undefined]);
    const kept = { messageId, duplicate: true, replaced: false };
    expect(await q.put("b", unique)).toMatchObject(kept);
    const { messages } = await fixture.lockd.observation.messages({ queue: q.queue });
    expect(messages).toMatchObject([{ messageId, ...unique }]);
    const delivery = await q.take();
    expect(await q.put(large("c"), unique)).toMatchObject(kept);
    await q.ack(delivery);
    expect(await q.put("d", unique)).toMatchObject({ duplicate: false });
    await runOnly(q, "d");
  });

  test("a unique key is free after a cancel, a purge and a dead letter", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const added = async (text: string) => {
      const result = await q.put(text, { ...unique, maxAttempts: 1 });
      expect(result.duplicate, text).toBe(false);
      return result;
    };
    await queues.cancel({ queue, messageId: (await added("cancelled")).messageId });
    await added("purged");
    await queues.purgeMessages({ queue });
    await added("dead");
    await queues.nack(identityOf(await q.take()));
    await added("cancelled while it runs");
    await queues.cancel({ queue, messageId: (await q.take()).messageId });
    await added("last");
    await runOnly(q, "last");
  });

  test("of concurrent enqueues with a unique key, one adds a message", async () => {
    for (const [options, text] of [
      [unique, "x"],
      [replace, large("x")],
    ] as const) {
      const q = new QueueFixture(fixture);
      const results = await Promise.all([1, 2, 3, 4].map(() => q.put(text, options)));
      expect(results.filter(({ duplicate }) => !duplicate)).toHaveLength(1);
      expect(new Set(results.map(({ messageId }) => messageId)).size).toBe(1);
      await runOnly(q, text);
    }
  });

  test("a replace gives a waiting message the new payload and options", async () => {
    const q = new QueueFixture(fixture);
    const { messageId } = await q.put("a", { ...replace, attributes: { old: 1 } });
    await q.queues.nack({ ...identityOf(await q.take()), delaySeconds: 600 });
    const replaced = { messageId, duplicate: true, replaced: true };
    for (const text of ["b", large("c"), large("d")]) {
      expect(await q.put(text, { ...replace, delaySeconds: 600 })).toMatchObject(replaced);
      await q.expectEmpty();
    }
    await q.put(large("e"), { ...replace, payloadContentType: "text/plain", maxAttempts: 2 });
    const { attributes, ...delivery } = await runOnly(q, large("e"));
    expect(attributes).toEqual({});
    expect(delivery).toMatchObject({ messageId, attempts: 1, failureAttempts: 0, maxAttempts: 2 });
    expect(delivery.payloadContentType).toBe("text/plain");
  });

  test("a running message gets one successor, in any group, after its retries", async () => {
    for (const [first, second] of [[], ["g", "g"], ["g", "h"], [undefined, "g"], ["g"]]) {
      const q = new QueueFixture(fixture);
      await q.put("a", { ...replace, group: first });
      const running = await q.take();
      const { messageId, duplicate } = await q.put("b", { ...replace, group: second });
      expect(duplicate).toBe(false);
      await q.expectEmpty();
      await q.queues.nack(identityOf(running));
      expect(await q.put("c", { ...replace, group: second })).toMatchObject({ messageId });
      expect(await q.put("d", unique)).toMatchObject({ messageId, replaced: false });
      await runOnly(q, "a");
      expect(await runOnly(q, "c")).toMatchObject({ messageId });
    }
  });

  test("a cancel of a job or of its successor never lets two run at once", async () => {
    const q = new QueueFixture(fixture);
    const { messageId } = await q.put("a", unique);
    await q.take();
    await q.queues.cancel({ queue: q.queue, messageId: (await q.put("b", replace)).messageId });
    expect(await q.put("c", unique)).toMatchObject({ messageId, duplicate: true });
    expect(await q.put("d", replace)).toMatchObject({ duplicate: false });
    await q.queues.cancel({ queue: q.queue, messageId });
    await q.expectEmpty();
  });

  test("a replace keeps the place in a group, and moves the job to another one", async () => {
    const q = new QueueFixture(fixture);
    await q.put("first", { group: "g" });
    const { messageId } = await q.put("a", { ...unique, group: "g" });
    await q.put("last", { group: "g" });
    await q.put("b", { ...replace, group: "g" });
    await runOnly(q, "first");
    const next = await q.take();
    expect([next.messageId, await textOf(next)]).toEqual([messageId, "b"]);
    await q.queues.nack({ ...identityOf(next), delaySeconds: 600 });
    await q.put("other", { group: "h" });
    const other = await q.take();
    expect(await q.put("c", { ...replace, group: "h" })).toMatchObject({ duplicate: false });
    await runOnly(q, "last");
    await q.ack(other);
    await runOnly(q, "c");
  });

  test("a repeated enqueue or batch neither adds a job nor undoes a later replace", async () => {
    const q = new QueueFixture(fixture);
    const messages = [..."ab"].map((text) => ({ payload: Buffer.from(text), ...replace }));
    const batch = () => q.queues.enqueueMany({ queue: q.queue, messages, idempotencyKey: "k" });
    const other = () =>
      q.queues.enqueueMany({ queue: q.queue, messages: messages.slice(1), idempotencyKey: "l" });
    const calls = [
      batch,
      other,
      () => q.put("c", { ...replace, dedupeKey: "c" }),
      () => q.put("d", { ...replace, sourceId: "d" }),
      () => q.put("e", { ...unique, dedupeKey: "e" }),
    ];
    const first = [];
    for (const call of calls) first.push(await call());
    expect(first[0]).toMatchObject({ messages: [{ duplicate: false }, { replaced: true }] });
    await q.put("latest", replace);
    for (const [at, call] of calls.entries()) expect(await call()).toEqual(first[at]);
    await runOnly(q, "latest");
    for (const call of calls) await call();
    await q.expectEmpty();
  });

  test("a redrive skips a letter whose unique key is taken, and else takes the key", async () => {
    for (const group of [undefined, "g"]) {
      const q = new QueueFixture(fixture);
      const { queue, queues } = q;
      const dead = await q.put(large("dead"), { ...unique, group, maxAttempts: 1 });
      const delivery = await q.take();
      await textOf(delivery);
      await queues.nack(identityOf(delivery));
      const { messageId: heldBy } = await q.put("new", unique);
      const skipped = [{ messageId: dead.messageId, ...unique, heldBy }];
      for (const choice of [{ all: true }, { messageId: dead.messageId }]) {
        expect(await queues.redrive({ queue, ...choice })).toMatchObject({ changed: 0, skipped });
      }
      expect((await queues.deadLetters({ queue })).letters).toMatchObject([unique]);
      await runOnly(q, "new");
      expect(await queues.redrive({ queue, all: true })).toMatchObject({ changed: 1 });
      expect(await q.put("newer", unique)).toMatchObject({ duplicate: true });
      await runOnly(q, large("dead"));
    }
  });

  test("a bad unique key, or a replace without one, stores nothing", async () => {
    const q = new QueueFixture(fixture);
    for (const bad of [{ replace: true }, { unique: " " }, { unique: "é".repeat(129) }]) {
      expect(await refusal(q.put("a", bad))).toBe("invalid_queue_option");
    }
    await q.expectEmpty();
  });
}

export function stagedUniqueKeyCases(fixture: LockdFixture): void {
  const { xid } = systemRandom();
  const commit = (txnId: string) => fixture.lockd.transactions.decide({ txnId, state: "commit" });

  test("the commit decides whether a unique key is taken", async () => {
    const q = new QueueFixture(fixture);
    const early = xid();
    const late = xid();
    // A staged message alone keeps its transaction open for only 30 s.
    const open = { state: "pending", expiresAtUnix: Math.floor(Date.now() / 1_000) + 600 };
    for (const txnId of [early, late]) await fixture.lockd.transactions.decide({ txnId, ...open });
    await q.put("early", { ...unique, txnId: early });
    expect(await q.put("a", unique)).toMatchObject({ duplicate: false });
    await q.put("late", { ...unique, txnId: late });
    await commit(early);
    await runOnly(q, "a");
    await commit(late);
    await runOnly(q, "late");
  });

  test("a commit replaces once, however often it is applied", async () => {
    const q = new QueueFixture(fixture);
    const txnId = xid();
    const { messageId } = await q.put("a", unique);
    const messages = [..."bc"].map((text) => ({ payload: Buffer.from(text), ...replace }));
    await q.queues.enqueueMany({ queue: q.queue, messages, txnId });
    await commit(txnId);
    const [shown] = (await fixture.lockd.observation.messages({ queue: q.queue, messageId }))
      .messages;
    expect(shown?.payloadBase64).toBe(btoa("c"));
    await q.put("d", replace);
    await commit(txnId);
    await runOnly(q, "d");
  });

  test("a large payload in a transaction replaces a message under its own id", async () => {
    const q = new QueueFixture(fixture);
    const txnId = xid();
    await q.put("a", unique);
    const { messageId } = await q.put(large("b"), { ...replace, txnId });
    await commit(txnId);
    expect(await runOnly(q, large("b"))).toMatchObject({ messageId });
  });

  test("a job can enqueue its own unique key in the transaction that acks it", async () => {
    const q = new QueueFixture(fixture);
    const txnId = xid();
    await q.put("a", unique);
    // Staged first, so that the commit meets it while the job still holds the key.
    await q.put("again", { ...unique, txnId });
    await q.take({ txnId });
    await commit(txnId);
    await runOnly(q, "again");
  });
}
