/**
 * What an island does for its cluster. In the product only the first steward that answers acts;
 * here every one does, since nothing may depend on that.
 */
import type { Voter, VoterConfig } from "../../src/api/islands.ts";
import {
  type AcceptorState,
  abandonBootstrap,
  raiseWatermarks,
} from "../../src/engine/consensus/acceptor-state.ts";
import {
  bootstrapConfig,
  bootstrapProgress,
  dueVoters,
  isAlone,
  isAmong,
  isSameVoters,
} from "../../src/engine/consensus/voters.ts";
import { invite } from "./admission.ts";
import { forget } from "./forgetting.ts";
import { changeVoters, letBegin, present, type Sight } from "./handover.ts";
import type { Store } from "./store.ts";
import { type Steps, unlessRefused } from "./world.ts";

export type Task = (sight: Sight, config: VoterConfig) => Steps;

/** Looks around and then does one task; an island does one at a time. */
export function* turn(home: Store, task: Task = keepOrder): Steps {
  if (home.hasSteward) return;
  home.hasSteward = true;
  const sight = yield* look(home);
  const { config } = home.standing;
  if (config === undefined) yield* found(sight);
  else if (!home.isOverruled) yield* task(sight, config);
  home.hasSteward = false;
}

export function forgetting(mark: number): Task {
  return ({ home }, config) => forget(home, config, mark);
}

/** An operator names an odd number of the stores that answer. */
export function* nameVoters(sight: Sight, config: VoterConfig): Steps {
  const { world } = sight.home;
  const stores = [...sight.seen].filter(([name, { backendHash, config: theirs }]) =>
    backendHash === undefined
      ? (theirs ?? config).clusterId === config.clusterId
      : theirs?.clusterId === config.clusterId && config.islands.includes(name),
  );
  if (stores.filter(([, { backendHash }]) => backendHash !== undefined).length < 2) return;
  const count = stores.length < 3 || world.rng.chance(0.3) ? 1 : 3;
  const voters = world.shuffled(stores).slice(0, count).map(voterOf);
  yield* changeVoters(sight, config, { voters, named: true });
}

function voterOf([name, { storeId, backendHash }]: readonly [string, AcceptorState]): Voter {
  return backendHash === undefined ? { storeId, store: name } : { storeId, backendHash };
}

function* look(home: Store): Steps<Sight> {
  const { world } = home;
  const seen = new Map<string, AcceptorState>();
  for (const { name, holder } of [...world.stores]) {
    const standing = yield* world.call(home, holder, "question", (store) => store.standing);
    if (standing !== undefined) seen.set(name, standing);
  }
  yield;
  for (const { config, votesFrom } of seen.values()) {
    if (config === undefined || config.clusterId !== home.clusterId) continue;
    unlessRefused(() =>
      home.change(undefined, (now) => raiseWatermarks(home.informed(now, config), { votesFrom })),
    );
  }
  return { home, seen };
}

function* found({ home, seen }: Sight): Steps {
  const { world } = home;
  if (world.islands.some(({ name }) => !seen.has(name))) return;
  const active = [...seen].filter(
    ([name, { backendHash }]) =>
      backendHash !== undefined && (name === home.name || !world.rng.chance(world.weather.standby)),
  );
  if (active[0]?.[0] !== home.name || active.some(([, { config }]) => config)) return;
  const config = bootstrapConfig(active.map(voterOf));
  yield;
  unlessRefused(() => home.change(undefined, (now) => home.informed(now, config)));
}

function* giveUpFounding({ home, seen }: Sight, config: VoterConfig): Steps<boolean> {
  const { world } = home;
  const isRival = (voter: Voter): boolean =>
    (present({ home, seen }, voter)?.config ?? config).clusterId !== config.clusterId;
  const mayJudge = isAmong(config.voters, home.standing) || config.voters.some(isRival);
  if (config.epoch > 1 || !mayJudge) return false;
  const fates = config.voters.map((voter) => {
    const standing = seen.get(voter.backendHash ?? voter.store ?? "");
    return standing ? bootstrapProgress(config, voter, standing) : "unknown";
  });
  const isDead =
    fates.includes("lost") && fates.every((one) => one === "lost" || one === "waiting");
  if (!isDead || !world.keeps("giveUp")) return false;
  yield;
  return (
    home.change(undefined, (now) => abandonBootstrap(now, world.newId(home.name))).config ===
    undefined
  );
}

function* keepOrder(sight: Sight, config: VoterConfig): Steps {
  const { home, seen } = sight;
  if (yield* giveUpFounding(sight, config)) return;
  const waits = (voter: Voter): boolean =>
    (present(sight, voter)?.votedEpoch ?? config.epoch) < config.epoch;
  if (config.voters.some(waits)) {
    yield* letBegin(sight, config);
    // One that cannot begin must not keep the others from going on.
    if (home.world.rng.chance(0.5)) return;
  }
  if (yield* admit(sight, config)) return;
  const mates = [...seen].filter(
    ([, one]) => one.backendHash === undefined || one.config?.clusterId === config.clusterId,
  );
  const voters = dueVoters(config, mates.map(voterOf));
  if (voters.length === 0 || isSameVoters(voters, config.voters)) return;
  yield* changeVoters(sight, config, { voters });
}

/** Names the islands that should be there, or else invites one. False if it has changed nothing. */
function* admit(sight: Sight, config: VoterConfig): Steps<boolean> {
  const { home, seen } = sight;
  const { world } = home;
  const all = [...seen.values()].filter(({ backendHash }) => backendHash !== undefined);
  const others = all.filter((one) => one.config?.clusterId !== config.clusterId);
  const foreign = others.filter(
    (one) => one.config && !isAlone(one.config) && world.keeps("alone"),
  );
  const isSenior = (one: AcceptorState): boolean =>
    foreign.includes(one) || (one.config !== undefined && nameOf(one) < home.name);
  // Servers are ordered by endpoint, and a standby that takes over changes the order.
  const yields = world.isCalm || world.rng.chance(0.6);
  if (isAlone(config) && yields && others.some(isSenior)) return false;
  const newcomers = others.filter((one) => !foreign.includes(one));
  const isGone = (name: string): boolean =>
    world.keeps("unName") &&
    foreign.some((one) => nameOf(one) === name) &&
    !config.voters.some(({ backendHash }) => backendHash === name);
  const named = all.filter((one) => !(world.keeps("named") ? foreign : others).includes(one));
  const islands = [
    ...new Set([...config.islands.filter((one) => !isGone(one)), ...named.map(nameOf)]),
  ];
  if (islands.join() !== config.islands.join()) {
    yield* changeVoters(sight, config, { islands });
    return true;
  }
  for (const newcomer of newcomers) yield* invite(sight, config, newcomer);
  return false;
}

function nameOf({ backendHash = "" }: AcceptorState): string {
  return backendHash;
}
