/** Raising the watermark. Its value is arbitrary, as a wrong clock would propose it. */
import type { VoterConfig } from "../../src/api/islands.ts";
import { isOlder } from "../../src/engine/txn-ids.ts";
import { raiseWatermarks } from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import { majorityOf } from "../../src/features/islands/engine/consensus/voters.ts";
import type { Steps } from "./simulation.ts";
import type { Store } from "./store.ts";

export function* forget(home: Store, config: VoterConfig, watermark: number): Steps {
  const { simulation } = home;
  if (watermark <= home.acceptorState.votesFrom) return;
  for (const backendHash of simulation.shuffled(config.islands)) {
    const isDone = yield* simulation.call(home, { backendHash }, "close", (store) => {
      store.change(undefined, (now) => raiseWatermarks(now, { joinsFrom: watermark }));
      return ![...store.held].some((txnId) => isOlder(txnId, watermark));
    });
    if (isDone !== true && simulation.keeps("allDone")) return;
  }
  if (simulation.keeps("watermarkVote") && !(yield* acceptWatermark(home, config, watermark)))
    return;
  yield;
  if (home.clusterId !== config.clusterId) return;
  home.change(undefined, (now) => raiseWatermarks(now, { votesFrom: watermark }));
  for (const witness of config.voters.filter(({ store }) => store !== undefined)) {
    yield* simulation.call(home, witness, "watermark", (store) =>
      store.take(witness.storeId, config, { votesFrom: watermark }),
    );
  }
}

function* acceptWatermark(home: Store, config: VoterConfig, watermark: number): Steps<boolean> {
  const { simulation } = home;
  const joinsFrom = simulation.keeps("watermarkRaises") ? watermark : 0;
  let missing = majorityOf(config.voters);
  for (const voter of simulation.shuffled(config.voters)) {
    const acceptorState = yield* simulation.call(home, voter, "watermark", (store) => {
      store.refuseOthers(voter.storeId, config);
      return store.change(undefined, (now) => raiseWatermarks(now, { joinsFrom }));
    });
    if (acceptorState !== undefined) missing -= 1;
    if (missing === 0) return true;
  }
  return false;
}
