/** Several servers on one store: what the next owner finds after the last one has died. */
import assert from "node:assert/strict";
import type { Outcome } from "../../../src/api/islands.ts";
import type { Island } from "../harness/cluster.ts";
import type { Server } from "../harness/server.ts";
import { killAll, type Stage } from "../stage.ts";
import { Txn } from "../txn.ts";
import { Queue } from "./queues.ts";

async function ownerAndStandby({ cluster }: Stage, island: Island): Promise<[Server, Server]> {
  const owner = await cluster.owner(island);
  const standby = island.servers.find((server) => server !== owner);
  assert(standby !== undefined);
  return [owner, standby];
}

export async function standbyTakesOver(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, cluster.islands);
  const [owner, standby] = await ownerAndStandby(stage, follower);
  await stage.refusal("node_passive", () => standby.lockd.status({ key: txn.key }));
  await owner.kill();
  // Until the takeover this fails with txn_fanout_failed, and is repeated.
  await txn.end(leader.island, "commit", "names the cluster");
  await txn.expect("commit");
  assert.notEqual(await cluster.owner(follower), owner);
}

export async function islandRestarts(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const { lockd } = follower;
  const both = [leader.island, follower];
  const decided = await Txn.staged(stage, both);
  const pending = await Txn.staged(stage, both);
  const queue = new Queue(stage, follower);
  await queue.send(decided);
  const local = new Txn(stage, { isLocal: true });
  await local.save(follower);
  const expired = await Txn.staged(stage, both);
  const lease = await expired.acquire(follower);
  await local.end(follower, "commit");
  await stage.repeat(() => lockd.keepAlive({ ...lease, ttlSeconds: 1 }));
  await decided.decideAndHold("commit", await cluster.owner(follower));
  await killAll(follower.servers);
  cluster.network.heal();
  stage.revive(follower);

  // The leader is still held at its gate, so the island has to find the outcome itself.
  await queue.finish(await queue.take());
  await decided.expect("commit");
  await local.expect("commit");
  leader.server.openGate(decided.id);
  const next = { key: expired.key, owner: "next", blockSeconds: -1 };
  await lockd.release(await cluster.until("the expired key", () => lockd.acquire(next)));
  await expired.expect("rollback");
  await pending.expectHeld(follower);
  await pending.end(follower, "commit");
  await pending.expect("commit");
}

interface QueueCase {
  readonly state: Outcome;
  readonly hasState?: boolean;
  /** The transaction also changes a key, and sends a message to another queue. */
  readonly isMixed?: boolean;
}

/**
 * The owner dies after two decisions: its own of a local transaction, and the leader's of a
 * distributed one, which the owner has not heard of.
 */
export async function ownerDiesAfterDecision(stage: Stage, options: QueueCase): Promise<void> {
  const { cluster, leader, follower } = stage;
  const { state, hasState = false, isMixed = false } = options;
  const prepare = async (isLocal: boolean) => {
    const txn = new Txn(stage, { isLocal });
    const input = new Queue(stage, follower, { hasState });
    const output = new Queue(stage, follower);
    const delivery = await input.sendAndTake(txn);
    if (isMixed) await Promise.all([txn.save(follower), output.send(txn)]);
    if (isMixed && !isLocal) await txn.save(leader.island);
    return { txn, input, output, delivery };
  };
  const [local, distributed] = await Promise.all([prepare(true), prepare(false)]);
  const owner = await cluster.owner(follower);
  await distributed.txn.decideAndHold(state, owner);
  await local.txn.end(follower, state);
  await owner.kill();
  leader.server.openGate(distributed.txn.id);
  for (const { txn, input, output, delivery } of [local, distributed]) {
    await (state === "commit" ? input.expectEmpty(delivery) : input.finish(await input.take()));
    await txn.expect(state);
    if (isMixed && state === "commit") await output.finish(await output.take());
    await output.expectEmpty();
  }
}

export async function consumerFollowsTakeover(stage: Stage): Promise<void> {
  const queue = new Queue(stage, stage.follower);
  const { delivered } = await queue.startConsumer();
  await (await stage.cluster.owner(stage.follower)).kill();
  await queue.untilConsumerWaits();
  await queue.send();
  await queue.finish(await delivered);
}

/** With `--ha concurrent` clients may use either server. */
export async function consumerOnOtherServer(stage: Stage): Promise<void> {
  // A standby on a local disk does not forward.
  const island = [stage.follower, ...stage.others].find(({ store }) => store !== "disk");
  assert(island !== undefined);
  const [owner, standby] = await ownerAndStandby(stage, island);
  await standby.stop();
  standby.start(["--ha", "concurrent"]);
  for (const [consumer, producer] of [
    [standby, owner],
    [owner, standby],
  ] as const) {
    const queue = new Queue(stage, island);
    const first = await queue.startConsumer(consumer.lockd);
    await queue.send(undefined, producer.lockd);
    await queue.finish(await first.delivered);

    const returned = new Queue(stage, island);
    const txn = new Txn(stage);
    await returned.sendAndTake(txn);
    const second = await returned.startConsumer(consumer.lockd);
    await stage.repeat(() => txn.decide(producer, "rollback"));
    await returned.finish(await second.delivered);
  }
  await standby.stop();
}
