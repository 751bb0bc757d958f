/** Sets a scenario up, and lets its events happen. */
import type { VoterConfig } from "../../src/api/islands.ts";
import { bootstrapConfig } from "../../src/features/islands/engine/consensus/voters.ts";
import { type Backup, backUp, bringBack, empty, lose, recover, restore } from "./damage.ts";
import { settle, stage } from "./proposer.ts";
import { forgetting, nameVoters, reconcileOnce, type Task } from "./reconciler.ts";
import type { Scenario } from "./scenarios.ts";
import type { Simulation } from "./simulation.ts";
import { Store } from "./store.ts";
import { configText, txnIdAt } from "./trace-text.ts";

export type EventName = keyof ReturnType<typeof eventsOf>;

/** These happen to witnesses too. */
const ofAnyStore: readonly EventName[] = ["cut", "backUp", "empty", "lose", "bringBack"];

export function setUp(simulation: Simulation, { casts, events, txns, span }: Scenario): void {
  const { rng } = simulation;
  for (const word of rng.pick(casts).split(" ")) cast(simulation, word);
  const happen = eventsOf(simulation, txns);
  const length = span * rng.between(0.3, 1);
  for (const { name, most, within, at } of events) {
    const event = (): void => {
      const stores = ofAnyStore.includes(name) ? simulation.stores : simulation.islands;
      const store = rng.pick(stores.filter((one) => at?.includes(one.name) ?? true));
      if (!store.isAway || name === "bringBack") happen[name](store);
    };
    for (let left = Math.ceil(most * rng.between(0.3, 1)); left > 0; left -= 1) {
      simulation.later("", event, length * rng.between(...within));
    }
  }
}

function cast(simulation: Simulation, word: string): void {
  const [islands = "", voters] = word.split("/");
  const stores = [...new Set(islands + (voters ?? ""))].map((name) => new Store(simulation, name));
  simulation.stores.push(...stores);
  if (voters === undefined) return;
  const chosen = stores.filter(({ name }) => voters.includes(name));
  const config: VoterConfig = {
    ...bootstrapConfig(
      stores.filter(({ name }) => islands.includes(name)).map(({ voter }) => voter),
    ),
    voters: chosen.map(({ voter }) => voter),
    named: chosen.some(({ address }) => address.store !== undefined) || undefined,
    // A lone C starts in epoch 3, the epoch in which the other islands will give it a vote.
    epoch: islands === "C" ? 3 : 1,
  };
  for (const store of stores) {
    const votedEpoch = chosen.includes(store) ? config.epoch : 0;
    store.acceptorState = { ...store.acceptorState, config, votedEpoch };
  }
  simulation.note(() => `at first: ${configText(config)}`);
}

/** A client asks at any island of the transaction's cluster; an island asks about what it holds. */
export function ask(home: Store, txnId: string): void {
  const { simulation, clusterId } = home;
  const { homes } = simulation.judge;
  // Nothing is guaranteed about what an overruled island decides before it learns of the recovery.
  if (clusterId === undefined || home.isOverruled) return;
  if (!homes.has(txnId)) stage(home, txnId);
  if (homes.get(txnId) !== clusterId && !home.held.has(txnId)) return;
  const wanted = simulation.rng.pick(["commit", "rollback"] as const);
  simulation.start(`${home.name} asks ${wanted}`, home, settle(home, txnId, wanted));
}

function eventsOf(simulation: Simulation, txns: number) {
  const { rng } = simulation;
  const backups = new Map<Store, Backup>();
  const txn = (): string => txnIdAt(1 + rng.below(txns));
  const work = (home: Store, title: string, task?: Task): void =>
    simulation.start(`${home.name} ${title}`, home, reconcileOnce(home, task));
  return {
    stage: (home: Store) => home.isOverruled || stage(home, txn()),
    ask: (home: Store) => ask(home, txn()),
    reconcile: (home: Store) => work(home, "reconciles"),
    name: (home: Store) => work(home, "names voters", nameVoters),
    forget: (home: Store) => work(home, "forgets", forgetting(2 + rng.below(txns))),
    crash(store: Store) {
      simulation.note(() => `${store.name} crashes and starts again`);
      store.crash();
    },
    cut(store: Store) {
      store.cutUntil = simulation.now + rng.between(1, 40);
      simulation.note(() => `${store.name} is cut off for a while`);
    },
    backUp(store: Store) {
      const backup = backUp(store);
      if (backup !== undefined) backups.set(store, backup);
    },
    restore() {
      if (backups.size === 0) return;
      const [store, backup] = rng.pick([...backups]);
      restore(store, backup, rng.chance(0.3));
    },
    empty,
    lose,
    recover,
    bringBack,
  };
}
