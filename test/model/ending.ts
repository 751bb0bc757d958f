/** When the faults stop, everything must come to an end. */
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import { majorityOf } from "../../src/engine/consensus/voters.ts";
import { bringBack, intact, matesOf, recover } from "./damage.ts";
import { ask } from "./events.ts";
import { Violation } from "./judge.ts";
import { turn } from "./steward.ts";
import type { Store } from "./store.ts";
import { txnName } from "./words.ts";
import type { World } from "./world.ts";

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
  // Late questions bring out what has gone wrong unseen.
  for (const txnId of world.judge.homes.keys()) {
    for (const home of world.islands) {
      ask(home, txnId);
      world.run();
    }
  }
}

function catchUp(home: Store): void {
  const { world } = home;
  world.start(`${home.name} keeps order`, home, turn(home));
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

/** `lockd txn resolve --force`, for a part that has come back from before the marks. */
function mayBeForced(home: Store, txnId: string): boolean {
  const { world, standing } = home;
  const isExcused = home.isExcused || world.judge.wasDropped(home);
  const mark = standing.config === undefined ? "joinsFrom" : "votesFrom";
  return isExcused && world.stores.some((one) => isOlder(txnId, one.standing[mark]));
}

function whyUnfinished(home: Store): string | undefined {
  const { world, name, held } = home;
  const { config } = home.standing;
  if (config === undefined) return `${name} belongs to no cluster`;
  if (home.isOverruled) return `${name} has not heard of the recovery`;
  if (held.size > 0) return `${name} holds ${[...held].map(txnName).join(" ")}`;
  const voting = intact(world, config, config.voters).filter(
    (one) => one.votedEpoch === config.epoch && one.config?.epoch === config.epoch,
  );
  if (voting.length < majorityOf(config.voters)) return `${name} has no majority of voters`;
  const isApart =
    matesOf(home).length === 0 && config.voters.every((one) => one.backendHash === name);
  return isApart ? `${name} has not joined the others` : undefined;
}
