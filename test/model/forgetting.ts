/** Forgetting old votes. The mark is arbitrary, as a wrong clock would propose it. */
import type { VoterConfig } from "../../src/api/islands.ts";
import { raiseWatermarks } from "../../src/engine/consensus/acceptor-state.ts";
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import { majorityOf } from "../../src/engine/consensus/voters.ts";
import type { Store } from "./store.ts";
import type { Steps } from "./world.ts";

export function* forget(home: Store, config: VoterConfig, mark: number): Steps {
  const { world } = home;
  if (mark <= home.standing.votesFrom) return;
  for (const backendHash of world.shuffled(config.islands)) {
    const isDone = yield* world.call(home, { backendHash }, "close", (store) => {
      store.change(undefined, (now) => raiseWatermarks(now, { joinsFrom: mark }));
      return ![...store.held].some((txnId) => isOlder(txnId, mark));
    });
    if (isDone !== true && world.keeps("allDone")) return;
  }
  if (world.keeps("markVote") && !(yield* acceptMark(home, config, mark))) return;
  yield;
  if (home.clusterId !== config.clusterId) return;
  home.change(undefined, (now) => raiseWatermarks(now, { votesFrom: mark }));
  for (const witness of config.voters.filter(({ store }) => store !== undefined)) {
    yield* world.call(home, witness, "mark", (store) =>
      store.take(witness.storeId, config, { votesFrom: mark }),
    );
  }
}

function* acceptMark(home: Store, config: VoterConfig, mark: number): Steps<boolean> {
  const { world } = home;
  const joinsFrom = world.keeps("markRaises") ? mark : 0;
  let missing = majorityOf(config.voters);
  for (const voter of world.shuffled(config.voters)) {
    const standing = yield* world.call(home, voter, "mark", (store) => {
      store.refuseOthers(voter.storeId, config);
      return store.change(undefined, (now) => raiseWatermarks(now, { joinsFrom }));
    });
    if (standing !== undefined) missing -= 1;
    if (missing === 0) return true;
  }
  return false;
}
