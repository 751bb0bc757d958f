/**
 * The membership reconciler. In the product only the first island that responds acts; here every
 * island does, because safety must not depend on that.
 */
import type { Voter, VoterConfig } from "../../src/api/islands.ts";
import {
  type AcceptorState,
  abandonBootstrap,
  raiseWatermarks,
} from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import {
  bootstrapConfig,
  bootstrapProgress,
  dueVoters,
  isAlone,
  isAmong,
  isSameVoters,
} from "../../src/features/islands/engine/consensus/voters.ts";
import { invite } from "./admission.ts";
import { changeVoters, type Poll, present, startVoters } from "./reconfiguration.ts";
import { type Steps, unlessRefused } from "./simulation.ts";
import type { Store } from "./store.ts";
import { forget } from "./watermarks.ts";

export type Task = (poll: Poll, config: VoterConfig) => Steps;

/** Polls all stores and then runs one task; an island runs one at a time. */
export function* reconcileOnce(home: Store, task: Task = reconcile): Steps {
  if (home.isReconciling) return;
  home.isReconciling = true;
  const poll = yield* pollStores(home);
  const { config } = home.acceptorState;
  if (config === undefined) yield* bootstrap(poll);
  else if (!home.isOverruled) yield* task(poll, config);
  home.isReconciling = false;
}

export function forgetting(watermark: number): Task {
  return ({ home }, config) => forget(home, config, watermark);
}

/** An operator names an odd number of the stores that respond. */
export function* nameVoters(poll: Poll, config: VoterConfig): Steps {
  const { simulation } = poll.home;
  const stores = [...poll.seen].filter(([name, { backendHash, config: theirs }]) =>
    backendHash === undefined
      ? (theirs ?? config).clusterId === config.clusterId
      : theirs?.clusterId === config.clusterId && config.islands.includes(name),
  );
  if (stores.filter(([, { backendHash }]) => backendHash !== undefined).length < 2) return;
  const count = stores.length < 3 || simulation.rng.chance(0.3) ? 1 : 3;
  const voters = simulation.shuffled(stores).slice(0, count).map(voterOf);
  yield* changeVoters(poll, config, { voters, named: true });
}

function voterOf([name, { storeId, backendHash }]: readonly [string, AcceptorState]): Voter {
  return backendHash === undefined ? { storeId, store: name } : { storeId, backendHash };
}

function* pollStores(home: Store): Steps<Poll> {
  const { simulation } = home;
  const seen = new Map<string, AcceptorState>();
  for (const { name, address } of [...simulation.stores]) {
    const acceptorState = yield* simulation.call(
      home,
      address,
      "poll",
      (store) => store.acceptorState,
    );
    if (acceptorState !== undefined) seen.set(name, acceptorState);
  }
  yield;
  for (const { config, votesFrom } of seen.values()) {
    if (config === undefined || config.clusterId !== home.clusterId) continue;
    unlessRefused(() =>
      home.change(undefined, (now) =>
        raiseWatermarks(home.adoptConfig(now, config), { votesFrom }),
      ),
    );
  }
  return { home, seen };
}

function* bootstrap({ home, seen }: Poll): Steps {
  const { simulation } = home;
  if (simulation.islands.some(({ name }) => !seen.has(name))) return;
  const active = [...seen].filter(
    ([name, { backendHash }]) =>
      backendHash !== undefined &&
      (name === home.name || !simulation.rng.chance(simulation.faults.standby)),
  );
  if (active[0]?.[0] !== home.name || active.some(([, { config }]) => config)) return;
  const config = bootstrapConfig(active.map(voterOf));
  yield;
  unlessRefused(() => home.change(undefined, (now) => home.adoptConfig(now, config)));
}

function* abandonLostBootstrap({ home, seen }: Poll, config: VoterConfig): Steps<boolean> {
  const { simulation } = home;
  const isRival = (voter: Voter): boolean =>
    (present({ home, seen }, voter)?.config ?? config).clusterId !== config.clusterId;
  const mayJudge = isAmong(config.voters, home.acceptorState) || config.voters.some(isRival);
  if (config.epoch > 1 || !mayJudge) return false;
  const progress = config.voters.map((voter) => {
    const acceptorState = seen.get(voter.backendHash ?? voter.store ?? "");
    return acceptorState ? bootstrapProgress(config, voter, acceptorState) : "unknown";
  });
  const isDead =
    progress.includes("lost") && progress.every((one) => one === "lost" || one === "waiting");
  if (!isDead || !simulation.keeps("giveUp")) return false;
  yield;
  return (
    home.change(undefined, (now) => abandonBootstrap(now, simulation.newId(home.name))).config ===
    undefined
  );
}

function* reconcile(poll: Poll, config: VoterConfig): Steps {
  const { home, seen } = poll;
  if (yield* abandonLostBootstrap(poll, config)) return;
  const waits = (voter: Voter): boolean =>
    (present(poll, voter)?.votedEpoch ?? config.epoch) < config.epoch;
  if (config.voters.some(waits)) {
    yield* startVoters(poll, config);
    // A voter that cannot start must not block the rest of the round.
    if (home.simulation.rng.chance(0.5)) return;
  }
  if (yield* admit(poll, config)) return;
  const peers = [...seen].filter(
    ([, one]) => one.backendHash === undefined || one.config?.clusterId === config.clusterId,
  );
  const voters = dueVoters(config, peers.map(voterOf));
  if (voters.length === 0 || isSameVoters(voters, config.voters)) return;
  yield* changeVoters(poll, config, { voters });
}

/** Adds missing islands to the configuration, or else invites them. True if it has reconfigured. */
function* admit(poll: Poll, config: VoterConfig): Steps<boolean> {
  const { home, seen } = poll;
  const { simulation } = home;
  const all = [...seen.values()].filter(({ backendHash }) => backendHash !== undefined);
  const others = all.filter((one) => one.config?.clusterId !== config.clusterId);
  const foreign = others.filter(
    (one) => one.config && !isAlone(one.config) && simulation.keeps("alone"),
  );
  const isSenior = (one: AcceptorState): boolean =>
    foreign.includes(one) || (one.config !== undefined && nameOf(one) < home.name);
  // Servers are ordered by endpoint, and a standby that takes over changes the order.
  const yields = simulation.isFaultFree || simulation.rng.chance(0.6);
  if (isAlone(config) && yields && others.some(isSenior)) return false;
  const newcomers = others.filter((one) => !foreign.includes(one));
  const isGone = (name: string): boolean =>
    simulation.keeps("unName") &&
    foreign.some((one) => nameOf(one) === name) &&
    !config.voters.some(({ backendHash }) => backendHash === name);
  const named = all.filter((one) => !(simulation.keeps("named") ? foreign : others).includes(one));
  const islands = [
    ...new Set([...config.islands.filter((one) => !isGone(one)), ...named.map(nameOf)]),
  ];
  if (islands.join() !== config.islands.join()) {
    yield* changeVoters(poll, config, { islands });
    return true;
  }
  for (const newcomer of newcomers) yield* invite(poll, config, newcomer);
  return false;
}

function nameOf({ backendHash = "" }: AcceptorState): string {
  return backendHash;
}
