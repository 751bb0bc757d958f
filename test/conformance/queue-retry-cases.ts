/** The count of retries, `retry`, and a cancel by unique key, on every transport and store. */
import type { NackRequest } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { expect, type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const hour = { delaySeconds: 3600 };
const lastError = { message: "bad gateway" };
const replace = { unique: "cart 7", replace: true };

async function nackNext(q: QueueFixture, request: Partial<NackRequest>): Promise<void> {
  const delivery = await q.take();
  await textOf(delivery);
  await q.queues.nack({ ...identityOf(delivery), ...request });
}

/** Sends a message, and ends its deliveries with these nacks. */
async function nacked(q: QueueFixture, ...nacks: Partial<NackRequest>[]): Promise<string> {
  const { messageId } = await q.put("job");
  for (const nack of nacks) await nackNext(q, nack);
  return messageId;
}

export function retryCases(fixture: LockdFixture): void {
  test("counts, lists and retry of all agree on which messages wait for a retry", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const { observation } = fixture.lockd;
    const failed = [
      await nacked(q, { ...hour, lastError }),
      await nacked(q, hour),
      await nacked(q, { intent: "defer" }, hour),
    ];
    await nacked(q, { ...hour, intent: "defer" });
    await nacked(q, { lastError }, { ...hour, intent: "defer" });
    await q.put("planned", hour);
    await nacked(q, { lastError });
    const counts = { ready: 1, delayed: 6, retrying: 3 };
    expect((await queues.list({ queue })).queues).toMatchObject([counts]);
    const { messages } = await observation.messages({ queue });
    expect(messages.flatMap((one) => (one.retrying ? one.messageId : []))).toEqual(failed);

    expect(await queues.retry({ queue, all: true })).toEqual({ retried: 3, damaged: [] });
    const after = { ready: 4, delayed: 3, retrying: 0 };
    expect((await queues.list({ queue })).queues).toMatchObject([after]);
    expect((await observation.messages({ queue, limit: 1 })).messages).toMatchObject([
      { state: "ready", attempts: 1, failureAttempts: 1 },
    ]);
    expect(await queues.retry({ queue, all: true })).toMatchObject({ retried: 0 });
  });

  test("a retry wakes a waiting consumer, and keeps the order of a group", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    await q.put("first", { group: "g" });
    const { messageId } = await q.put("second", { group: "g", ...hour });
    await nackNext(q, hour);
    expect((await queues.list({ queue })).queues).toMatchObject([{ delayed: 2, retrying: 1 }]);
    const behind = { retried: 1, state: "delayed", obstacle: "behind" };
    expect(await queues.retry({ queue, messageId })).toMatchObject(behind);
    const waiting = q.take();
    await q.consumers(1);
    await queues.retry({ queue, all: true });
    const first = await waiting;
    expect([await textOf(first), first.attempts]).toEqual(["first", 2]);
    await q.ack(first);
    expect(await textOf(await q.take())).toBe("second");
  });

  test("a retry of one message changes only a delayed one, and says what it found", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const { messageId } = await q.put("planned", hour);
    const retry = () => queues.retry({ queue, messageId });
    expect(await retry()).toEqual({ retried: 1, state: "delayed", damaged: [] });
    expect(await retry()).toMatchObject({ retried: 0, state: "ready" });
    const held = await q.take();
    expect(await retry()).toMatchObject({ retried: 0, state: "in_flight" });
    await q.expectEmpty();
    await queues.nack({ ...identityOf(held), intent: "permanent" });
    await expect(retry()).rejects.toThrow(`lockd queue dlq redrive ${queue} ${messageId}`);
    await queues.purge({ queue, messageId });
    expect(await refusal(retry())).toBe("message_not_found");
    const staged = await q.put("staged", { txnId: systemRandom().xid(), ...hour });
    await expect(queues.retry({ queue, messageId: staged.messageId })).rejects.toThrow(/commits/);
    expect(await refusal(queues.retry({ queue }))).toBe("missing_fields");
    const both = { queue, messageId, all: true };
    expect(await refusal(queues.retry(both))).toBe("invalid_queue_option");
    const wrongCursor = { queue, all: true, cursor: "next" };
    expect(await refusal(queues.retry(wrongCursor))).toBe("invalid_queue_option");
  });

  test("a cancel by key removes a waiting message, and frees the key", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const { unique } = replace;
    const { messageId } = await q.put("reminder", { unique, ...hour });
    await q.put("other", { unique: "cart 8" });
    expect(await queues.cancel({ queue, unique })).toEqual({ state: "delayed", messageId });
    expect(await refusal(queues.cancel({ queue, unique }))).toBe("message_not_found");
    expect(await refusal(queues.cancel({ queue, unique: " " }))).toBe("invalid_queue_option");
    expect(await refusal(queues.cancel({ queue, unique, messageId }))).toBe("invalid_queue_option");
    expect(await refusal(queues.cancel({ queue }))).toBe("missing_fields");
    expect((await q.put("new", { unique })).duplicate).toBe(false);
    expect((await queues.list({ queue })).queues).toMatchObject([{ ready: 2, delayed: 0 }]);
  });

  test("a cancel by key removes a running message together with its successor", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const { messageId } = await q.put("runs", replace);
    const held = await q.take();
    const successorId = (await q.put("follows", replace)).messageId;
    const result = await queues.cancel({ queue, unique: replace.unique });
    expect(result).toEqual({ state: "in_flight", messageId, successorId });
    expect(await refusal(q.ack(held))).toBe("not_found");
    expect((await fixture.lockd.observation.messages({ queue })).messages).toEqual([]);
    await q.expectEmpty();
  });
}
