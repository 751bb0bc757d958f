/** Messages as participants of transactions, on every transport and store. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Delivery } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { until } from "../support/until.ts";
import {
  addressOf,
  expect,
  freshKey,
  inTime,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

const random = systemRandom();

class TestQueue {
  readonly fixture: LockdFixture;
  readonly queue = `q-${random.xid()}`;

  constructor(fixture: LockdFixture) {
    this.fixture = fixture;
  }

  async put(text = "work"): Promise<void> {
    const request = { queue: this.queue, visibilityTimeoutSeconds: 600 };
    await this.fixture.lockd.queues.enqueue(request, Buffer.from(text));
  }

  async take(options: object = {}): Promise<Delivery> {
    const request = { queue: this.queue, owner: "w", waitSeconds: -1, ...options };
    const [delivery] = await this.fixture.lockd.queues.dequeue(request);
    if (delivery === undefined) throw new Error("no delivery");
    return delivery;
  }

  async isEmpty(): Promise<boolean> {
    return (await refusal(this.take())) === "waiting";
  }

  address({ messageId, leaseId, metaEtag, txnId, fencingToken }: Delivery) {
    return { queue: this.queue, messageId, leaseId, metaEtag, txnId, fencingToken };
  }
}

export function txnQueueCases(fixture: LockdFixture): void {
  test("a commit removes the message; a rollback returns it at once", async () => {
    for (const state of ["commit", "rollback"]) {
      const testQueue = new TestQueue(fixture);
      await testQueue.put();
      const txnId = random.xid();
      await testQueue.take({ txnId });
      const { participants } = await fixture.lockd.transactions.explain({ txnId });
      expect(participants).toHaveLength(1);
      expect(await fixture.lockd.transactions.decide({ txnId, state })).toEqual({ txnId, state });
      if (state === "commit") expect(await testQueue.isEmpty()).toBe(true);
      else expect((await testQueue.take()).attempts).toBe(2);
    }
  });

  test("a message's state is removed by a commit and kept by a rollback", async () => {
    for (const state of ["rollback", "commit"]) {
      const testQueue = new TestQueue(fixture);
      await testQueue.put();
      const txnId = random.xid();
      const delivery = await testQueue.take({ txnId, withState: true });
      expect((await fixture.lockd.transactions.explain({ txnId })).participants).toHaveLength(2);
      await fixture.lockd.transactions.decide({ txnId, state });
      if (state === "commit") expect(await testQueue.isEmpty()).toBe(true);
      else expect((await testQueue.take({ withState: true })).messageId).toBe(delivery.messageId);
    }
  });

  test("a rollback keeps the state that an earlier delivery left", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const stateOf = ({ queue, messageId, state }: Delivery) => ({
      key: `q/${queue}/state/${messageId}`,
      leaseId: state?.leaseId,
      txnId: state?.txnId,
      fencingToken: state?.fencingToken,
    });
    const settle = (delivery: Delivery) => ({
      ...testQueue.address(delivery),
      stateLeaseId: delivery.state?.leaseId,
      stateFencingToken: delivery.state?.fencingToken,
    });
    const first = await testQueue.take({ withState: true });
    await fixture.lockd.update(stateOf(first), json({ step: 1 }));
    await fixture.lockd.queues.nack(settle(first));
    const txnId = random.xid();
    const second = await testQueue.take({ withState: true, txnId });
    await fixture.lockd.update(stateOf(second), json({ step: 2 }));
    await fixture.lockd.transactions.decide({ txnId, state: "rollback" });
    const third = await testQueue.take({ withState: true });
    expect(await fixture.leasedText(stateOf(third))).toBe('{"step":1}');
    await fixture.lockd.queues.ack(settle(third));
    expect(await fixture.publicText(stateOf(third).key)).toBeUndefined();
  });

  test("an ack after the transaction was rolled back elsewhere acknowledges nothing", async ({
    expect,
  }) => {
    for (const isRedelivered of [false, true]) {
      const testQueue = new TestQueue(fixture);
      await testQueue.put();
      const txnId = random.xid();
      const delivery = await testQueue.take({ txnId });
      await fixture.lockd.transactions.decide({ txnId, state: "rollback" });
      if (isRedelivered) await testQueue.take();
      const late = fixture.lockd.queues.ack(testQueue.address(delivery));
      await expect(late).rejects.toMatchObject({ code: "queue_message_lease_mismatch" });
      if (!isRedelivered) expect((await testQueue.take()).attempts).toBe(2);
    }
  });

  test("ack commits the keys of its transaction, nack rolls them back", async () => {
    for (const settle of ["ack", "nack"] as const) {
      const testQueue = new TestQueue(fixture);
      await testQueue.put();
      const txnId = random.xid();
      const delivery = await testQueue.take({ txnId });
      const lease = await fixture.acquire({ key: freshKey("paid"), txnId });
      await fixture.lockd.update(addressOf(lease), json({ paid: true }));
      await fixture.lockd.queues[settle](testQueue.address(delivery));
      const text = await fixture.publicText(lease.key);
      expect(text).toBe(settle === "ack" ? '{"paid":true}' : undefined);
      expect(await testQueue.isEmpty()).toBe(settle === "ack");
    }
  });

  test("releasing a key of the transaction settles its message", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const txnId = random.xid();
    await testQueue.take({ txnId });
    const lease = await fixture.acquire({ key: freshKey("paid"), txnId });
    await fixture.lockd.update(addressOf(lease), json({ paid: true }));
    await fixture.lockd.release(addressOf(lease));
    expect(await testQueue.isEmpty()).toBe(true);
  });

  test("a nack with a delay hides the message, and returns its etag", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const delivery = await testQueue.take({ txnId: random.xid() });
    const address = { ...testQueue.address(delivery), delaySeconds: 1, intent: "failure" };
    const from = Date.now();
    const { requeued, metaEtag } = await fixture.lockd.queues.nack(address);
    expect([requeued, metaEtag === delivery.metaEtag]).toEqual([true, false]);
    const again = await testQueue.take({ waitSeconds: 0 });
    expect(Date.now() - from).toBeGreaterThanOrEqual(980);
    expect(again).toMatchObject({ attempts: 2, failureAttempts: 1 });
  });

  test("a consumer that lost the message cannot commit it", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const txnId = random.xid();
    const lost = await testQueue.take({ txnId });
    const participants = [
      { namespace: "default", key: `q/${testQueue.queue}/msg/${lost.messageId}` },
    ];
    const named = { txnId, participants, expiresAtUnix: 99_999_999_999 };
    // The transaction must outlive the lease, or recovery may roll it back before the commit.
    await fixture.lockd.transactions.decide({ ...named, state: "pending" });
    await fixture.lockd.queues.extend({ ...testQueue.address(lost), extendBySeconds: 1 });
    const other = await testQueue.take({ waitSeconds: 0 });
    const commit = fixture.lockd.transactions.decide({ ...named, state: "commit" });
    expect(await refusal(commit)).toBe("queue_message_lease_mismatch");
    // Recovery treats the participant as settled, because the message was redelivered.
    expect(await fixture.lockd.transactions.replay({ txnId })).toEqual({ txnId, state: "commit" });
    expect((await fixture.lockd.queues.ack(testQueue.address(other))).acked).toBe(true);
  });

  test("a bound transaction is rolled back before it loses its message", async () => {
    const { line: testQueue, lease } = await inTime(async (visibilityTimeoutSeconds) => {
      const one = new TestQueue(fixture);
      await one.put();
      const txnId = random.xid();
      await one.take({ txnId, txnBound: true, visibilityTimeoutSeconds });
      const paid = await fixture.acquire({ key: freshKey("paid"), txnId });
      await fixture.lockd.update(addressOf(paid), json({ paid: true }));
      return { line: one, lease: paid };
    });
    const { txnId } = lease;
    const other = await testQueue.take({ waitSeconds: 0 });
    const { state } = await fixture.lockd.transactions.explain({ txnId });
    expect(state).toBe("rollback");
    const commit = { txnId, state: "commit" };
    expect((await fixture.lockd.transactions.decide(commit)).state).toBe("rollback");
    expect(await fixture.publicText(lease.key)).toBeUndefined();
    expect((await fixture.lockd.queues.ack(testQueue.address(other))).acked).toBe(true);
  });

  test("a bound transaction commits late if its message was not redelivered", async () => {
    const {
      line: testQueue,
      txnId,
      lease,
      seconds,
    } = await inTime(async (seconds) => {
      const testQueue = new TestQueue(fixture);
      await testQueue.put();
      const txnId = random.xid();
      await testQueue.take({ txnId, txnBound: true, visibilityTimeoutSeconds: seconds });
      const lease = await fixture.acquire({ key: freshKey("paid"), txnId });
      await fixture.lockd.update(addressOf(lease), json({ paid: true }));
      return { line: testQueue, txnId, lease, seconds };
    });
    await sleep(1_000 * seconds + 200);
    const commit = { txnId, state: "commit" };
    expect((await fixture.lockd.transactions.decide(commit)).state).toBe("commit");
    expect(await fixture.publicText(lease.key)).toBe('{"paid":true}');
    expect(await testQueue.isEmpty()).toBe(true);
  });

  test("a waiting consumer gets what a rollback gives back", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const txnId = random.xid();
    await testQueue.take({ txnId });
    const waiting = testQueue.take({ waitSeconds: 0 });
    const { queue } = testQueue;
    await until(async () => (await fixture.lockd.queues.stats({ queue })).waitingConsumers === 1);
    await fixture.lockd.transactions.decide({ txnId, state: "rollback" });
    expect((await waiting).attempts).toBe(2);
  });

  test("a decided transaction takes no more messages", async () => {
    const testQueue = new TestQueue(fixture);
    await testQueue.put();
    const txnId = random.xid();
    const lease = await fixture.acquire({ txnId });
    await fixture.lockd.update(addressOf(lease), json({}));
    const foreign = [{ namespace: "default", key: "elsewhere", backendHash: "other" }];
    const commit = { txnId, state: "commit", participants: foreign };
    expect(await refusal(fixture.lockd.transactions.decide(commit))).toBe("txn_fanout_failed");
    expect(await refusal(testQueue.take({ txnId }))).toBe("txn_conflict");
    // Nothing has happened to the message.
    expect((await testQueue.take()).attempts).toBe(1);
  });
}
