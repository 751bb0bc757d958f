/** Every island gets the same outcome, whoever asks for what, and whichever island is away. */
import assert from "node:assert/strict";
import { LockdApiError } from "../../../src/api/errors.ts";
import type { Outcome } from "../../../src/api/islands.ts";
import type { Island } from "../harness/cluster.ts";
import { killAll, type Stage } from "../stage.ts";
import { longSeconds, Txn } from "../txn.ts";

export async function appliedByTerm(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, [follower]);
  const owner = await cluster.owner(follower);
  const { id: txnId, participants } = txn;
  const targetBackendHash = follower.backendHash;
  const request = { txnId, participants, tcTerm: leader.term, targetBackendHash };
  const apply = (state: Outcome, change = {}, at = owner) => {
    return () => at.lockd.transactions.apply(state, { ...request, ...change });
  };
  await stage.whileLeading(async () => {
    for (const tcTerm of [leader.term - 1, leader.term + 1].filter((term) => term > 0)) {
      await stage.refusal("tc_term_stale", apply("commit", { tcTerm }));
    }
    await stage.refusal("tc_term_required", apply("commit", { tcTerm: undefined }));
    const elsewhere = { targetBackendHash: leader.island.backendHash };
    await stage.refusal("txn_backend_mismatch", apply("commit", elsewhere));
    for (const standby of follower.servers.filter((server) => server !== owner)) {
      await stage.refusal("node_passive", apply("commit", {}, standby));
    }
    await txn.expectHeld(follower);
    for (const _ of [1, 2]) assert.equal((await stage.repeat(apply("commit"))).state, "commit");
    await stage.refusal("txn_conflict", apply("rollback"));
  });
  // The island has rightly logged an alarm about that rollback.
  stage.txnIds.delete(txnId);
  await txn.expect("commit");
}

export async function participantAway(stage: Stage, how: "killed" | "frozen"): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, cluster.islands);
  if (how === "killed") await killAll(follower.servers);
  else for (const server of follower.servers) server.freeze();
  const commit = () => txn.decide(leader.island, "commit", "names the cluster");
  const { detail } = await stage.refusal("txn_fanout_failed", commit);
  assert.match(detail, new RegExp(`is committed.*${follower.backendHash}`));
  const present = cluster.islands.filter((island) => island !== follower);
  await txn.expect("commit", present);
  await cluster.restore();
  await txn.expect("commit");
}

/** Repeats the request, and returns the outcome, which may be the opposite one. */
function outcomeOf(stage: Stage, wanted: Outcome, decide: () => Promise<{ state: string }>) {
  return stage.repeat(decide).then(
    ({ state }) => {
      assert.equal(state, wanted);
      return wanted;
    },
    (error: unknown): Outcome => {
      if (!(error instanceof LockdApiError) || error.code !== "txn_conflict") throw error;
      return wanted === "commit" ? "rollback" : "commit";
    },
  );
}

const inTurn = (islands: readonly Island[], turn: number) =>
  islands[turn % islands.length] as Island;

export async function decisionsAtOnce(stage: Stage): Promise<void> {
  const { islands } = stage.cluster;
  const txn = await Txn.staged(stage, islands);
  const decisions = Array.from({ length: 100 }, (_, turn) => {
    // Each island gets both requests, from both kinds of caller.
    const round = Math.floor(turn / islands.length);
    const wanted = ((turn % islands.length) + round) % 2 === 0 ? "commit" : "rollback";
    const caller = round % 4 < 2 ? "names the cluster" : "bare";
    return outcomeOf(stage, wanted, () => txn.decide(inTurn(islands, turn), wanted, caller));
  });
  const outcomes = [...new Set(await Promise.all(decisions))];
  assert.equal(outcomes.length, 1);
  await txn.expect(outcomes[0] as Outcome);
}

/** Ends the transaction's lease on one island. Returns a call that tries to take the key. */
async function letLeaseEnd(stage: Stage, txn: Txn, island: Island) {
  const { lockd } = island;
  const lease = await txn.acquire(island);
  await stage.repeat(() => lockd.keepAlive({ ...lease, ttlSeconds: 1 }));
  await stage.cluster.until("the lease to end", async () => {
    return ((await lockd.status(lease)).remainingMs ?? 0) <= 0;
  });
  const request = { key: txn.key, owner: "next", ttlSeconds: longSeconds, blockSeconds: -1 };
  return async () => lockd.release({ ...(await lockd.acquire(request)), rollback: true });
}

export async function expiryBeatsCommit(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, cluster.islands);
  await cluster.until("the key", await letLeaseEnd(stage, txn, follower));
  await stage.refusal("txn_conflict", () => txn.decide(leader.island, "commit"));
  await txn.expect("rollback");
}

export async function expiryWhileCutOff(stage: Stage): Promise<void> {
  const { cluster, leader, follower } = stage;
  const txn = await Txn.staged(stage, cluster.islands);
  const rest = cluster.servers.filter((server) => !follower.servers.includes(server));
  cluster.network.partition(follower.servers, rest, "reset");
  const takeKey = await letLeaseEnd(stage, txn, follower);
  const commit = () => txn.decide(leader.island, "commit", "names the cluster");
  // Both sides reach the witness, and with it either may be a majority.
  const mayDecide = stage.isMajority([follower]);
  if (mayDecide) {
    await cluster.until("the key", takeKey);
    await stage.refusal("txn_conflict", commit);
  } else {
    await stage.refusal("waiting", takeKey);
    await stage.refusal("txn_fanout_failed", commit);
    await stage.refusal("waiting", takeKey);
    await txn.expectHeld(follower);
  }
  cluster.network.heal();
  await txn.expect(mayDecide ? "rollback" : "commit");
}

/** Each transaction spans all islands. The leader is killed in the middle round. */
export async function concurrentFanOut(stage: Stage): Promise<void> {
  const { leader, lasting } = stage;
  const { rounds, width } = stage.topology.load ?? { rounds: 3, width: 8 };
  const wanted = (turn: number): Outcome => (turn % 4 === 3 ? "rollback" : "commit");
  const run = async (txn: Txn, turn: number): Promise<void> => {
    await Promise.all(lasting.map((island) => txn.save(island)));
    const at = inTurn(lasting, Math.floor(turn / 3));
    if (turn % 3 === 0) await txn.release(at, wanted(turn));
    else await txn.end(at, wanted(turn), turn % 3 === 1 ? "bare" : "names the cluster");
  };
  const all: Txn[][] = [];
  for (let round = 1; round <= rounds; round += 1) {
    const txns = Array.from({ length: width }, () => new Txn(stage, { attaches: false }));
    all.push(txns);
    await Promise.all(txns.flatMap((txn) => lasting.map((island) => txn.acquire(island))));
    const crashes = round === Math.ceil(rounds / 2);
    const victim = crashes ? await stage.cluster.elect(leader.island) : undefined;
    const running = txns.map(run);
    const crash = async (): Promise<void> => {
      // When the first has ended, the others are at all steps from staging to applying.
      await Promise.race(running);
      await victim?.server.kill();
      stage.revive(leader.island);
    };
    await Promise.all([...running, crash()]);
  }
  for (const txns of all) await Promise.all(txns.map((txn, turn) => txn.expect(wanted(turn))));
}
