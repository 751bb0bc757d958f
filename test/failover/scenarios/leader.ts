/** The leader dies, freezes or cannot be reached. */
import assert from "node:assert/strict";
import { LockdApiError, LockdTransportError } from "../../../src/api/errors.ts";
import type { Island } from "../harness/cluster.ts";
import { Disturbed, hasOwner, killAll, type Stage } from "../stage.ts";
import { Txn } from "../txn.ts";

/** A bare `decide` must be refused, unless the island knows a leader of a later term by now. */
async function expectBareRefusal(stage: Stage, at: Island): Promise<void> {
  const { server, term } = stage.leader;
  const owner = await stage.cluster.owner(at);
  const result = await new Txn(stage).decide(owner, "rollback").catch((error: unknown) => error);
  if (result instanceof LockdApiError && result.code === "tc_unavailable") return;
  if (result instanceof LockdApiError && result.code === "tc_not_leader") {
    if (result.leaderEndpoint === server.url) return;
  } else if (result instanceof Error) throw result;
  const now = await owner.lockd.cluster.leader({});
  assert((now.term ?? 0) > term, `without a leader, a bare decide gave ${JSON.stringify(result)}`);
}

export async function leaderDiesWithPending(stage: Stage): Promise<void> {
  const { cluster, leader, follower, lasting } = stage;
  const committed = await Txn.staged(stage, lasting);
  const rolledBack = await Txn.staged(stage, lasting);
  await leader.server.kill();
  await expectBareRefusal(stage, follower);
  const meanwhile = await Txn.staged(stage, stage.others);
  await meanwhile.end(follower, "commit", "names the cluster");
  await meanwhile.expect("commit");

  const next = await stage.nextLeader();
  stage.revive(leader.island);
  for (const island of lasting) await committed.expectHeld(island);
  await committed.end(lasting.find((island) => island !== next.island) ?? follower, "commit");
  await committed.expect("commit");
  for (const { lockd } of cluster.islands.filter(hasOwner)) {
    const { state } = await stage.repeat(() => lockd.transactions.replay({ txnId: committed.id }));
    assert.equal(state, "commit");
  }
  await rolledBack.release(follower, "rollback");
  await rolledBack.expect("rollback");
}

/** `next` is what the client does after its commit got no response. */
export async function leaderDiesAfterDeciding(
  stage: Stage,
  next: "repeats" | "replays" | "does nothing",
): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, stage.lasting);
  const { response } = await txn.decideAndHold("commit", await cluster.owner(follower));
  await leader.server.kill();
  assert((await response) instanceof LockdTransportError, "the client got a response");
  cluster.network.heal();

  if (next === "replays") {
    const replay = () => follower.lockd.transactions.replay({ txnId: txn.id });
    assert.equal((await stage.repeat(replay)).state, "commit");
  }
  if (next === "repeats") {
    stage.revive(leader.island);
    await txn.end(follower, "commit", "names the cluster");
    await txn.end(follower, "commit", "bare");
  }
  await txn.expect("commit", [...stage.others]);
  await cluster.restore();
  await stage.refusal("txn_conflict", () => txn.decide(follower, "rollback"));
  await txn.expect("commit");
}

export async function onlyVoterDies(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const { config } = await stage.repeat(() => follower.lockd.islands.status({}));
  const nameVoters = (voters: readonly object[]) =>
    stage.repeat(async () => (await cluster.leader()).server.lockd.islands.nameVoters({ voters }));
  await nameVoters([{ backendHash: leader.island.backendHash }]);
  const txn = await Txn.staged(stage, [leader.island, follower]);
  await txn.decideAndHold("commit", await cluster.owner(follower));
  await killAll(leader.island.servers);
  await stage.nextLeader();
  for (const caller of ["bare", "names the cluster"] as const) {
    await stage.refusal("tc_unavailable", () => txn.decide(follower, "rollback", caller));
  }
  await txn.expectHeld(follower);

  cluster.network.heal();
  stage.revive(leader.island);
  await txn.expect("commit");
  await nameVoters(config?.voters.map(({ backendHash, store }) => ({ backendHash, store })) ?? []);
}

