/** Checks liveness: when the faults stop, every transaction and reconfiguration must end. */
import { isOlder } from "../../src/engine/txn-ids.ts";
import { majorityOf } from "../../src/features/islands/engine/consensus/voters.ts";
import { bringBack, clusterPeersOf, intact, recover } from "./damage.ts";
import { ask } from "./events.ts";
import { Violation } from "./judge.ts";
import { reconcileOnce } from "./reconciler.ts";
import type { Simulation } from "./simulation.ts";
import type { Store } from "./store.ts";
import { txnName } from "./trace-text.ts";

const roundsMax = 20;

/** @throws Violation */
export function playToTheEnd(simulation: Simulation): void {
  simulation.stopFaults();
  for (const store of [...simulation.stores]) {
    store.cutUntil = 0;
    bringBack(store);
    // Of a store and its copy, the operator stops the copy.
    const isCopy = simulation.stores.find(({ name }) => name === store.name) !== store;
    if (isCopy) simulation.stores.splice(simulation.stores.indexOf(store), 1);
  }
  for (let round = 0; ; round += 1) {
    const unfinished = simulation.islands.flatMap((home) => whyUnfinished(home) ?? []);
    if (unfinished.length === 0) break;
    if (round === roundsMax) throw new Violation("no end", unfinished.join("; "));
    for (const home of simulation.islands) catchUp(home);
  }
  // Asking again for every outcome reveals errors that have stayed hidden.
  for (const txnId of simulation.judge.homes.keys()) {
    for (const home of simulation.islands) {
      ask(home, txnId);
      simulation.run();
    }
  }
}

function catchUp(home: Store): void {
  const { simulation } = home;
  simulation.start(`${home.name} reconciles`, home, reconcileOnce(home));
  simulation.run();
  if (home.isOverruled) return;
  // Without damage, no operator may be needed.
  if (simulation.damages > 0) recover(home);
  for (const txnId of home.held) {
    if (mayBeForced(home, txnId)) home.held.delete(txnId);
    else ask(home, txnId);
  }
  simulation.run();
}

/** `lockd txn resolve --force`, for a restored participant that is older than the watermarks. */
function mayBeForced(home: Store, txnId: string): boolean {
  const { simulation, acceptorState } = home;
  const isExcused = home.isExcused || simulation.judge.wasDropped(home);
  const watermark = acceptorState.config === undefined ? "joinsFrom" : "votesFrom";
  return isExcused && simulation.stores.some((one) => isOlder(txnId, one.acceptorState[watermark]));
}

function whyUnfinished(home: Store): string | undefined {
  const { simulation, name, held } = home;
  const { config } = home.acceptorState;
  if (config === undefined) return `${name} belongs to no cluster`;
  if (home.isOverruled) return `${name} has not learned of the recovery`;
  if (held.size > 0) return `${name} holds ${[...held].map(txnName).join(" ")}`;
  const voting = intact(simulation, config, config.voters).filter(
    (one) => one.votedEpoch === config.epoch && one.config?.epoch === config.epoch,
  );
  if (voting.length < majorityOf(config.voters)) return `${name} has no majority of voters`;
  const isApart =
    clusterPeersOf(home).length === 0 && config.voters.every((one) => one.backendHash === name);
  return isApart ? `${name} has not joined the others` : undefined;
}
