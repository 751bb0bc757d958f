/** Ack, nack, extend, dead letters and time to live. */
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../support/until.ts";
import { bytesOf, expect, inTime, type LockdFixture, lasts, longAgo, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const mismatch = { code: "queue_message_lease_mismatch" };

export function settleCases(fixture: LockdFixture): void {
  test("an ack needs only the lease and removes the message once", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const delivery = await queue.take();
    const { txnId: _t, metaEtag: _m, ...little } = identityOf(delivery);
    expect(await queue.queues.ack(little)).toMatchObject({ acked: true });
    await expect(queue.queues.ack(little)).rejects.toMatchObject({ code: "not_found" });
    await queue.expectEmpty();
  });

  test("only the holder can settle", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const { messageId } = await queue.put("x");
    const invented = { queue: queue.queue, messageId, leaseId: longAgo, fencingToken: 1 };
    const never = queue.queues.ack(invented);
    await expect(never).rejects.toMatchObject(mismatch);
    await expect(never).rejects.toThrow(/missing/);
    const delivery = await queue.take();
    const identity = identityOf(delivery);
    const wrong = [
      { fencingToken: 2 },
      { fencingToken: undefined },
      { leaseId: longAgo },
      { txnId: longAgo },
    ];
    for (const part of wrong) {
      const refused = queue.queues.ack({ ...identity, ...part });
      await expect(refused).rejects.toMatchObject(mismatch);
      await expect(refused).rejects.toThrow(/mismatch/);
    }
    await queue.expectEmpty();
    await queue.ack(delivery);
  });

  test("an old meta_etag is good enough for ack, not for nack and extend", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const identity = identityOf(await queue.take());
    await queue.queues.extend(identity);
    const stale = { code: "cas_mismatch" };
    await expect(queue.queues.nack(identity)).rejects.toMatchObject(stale);
    await expect(queue.queues.extend(identity)).rejects.toMatchObject(stale);
    await queue.queues.ack(identity);
  });

  test("late calls get lease_expired, and a mismatch after redelivery", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const first = await queue.take();
    const late = identityOf(first);
    await queue.shorten(first);
    await until(async () => (await queue.queues.stats({ queue: queue.queue })).available);
    for (let at = 0; at < 2; at += 1) {
      await expect(queue.queues.ack(late)).rejects.toMatchObject({ code: "lease_expired" });
    }
    const next = await queue.take();
    await expect(queue.queues.ack(late)).rejects.toMatchObject(mismatch);
    await expect(queue.queues.nack(late)).rejects.toMatchObject(mismatch);
    await expect(queue.queues.extend(late)).rejects.toMatchObject(mismatch);
    await queue.ack(next);
    await expect(queue.queues.ack(late)).rejects.toMatchObject({ code: "not_found" });
  });

  test("missing and malformed fields have their error codes", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const identity = identityOf(await queue.take());
    const noLease = { ...identity, leaseId: undefined };
    const missing = { code: "missing_fields" };
    await expect(queue.queues.ack(noLease)).rejects.toMatchObject(missing);
    const noTag = { ...identity, metaEtag: undefined };
    await expect(queue.queues.nack(noTag)).rejects.toMatchObject(missing);
    await expect(queue.queues.extend(noTag)).rejects.toMatchObject(missing);
    const path = { ...identity, messageId: "../../x" };
    await expect(queue.queues.ack(path)).rejects.toMatchObject({ code: "invalid_queue_key" });
    const foreign = { ...identity, messageId: "never-was" };
    await expect(queue.queues.ack(foreign)).rejects.toMatchObject({ code: "not_found" });
  });

  test("failures count, deferrals do not, and a nack is done once", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const first = identityOf(await queue.take());
    const response = await queue.queues.nack({ ...first, lastError: { message: "no" } });
    expect(response.requeued).toBe(true);
    expect(response.metaEtag).not.toBe(first.metaEtag);
    await expect(queue.queues.nack(first)).rejects.toMatchObject(mismatch);
    const second = await queue.take();
    expect(second).toMatchObject({ attempts: 2, failureAttempts: 1 });
    await queue.queues.nack({ ...identityOf(second), intent: " DeFeR " });
    expect(await queue.take()).toMatchObject({ attempts: 3, failureAttempts: 1 });
  });

  test("a wrong intent leaves the message leased", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const delivery = await queue.take();
    const identity = identityOf(delivery);
    const later = queue.queues.nack({ ...identity, intent: "later" });
    await expect(later).rejects.toMatchObject({ code: "invalid_nack_intent" });
    const errors = queue.queues.nack({ ...identity, intent: "defer", lastError: "x" });
    await expect(errors).rejects.toMatchObject({ code: "invalid_nack_last_error" });
    await queue.expectEmpty();
    await queue.ack(delivery);
  });

  test("a nack may hide the message, which changes no visibility", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("x");
    const first = await queue.take();
    const from = Date.now();
    await queue.queues.nack({ ...identityOf(first), delaySeconds: 1 });
    const second = await queue.take();
    expect(Date.now() - from).toBeGreaterThanOrEqual(980);
    expect(second.visibilityTimeoutSeconds).toBe(600);
  });

  test("extend counts from now, by the given time or the visibility timeout", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("x", { visibilityTimeoutSeconds: 300 });
    const delivery = await queue.take();
    const from = Date.now();
    const same = await queue.queues.extend(identityOf(delivery));
    expect(same.visibilityTimeoutSeconds).toBe(300);
    expect(lasts(300, same.leaseExpiresAtUnix, from)).toBe(true);
    const identity = { ...identityOf(delivery), metaEtag: same.metaEtag };
    const extended = await queue.queues.extend({ ...identity, extendBySeconds: 900 });
    expect(extended.visibilityTimeoutSeconds).toBe(900);
    expect(lasts(900, extended.leaseExpiresAtUnix, from)).toBe(true);
    expect(extended.metaEtag).not.toBe(same.metaEtag);
    expect(extended.stateLeaseExpiresAtUnix).toBeUndefined();
    await queue.ack(delivery);
  });
}