export async function forwarding(stage: Stage): Promise<void> {
  const { leader, follower } = stage;
  const txn = await Txn.staged(stage, [leader.island]);
  const { id: txnId } = txn;
  const { transactions } = follower.lockd;
  const named = { namespace: "default", key: "named", backendHash: leader.island.backendHash };
  const expiresAtUnix = Math.ceil(Date.now() / 1_000) + 1_700;
  const atLeader = () => stage.repeat(() => leader.island.lockd.transactions.explain({ txnId }));
  await stage.whileLeading(async () => {
    const request = { txnId, participants: [named], expiresAtUnix, tcTerm: leader.term + 7 };
    await stage.repeat(() => transactions.decide({ ...request, state: "pending" }));
    const pending = await atLeader();
    assert.partialDeepStrictEqual(pending, { expiresAtUnix, participants: [named] });
    await stage.repeat(() => transactions.decide({ ...request, state: "commit" }));
    assert.partialDeepStrictEqual(await atLeader(), { state: "commit", tcTerm: leader.term });
  });
  await txn.expect("commit");
}

/** The leader keeps its lease throughout, so nothing here can be waiting for an election. */
export async function leaderUnreachable(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const byId = await Txn.staged(stage, cluster.islands);
  const owner = await cluster.owner(follower);
  cluster.network.cut(owner, leader.server, "stall");
  await stage.whileLeading(async () => {
    const bare = { txnId: stage.newId(), state: "pending" };
    const error = await stage.refusal("tc_not_leader", () => owner.lockd.transactions.decide(bare));
    assert.equal(error.leaderEndpoint, leader.server.url);
  });
  const byRelease = await Txn.staged(stage, stage.others);
  await byRelease.release(follower, "commit");
  await byRelease.expect("commit");
  // The outcome cannot be sent to the leader's island, which is a participant.
  await stage.refusal("txn_fanout_failed", () => byId.decide(owner, "commit", "names the cluster"));
  await byId.expect("commit", [...stage.others]);
  if (!(await stage.isLeading())) throw new Disturbed("the leader changed without a fault");
  cluster.network.heal();
  await byId.expect("commit");
}

export async function leaderFreezes(stage: Stage): Promise<void> {
  const { cluster, leader, follower, others } = stage;
  const before = await Txn.staged(stage, cluster.islands);
  leader.server.freeze();
  const meanwhile = await Txn.staged(stage, others);
  await meanwhile.release(follower, "commit");
  await meanwhile.expect("commit");
  const rollback = { txnId: before.id, state: "rollback", clusterId: stage.clusterId };
  const decided = follower.lockd.transactions.decide(rollback).catch(() => {});
  await stage.nextLeader();
  await decided;
  await stage.repeat(() => follower.lockd.transactions.decide(rollback));

  // It wakes up believing that it leads, and that the transaction is pending.
  const late = before.decide(leader.server, "commit").catch((error: unknown) => error);
  leader.server.thaw();
  assert((await late) instanceof Error, "the former leader committed what was rolled back");
  await before.expect("rollback");
}

export async function quorumLost(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, [leader.island, follower]);
  const survivor = await cluster.owner(follower);
  await killAll(cluster.servers.filter((server) => server !== survivor));
  await expectBareRefusal(stage, follower);

  // The survivor elects itself when the others' memberships have ended, but the voters stay.
  await stage.nextLeader();
  const code = stage.isMajority([follower]) ? "txn_fanout_failed" : "tc_unavailable";
  for (const caller of ["bare", "names the cluster"] as const) {
    await stage.refusal(code, () => txn.decide(survivor, "commit", caller));
  }
  await (code === "tc_unavailable" ? txn.expectHeld(follower) : txn.expect("commit"));

  await cluster.restore();
  await txn.end(follower, "commit");
  await txn.expect("commit");
  const stale = { txnId: txn.id, tcTerm: leader.term };
  await stage.refusal("tc_term_stale", () => follower.lockd.transactions.apply("commit", stale));
}

export async function fullRestart(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, [leader.island, follower]);
  await killAll(cluster.servers);
  await cluster.restore();
  await stage.nextLeader();
  await txn.expectHeld(follower);
  await txn.end(follower, "commit");
  await txn.expect("commit");
}
