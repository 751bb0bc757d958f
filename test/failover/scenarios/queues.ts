/** Messages and their states, while the leader or the owner of their store dies. */
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { chunksOf } from "../../../src/api/bodies.ts";
import type { Outcome } from "../../../src/api/islands.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Island } from "../harness/cluster.ts";
import type { Stage } from "../stage.ts";
import { longSeconds, Txn } from "../txn.ts";

const stateKeyOf = ({ queue, messageId }: Delivery): string => `q/${queue}/state/${messageId}`;

function addressOf(delivery: Delivery) {
  const { state } = delivery;
  return { ...delivery, stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
}

/** A new queue on one island. Its one message has the queue's name as payload. */
export class Queue {
  readonly name: string;
  readonly #stage: Stage;
  readonly #island: Island;
  readonly #hasState: boolean;
  #deliveries = 0;

  constructor(stage: Stage, island: Island, { hasState = false } = {}) {
    this.name = stage.newId();
    this.#stage = stage;
    this.#island = island;
    this.#hasState = hasState;
  }

  async send(txn?: Txn, lockd: Lockd = this.#island.lockd): Promise<void> {
    const { name: queue } = this;
    const request = { queue, dedupeKey: queue, txnId: txn?.id, txnLocal: txn?.isLocal };
    const enqueue = () => lockd.queues.enqueue(request, Buffer.from(queue));
    const { messageId } = await this.#stage.repeat(enqueue);
    txn?.add(this.#island, `q/${queue}/msg/${messageId}`);
  }

  /** Waits for the message, which must have been delivered only through this object. */
  async take(txn?: Txn, lockd: Lockd = this.#island.lockd): Promise<Delivery> {
    const request = { queue: this.name, owner: "matrix", withState: this.#hasState };
    const joins = { txnId: txn?.id, txnLocal: txn?.isLocal };
    const times = { visibilityTimeoutSeconds: longSeconds, waitSeconds: 140 };
    const dequeue = () => lockd.queues.dequeue({ ...request, ...joins, ...times });
    const [delivery] = await this.#stage.repeat(dequeue);
    assert(delivery !== undefined);
    this.#deliveries += 1;
    const found = { payload: await text(chunksOf(delivery.payload)), attempts: delivery.attempts };
    assert.deepEqual(found, { payload: this.name, attempts: this.#deliveries });
    txn?.add(this.#island, `q/${this.name}/msg/${delivery.messageId}`);
    if (this.#hasState) txn?.add(this.#island, stateKeyOf(delivery));
    return delivery;
  }

  /** Sends the message and takes it in `txn`. Its state is "kept", with "staged" on top. */
  async sendAndTake(txn: Txn): Promise<Delivery> {
    const { lockd } = this.#island;
    await this.send();
    if (!this.#hasState) return await this.take(txn);
    const first = await this.take();
    await this.#saveState(first, "kept");
    await this.#stage.repeat(() => lockd.queues.nack({ ...addressOf(first), intent: "defer" }));
    const delivery = await this.take(txn);
    await this.#saveState(delivery, "staged");
    const extension = { ...addressOf(delivery), extendBySeconds: longSeconds };
    return { ...delivery, ...(await this.#stage.repeat(() => lockd.queues.extend(extension))) };
  }

  /** Resolves when the consumer waits at the owner. */
  async startConsumer(lockd?: Lockd): Promise<{ readonly delivered: Promise<Delivery> }> {
    const delivered = this.take(undefined, lockd);
    const early = delivered.then(() => assert.fail("a message was delivered before its time"));
    await Promise.race([this.untilConsumerWaits(), early]);
    return { delivered };
  }

  async untilConsumerWaits(): Promise<void> {
    await this.#stage.cluster.until("a waiting consumer", async () => {
      return (await this.#island.lockd.queues.stats({ queue: this.name })).waitingConsumers > 0;
    });
  }

  /** Checks that no staged change of the state has survived, and acknowledges the message. */
  async finish(delivery: Delivery): Promise<void> {
    const { lockd } = this.#island;
    if (this.#hasState) {
      const lease = { ...delivery.state, key: stateKeyOf(delivery) };
      const { body } = await this.#stage.repeat(() => lockd.get(lease));
      assert.equal(await text(chunksOf(body)), '"kept"');
    }
    await this.#stage.repeat(() => lockd.queues.ack(addressOf(delivery)));
    await this.expectEmpty(delivery);
  }

  /** Waits until the message is gone, and with it the state that `delivery` had. */
  async expectEmpty(delivery?: Delivery): Promise<void> {
    const { lockd } = this.#island;
    await this.#stage.cluster.until(`the queue ${this.name} to be empty`, async () => {
      const { queues } = await lockd.queues.list({ queue: this.name });
      const left = queues.filter((one) => one.ready + one.delayed + one.inFlight + one.dead > 0);
      assert.deepEqual(left, []);
    });
    if (delivery?.state === undefined) return;
    const key = stateKeyOf(delivery);
    await this.#stage.cluster.until("the state to be gone", async () => {
      return !(await lockd.get({ key, public: true })).exists;
    });
  }

  async #saveState(delivery: Delivery, value: string): Promise<void> {
    const lease = { ...delivery.state, key: stateKeyOf(delivery) };
    const body = Buffer.from(JSON.stringify(value));
    await this.#stage.repeat(() => this.#island.lockd.update(lease, body));
  }
}

export async function messageWhileLeaderDies(
  stage: Stage,
  end: Outcome | "ack" | "expiry",
): Promise<void> {
  const { leader, follower } = stage;
  const queue = new Queue(stage, follower, { hasState: true });
  const txn = await Txn.staged(stage, stage.lasting);
  const delivery = await queue.sendAndTake(txn);
  const isCommit = end === "commit" || end === "ack";
  const consumer = isCommit ? undefined : await queue.startConsumer();
  await leader.server.kill();
  const { queues } = follower.ordinary;
  if (end === "ack") await stage.repeat(() => queues.ack(addressOf(delivery)));
  if (end === "expiry") {
    await stage.repeat(() => queues.extend({ ...addressOf(delivery), extendBySeconds: 1 }));
    await consumer?.delivered;
  }
  stage.revive(leader.island);
  if (end === "expiry") await stage.refusal("txn_conflict", () => txn.decide(follower, "commit"));
  if (end === "commit") await txn.end(follower, end, "bare");
  if (end === "rollback") await txn.end(follower, end, "names the cluster");
  await (consumer ? queue.finish(await consumer.delivered) : queue.expectEmpty(delivery));
  await txn.expect(isCommit ? "commit" : "rollback");
}

/**
 * The transaction loses its message after the leader's death, and a second transaction takes it.
 * The first consumer can then neither settle the message, nor decide the second transaction.
 */
export async function staleLeaseAfterLeaderDies(
  stage: Stage,
  end: "rollback" | "expiry",
): Promise<void> {
  const { leader } = stage;
  // The leader's own store, unless that dies with it, and a store that stays up.
  const islands = stage.lasting.filter((one) => [leader.island, stage.follower].includes(one));
  const first = await Txn.staged(stage, stage.lasting);
  const messages = [];
  for (const island of islands) {
    const queue = new Queue(stage, island, { hasState: true });
    messages.push({ queue, island, stale: addressOf(await queue.sendAndTake(first)) });
  }
  await leader.server.kill();
  stage.revive(leader.island);
  if (end === "rollback") await first.end(stage.follower, end);
  else {
    const { island, stale } = messages[0] ?? assert.fail("no island outlives the leader");
    await stage.repeat(() => island.ordinary.queues.extend({ ...stale, extendBySeconds: 1 }));
  }
  const second = await Txn.staged(stage, stage.lasting);
  for (const { queue, island, stale } of messages) {
    const { queues } = island.ordinary;
    const { fencingToken, metaEtag } = await queue.take(second);
    assert(fencingToken > stale.fencingToken, "the new delivery has a higher fencing token");
    // The lease alone must be enough for the refusal, even beside the current token and etag.
    for (const claim of [stale, { ...stale, fencingToken, metaEtag, txnId: second.id }]) {
      const code = "queue_message_lease_mismatch";
      await stage.refusal(code, () => queues.ack(claim));
      await stage.refusal(code, () => queues.nack(claim));
      await stage.refusal(code, () => queues.extend({ ...claim, extendBySeconds: 1 }));
    }
  }
  await first.expect("rollback");
  await second.end(stage.follower, "commit");
  await second.expect("commit");
  for (const { queue, stale } of messages) await queue.expectEmpty(stale);
}
