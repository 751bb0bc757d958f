/** Pause, rate, peek, cancel and purge, on every transport and store. */
import { pagesOf } from "../../src/api/call.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { expect, type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

const random = systemRandom();

async function purgeAll({ queues, queue }: QueueFixture, dryRun?: boolean) {
  const sum = { purged: 0, inFlight: 0 };
  for await (const page of pagesOf((cursor) => queues.purgeMessages({ queue, cursor, dryRun }))) {
    sum.purged += page.purged;
    sum.inFlight += page.inFlight;
  }
  return sum;
}

export function pauseCases(fixture: LockdFixture): void {
  test("a paused queue takes messages and acks, and delivers again after resume", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    await q.put("held");
    const held = await q.take();
    expect(await queues.configure({ queue, paused: true })).toEqual({ paused: true });
    await q.ack(held);
    expect((await queues.list({ queue })).queues).toMatchObject([{ paused: true, ready: 0 }]);
    await q.put("waits");
    await q.expectEmpty();
    expect((await queues.stats({ queue })).available).toBe(false);
    const waiting = q.take();
    await q.consumers(1);
    expect(await queues.configure({ queue, paused: false })).toEqual({});
    const delivery = await waiting;
    expect([await textOf(delivery), delivery.attempts]).toEqual(["waits", 1]);
    await q.ack(delivery);
    expect((await queues.list({ queue })).queues).toEqual([]);
  });

  test("a rate holds back all consumers until it is lifted; a wrong one is refused", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    expect(await refusal(queues.configure({ queue, paused: true, rate: "1/y" }))).toBe(
      "invalid_queue_option",
    );
    expect(await queues.configure({ queue, rate: "1/h" })).toEqual({ rate: "1/h" });
    for (const text of ["a", "b", "c"]) await q.put(text);
    expect(await q.page({ pageSize: 3 })).toHaveLength(1);
    await q.expectEmpty();
    expect((await queues.list({ queue })).queues).toMatchObject([{ rate: "1/h", ready: 2 }]);
    await queues.configure({ queue, rate: "none" });
    expect(await q.page({ pageSize: 3 })).toHaveLength(2);
  });
}

export function cancelCases(fixture: LockdFixture): void {
  test("peek pages through the messages and takes none", async () => {
    const q = new QueueFixture(fixture);
    const { observation } = fixture.lockd;
    await q.put("a");
    const { messageId } = await q.put("b", { group: "g", priority: -3 });
    const { cursor } = await observation.messages({ queue: q.queue, limit: 1 });
    const rest = await observation.messages({ queue: q.queue, cursor });
    expect(rest.messages).toMatchObject([{ messageId, group: "g", priority: -3, state: "ready" }]);
    expect([rest.cursor, (await q.take()).attempts]).toEqual([undefined, 1]);
  });

  test("a cancel removes a delivered message and its state, but not its dedupe key", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    const { messageId } = await q.put("x".repeat(20_000), { dedupeKey: "once" });
    const held = await q.take({ withState: true });
    await textOf(held);
    const state = { key: `q/${queue}/state/${messageId}`, ...held.state };
    await fixture.lockd.update(state, Buffer.from("{}"));
    expect(await queues.cancel({ queue, messageId })).toEqual({ state: "in_flight" });
    expect(await refusal(queues.extend(identityOf(held)))).toBe("not_found");
    await refusal(fixture.lockd.update(state, Buffer.from("{}")));
    expect(await refusal(queues.cancel({ queue, messageId }))).toBe("message_not_found");
    expect((await q.put("again", { dedupeKey: "once" })).duplicate).toBe(true);
    await q.expectEmpty();
  });

  test("a cancel in the middle of a group lets no message overtake", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    await q.put("first", { group: "g" });
    const { messageId } = await q.put("second", { group: "g", delaySeconds: 3600 });
    await q.put("third", { group: "g" });
    const first = await q.take();
    expect(await queues.cancel({ queue, messageId })).toEqual({ state: "delayed" });
    expect((await fixture.lockd.observation.messages({ queue })).messages).toHaveLength(2);
    await q.expectEmpty();
    await q.ack(first);
    expect(await textOf(await q.take())).toBe("third");
  });

  test("a cancel rolls back the whole transaction of a delivery", async () => {
    const q = new QueueFixture(fixture);
    const out = new QueueFixture(fixture);
    const txnId = random.xid();
    const { messageId } = await q.put("job");
    const held = await q.take({ txnId });
    const made = await out.put("result", { txnId });
    const staged = { queue: out.queue, messageId: made.messageId };
    expect(await refusal(q.queues.cancel(staged))).toBe("message_not_found");
    expect(await q.queues.cancel({ queue: q.queue, messageId })).toEqual({ state: "in_flight" });
    expect(await refusal(q.ack(held))).toBe("not_found");
    expect((await fixture.lockd.transactions.replay({ txnId })).state).toBe("rollback");
    await Promise.all([q.expectEmpty(), out.expectEmpty()]);
  });

  test("a purge leaves what is in flight or staged, and a dry run only counts", async () => {
    const q = new QueueFixture(fixture);
    const txnId = random.xid();
    for (const text of ["held", "behind"]) await q.put(text, { group: "g" });
    const held = await q.take();
    await Promise.all([q.put("ready"), q.put("later", { delaySeconds: 3600 })]);
    await q.put("staged", { txnId });
    expect(await purgeAll(q, true)).toEqual({ purged: 3, inFlight: 1 });
    expect(await purgeAll(q)).toEqual({ purged: 3, inFlight: 1 });
    expect(await purgeAll(q)).toEqual({ purged: 0, inFlight: 1 });
    await q.ack(held);
    await fixture.lockd.transactions.decide({ txnId, state: "commit", tcTerm: 1 });
    expect(await textOf(await q.take())).toBe("staged");
    await q.expectEmpty();
  });
}