export function deadLetterCases(fixture: LockdFixture): void {
  test("a message out of attempts becomes a dead letter and blocks no other", async ({
    expect,
  }) => {
    const queue = new QueueFixture(fixture);
    const { messageId } = await queue.put("poison", { maxAttempts: 2 });
    await queue.put("good");
    for (let at = 0; at < 2; at += 1) {
      const delivery = await queue.take();
      expect(delivery.messageId).toBe(messageId);
      // Wait for the next millisecond, so that it is requeued behind the other message.
      await sleep(5);
      const response = await queue.queues.nack({ ...identityOf(delivery), lastError: { at } });
      expect(response.metaEtag).not.toBe("");
      if (at === 0) await queue.ack(await queue.take());
    }
    await queue.expectEmpty();
    const { letters } = await queue.queues.deadLetters({ queue: queue.queue });
    expect(letters).toHaveLength(1);
    expect(letters[0]).toMatchObject({ messageId, attempts: 2, failureAttempts: 2 });
    const reason = { reason: "max_attempts_exceeded", previous: { at: 1 } };
    expect(letters[0]?.lastError).toMatchObject(reason);
    const shown = await queue.queues.deadLetter({ queue: queue.queue, messageId });
    expect((await bytesOf(shown.payload)).toString()).toBe("poison");
    const settled = { queue: queue.queue, messageId, leaseId: longAgo, fencingToken: 2 };
    await expect(queue.queues.ack(settled)).rejects.toMatchObject({ code: "not_found" });
  });

  test("neither deferrals nor expired leases count as attempts", async () => {
    const queue = new QueueFixture(fixture);
    await queue.put("x", { maxAttempts: 1 });
    for (let at = 0; at < 3; at += 1) {
      await queue.queues.nack({ ...identityOf(await queue.take()), intent: "defer" });
    }
    await queue.shorten(await queue.take());
    expect(await queue.take()).toMatchObject({ attempts: 5, failureAttempts: 0 });
  });

  test("max deliveries ends a message whose consumers always die", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const { messageId } = await queue.put("x", { maxDeliveries: 2 });
    await queue.shorten(await queue.take());
    await queue.shorten(await queue.take());
    const dead = { messageId, lastError: { reason: "max_deliveries_exceeded" } };
    await until(async () => {
      // It becomes a dead letter at the next dequeue.
      await queue.expectEmpty();
      const { letters } = await queue.queues.deadLetters({ queue: queue.queue });
      expect(letters).toMatchObject([dead]);
    });
  });

  test("a redriven message starts afresh; a purged one is gone", async ({ expect }) => {
    const queue = new QueueFixture(fixture);
    const payload = "large ".repeat(5_000);
    const { messageId } = await queue.put(payload, { maxAttempts: 1 });
    const first = await queue.take();
    expect(await textOf(first)).toBe(payload);
    await queue.queues.nack(identityOf(first));
    const one = { queue: queue.queue, messageId };
    expect(await queue.queues.redrive(one)).toEqual({ changed: 1, damaged: [], more: false });
    const missing = { code: "message_not_found" };
    await expect(queue.queues.redrive(one)).rejects.toMatchObject(missing);
    const again = await queue.take();
    expect(again).toMatchObject({ messageId, attempts: 1, failureAttempts: 0 });
    expect(again.fencingToken).toBeGreaterThan(first.fencingToken);
    expect(await textOf(again)).toBe(payload);
    await queue.queues.nack(identityOf(again));
    const all = { queue: queue.queue, all: true };
    expect(await queue.queues.purge(all)).toEqual({ changed: 1, damaged: [], more: false });
    expect((await queue.queues.deadLetters({ queue: queue.queue })).letters).toEqual([]);
    await expect(queue.queues.deadLetter(one)).rejects.toMatchObject(missing);
    await queue.expectEmpty();
  });

  test("dead letters come in pages", async () => {
    const queue = new QueueFixture(fixture);
    const ids: string[] = [];
    for (let at = 0; at < 3; at += 1) {
      ids.push((await queue.put("x", { maxAttempts: 1 })).messageId);
      await queue.queues.nack(identityOf(await queue.take()));
    }
    const address = { queue: queue.queue };
    const first = await queue.queues.deadLetters({ ...address, limit: 2 });
    const rest = await queue.queues.deadLetters({ ...address, limit: 2, cursor: first.cursor });
    const listed = [...first.letters, ...rest.letters].map((letter) => letter.messageId);
    expect(listed).toEqual(ids);
    expect(rest.cursor).toBeUndefined();
    const half = await queue.queues.redrive({ ...address, all: true, limit: 2 });
    expect(half).toEqual({ changed: 2, damaged: [], more: true, cursor: ids[1] });
    expect((await queue.queues.list(address)).queues).toMatchObject([{ ...address, dead: 1 }]);
    // One dies again, ahead of the remaining letter; it must not be redriven a second time.
    await queue.queues.nack(identityOf(await queue.take()));
    expect((await queue.queues.list(address)).queues).toMatchObject([{ ...address, dead: 2 }]);
    const others = { ...address, all: true, limit: 2, cursor: half.cursor };
    expect(await queue.queues.redrive(others)).toEqual({ changed: 1, damaged: [], more: false });
    const { letters } = await queue.queues.deadLetters(address);
    expect(letters).toMatchObject([{ messageId: ids[0] }]);
  });

  test("time to live ends a message, except in the hands of a consumer", async () => {
    const { unread, acked, nacked, toAck, toNack, ttlSeconds } = await inTime(
      async (ttlSeconds) => {
        const unread = new QueueFixture(fixture);
        const acked = new QueueFixture(fixture);
        const nacked = new QueueFixture(fixture);
        await Promise.all([unread, acked, nacked].map((queue) => queue.put("x", { ttlSeconds })));
        const now = { waitSeconds: -1 };
        const [toAck, toNack] = await Promise.all([acked.take(now), nacked.take(now)]);
        return { unread, acked, nacked, toAck, toNack, ttlSeconds };
      },
    );
    await sleep(1_000 * (ttlSeconds + 1));
    await unread.expectEmpty();
    expect((await unread.queues.stats({ queue: unread.queue })).available).toBe(false);
    await acked.ack(toAck);
    await nacked.queues.nack(identityOf(toNack));
    await nacked.expectEmpty();
    expect((await nacked.queues.deadLetters({ queue: nacked.queue })).letters).toEqual([]);
  });
}
