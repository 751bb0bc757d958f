/** Checks liveness: when the faults stop, every transaction and reconfiguration must end. */
import { isOlder } from "../../src/engine/txn-ids.ts";
import { majorityOf } from "../../src/features/islands/engine/consensus/voters.ts";
import { bringBack, clusterPeersOf, intact, recover } from "./damage.ts";
import { ask } from "./events.ts";
import { Violation } from "./judge.ts";
import { reconcileOnce } from "./reconciler.ts";
import type { World } from "./simulation.ts";
import type { Store } from "./store.ts";
import { txnName } from "./trace-text.ts";

const roundsMax = 20;

/** @throws Violation */
export function playToTheEnd(world: World): void {
  world.stopFaults();
  for (const store of [...world.stores]) {
    store.cutUntil = 0;
    bringBack(store);
    // Of a store and its copy, the operator stops the copy.
    const isCopy = world.stores.find(({ name }) => name === store.name) !== store;
    if (isCopy) world.stores.splice(world.stores.indexOf(store), 1);
  }
  for (let round = 0; ; round += 1) {
    const unfinished = world.islands.flatMap((home) => whyUnfinished(home) ?? []);
    if (unfinished.length === 0) break;
    if (round === roundsMax) throw new Violation("no end", unfinished.join("; "));
    for (const home of world.islands) catchUp(home);
  }
  // Asking again for every outcome reveals errors that have stayed hidden.
  for (const txnId of world.judge.homes.keys()) {
    for (const home of world.islands) {
      ask(home, txnId);
      world.run();
    }
  }
}

function catchUp(home: Store): void {
  const { world } = home;
  world.start(`${home.name} reconciles`, home, reconcileOnce(home));
  world.run();
  if (home.isOverruled) return;
  // Without damage, no operator may be needed.
  if (world.damages > 0) recover(home);
  for (const txnId of home.held) {
    if (mayBeForced(home, txnId)) home.held.delete(txnId);
    else ask(home, txnId);
  }
  world.run();
}

/** `lockd txn resolve --force`, for a restored participant that is older than the watermarks. */
function mayBeForced(home: Store, txnId: string): boolean {
  const { world, acceptorState } = home;
  const isExcused = home.isExcused || world.judge.wasDropped(home);
  const watermark = acceptorState.config === undefined ? "joinsFrom" : "votesFrom";
  return isExcused && world.stores.some((one) => isOlder(txnId, one.acceptorState[watermark]));
}

function whyUnfinished(home: Store): string | undefined {
  const { world, name, held } = home;
  const { config } = home.acceptorState;
  if (config === undefined) return `${name} belongs to no cluster`;
  if (home.isOverruled) return `${name} has not learned of the recovery`;
  if (held.size > 0) return `${name} holds ${[...held].map(txnName).join(" ")}`;
  const voting = intact(world, config, config.voters).filter(
    (one) => one.votedEpoch === config.epoch && one.config?.epoch === config.epoch,
  );
  if (voting.length < majorityOf(config.voters)) return `${name} has no majority of voters`;
  const isApart =
    clusterPeersOf(home).length === 0 && config.voters.every((one) => one.backendHash === name);
  return isApart ? `${name} has not joined the others` : undefined;
}
