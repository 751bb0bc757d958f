/** Damage to stores, and the operator's recovery when too many voters are lost. */
import type { Voter, VoterConfig } from "../../src/api/islands.ts";
import type { AcceptorState } from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import { highest } from "../../src/features/islands/engine/consensus/ballots.ts";
import type { StoredVote } from "../../src/features/islands/engine/consensus/vote-records.ts";
import {
  isAlone,
  majorityOf,
  recoveryConfig,
} from "../../src/features/islands/engine/consensus/voters.ts";
import type { Simulation } from "./simulation.ts";
import { Store } from "./store.ts";

export interface Backup {
  readonly acceptorState: AcceptorState;
  readonly votes: ReadonlyMap<string, StoredVote>;
  readonly held: ReadonlySet<string>;
}

/** The other islands of its cluster. */
export function clusterPeersOf({ simulation, name, clusterId }: Store): readonly Store[] {
  if (clusterId === undefined) return [];
  return simulation.islands.filter((one) => one.name !== name && one.clusterId === clusterId);
}

/**
 * One store of a cluster must stay intact, with no copy beside it, or the damaged ones would
 * bootstrap a new cluster.
 */
function mayBeDamaged(store: Store): boolean {
  const { stores, recoveries } = store.simulation;
  const isSound = (peer: Store): boolean =>
    !peer.isAway && stores.every((one) => one === peer || one.name !== peer.name);
  return recoveries === 0 && clusterPeersOf(store).some(isSound);
}

function damage(store: Store, what: string): void {
  const { simulation, name } = store;
  store.crash();
  simulation.damages += 1;
  for (const one of simulation.stores) if (one.name === name) one.isExcused = true;
  simulation.note(() => `${name} ${what}`);
}

export function empty(store: Store): void {
  if (!mayBeDamaged(store)) return;
  damage(store, "is emptied");
  store.votes = new Map();
  store.held = new Set();
  if (store.simulation.keeps("storeId")) store.change(undefined, () => store.openIn(undefined));
}

/**
 * Undefined while the island's configuration names islands that have not joined: it may still leave
 * that cluster.
 */
export function backUp(store: Store): Backup | undefined {
  const { acceptorState, votes, held } = store;
  if (
    clusterPeersOf(store).length === 0 &&
    !(acceptorState.config && isAlone(acceptorState.config))
  )
    return undefined;
  store.simulation.note(() => `${store.name} is backed up`);
  return { acceptorState, votes: new Map(votes), held: new Set(held) };
}

/** Replaces the store by its backup or, with `isBeside`, serves both. */
export function restore(original: Store, backup: Backup, isBeside: boolean): void {
  const { simulation, name, address } = original;
  if (!mayBeDamaged(original)) return;
  const store = isBeside && address.store === undefined ? new Store(simulation, name) : original;
  if (store !== original) simulation.stores.push(store);
  damage(store, store === original ? "is set back to its backup" : "is served from its backup too");
  store.votes = new Map(backup.votes);
  store.held = new Set(backup.held);
  const { acceptorState } = backup;
  const isOnly = !simulation.keeps("oldCopy") && address.store === undefined;
  store.change(undefined, () =>
    simulation.keeps("location") ? store.openIn(acceptorState, isOnly) : acceptorState,
  );
}

export function lose(store: Store): void {
  if (!mayBeDamaged(store) || store.isAway) return;
  damage(store, "is lost");
  store.isAway = true;
}

/** A lost store is found again. Before a recovery has gone without it, that is just an outage. */
export function bringBack(store: Store): void {
  if (!store.isAway) return;
  store.isAway = false;
  store.simulation.note(() => `${store.name} is back`);
}

/** The newest configuration that a store of the cluster knows. */
function newestConfig({ simulation, acceptorState }: Store): VoterConfig | undefined {
  let newest = acceptorState.config;
  for (const { isAway, acceptorState: other } of simulation.stores) {
    const { config } = other;
    if (isAway || !newest || config?.clusterId !== newest.clusterId) continue;
    if (config.epoch > newest.epoch) newest = config;
  }
  return newest;
}

/** The acceptor states of those voters that still exist. */
export function intact(
  simulation: Simulation,
  config: VoterConfig,
  voters: readonly Voter[],
): AcceptorState[] {
  return voters.flatMap(({ storeId }) => {
    const store = simulation.stores.find(
      (one) => one.acceptorState.storeId === storeId && !one.isAway,
    );
    return store && (store.clusterId ?? config.clusterId) === config.clusterId
      ? store.acceptorState
      : [];
  });
}

/** True if the protocol does not promise that these voters will ever decide again. */
function isHopeless(simulation: Simulation, config: VoterConfig): boolean {
  const { epoch, previous } = config;
  const voters = intact(simulation, config, config.voters);
  if (voters.length < majorityOf(config.voters)) return true;
  // A bootstrap that cannot complete is abandoned without an operator.
  if (epoch === 1 || voters.some(({ votedEpoch }) => votedEpoch >= epoch)) return false;
  const sources = intact(simulation, config, previous);
  return sources.length < (config.recoveredAt === epoch ? previous.length : majorityOf(previous));
}

/**
 * `lockd tc recover`, up to the copying of votes, as one step. An operator acts long after the
 * loss, so of all requests in flight only votes and pages of votes may still arrive.
 */
export function recover(home: Store): void {
  const { simulation, clusterId } = home;
  const config = newestConfig(home);
  if (config === undefined || home.isOverruled || !isHopeless(simulation, config)) return;
  const stores = simulation.stores.filter((one) => one.clusterId === clusterId);
  const named = [
    ...config.islands,
    ...[...config.voters, ...config.previous].map((one) => one.store),
  ];
  const survivors = stores.filter(
    (one) => !one.isAway && !one.isOverruled && named.includes(one.name),
  );
  if (!survivors.includes(home) || new Set(stores.map(({ name }) => name)).size < stores.length)
    return;
  simulation.kill(({ title }) => !["", "late vote", "late page"].includes(title));
  for (const store of simulation.stores) store.crash();
  for (const store of stores.filter((one) => !survivors.includes(one))) {
    store.isOverruled = true;
    store.isExcused = true;
  }
  simulation.recoveries += 1;
  simulation.note(() => `an operator recovers from ${survivors.map(({ name }) => name).join(" ")}`);
  simulation.judge.recovered(config.clusterId, survivors);
  for (const txnId of new Set(survivors.flatMap(({ held }) => [...held]))) {
    if (home.hasForgotten(txnId)) continue;
    const votes = survivors.map((store) => store.voteOn(txnId));
    const state = votes.find(({ told }) => told)?.told ?? highest(votes).accepted?.state;
    const chosen = state ?? simulation.rng.pick(["commit", "rollback"] as const);
    for (const store of survivors) store.follow(txnId, chosen);
  }
  const next = recoveryConfig(
    config,
    survivors.map(({ voter }) => voter),
  );
  for (const store of survivors) store.change(undefined, (now) => store.adoptConfig(now, next));
}
