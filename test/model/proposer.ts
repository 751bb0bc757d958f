/** Questions to the voters, and the transactions that raise them. */
import type * as api from "../../src/api/islands.ts";
import {
  ballotAbove,
  castVote,
  firstBallot,
  highest,
  isYes,
} from "../../src/engine/consensus/ballots.ts";
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import { majorityOf } from "../../src/engine/consensus/voters.ts";
import type { Plan, Store } from "./store.ts";
import { txnName } from "./words.ts";
import type { Steps } from "./world.ts";

const attemptsMax = 3;

type Answer<State> = (api.Vote<State> & { readonly told?: State | undefined }) | "forgotten";

interface Question<State> {
  readonly wanted: State;
  readonly isFirst: boolean;
  config(): api.VoterConfig | undefined;
  ask(
    config: api.VoterConfig,
    voter: api.Voter,
    proposal: api.Proposal<State>,
  ): Steps<Answer<State> | undefined>;
}

/** Asks in any order until a majority agrees; the others may still get the request afterwards. */
function* round<State>(
  home: Store,
  question: Question<State>,
  config: api.VoterConfig,
  proposal: api.Proposal<State>,
) {
  const { world } = home;
  const needed = world.keeps("majority") ? majorityOf(config.voters) : 1;
  const votes: Exclude<Answer<State>, "forgotten">[] = [];
  const yes = (): typeof votes => votes.filter((vote) => isYes(vote, proposal.ballot));
  for (const voter of world.shuffled(config.voters)) {
    const asking = question.ask(config, voter, proposal);
    if (yes().length >= needed) {
      if (world.rng.chance(0.3)) world.start(`${home.name} proposes`, home, asking);
      continue;
    }
    const answer = yield* asking;
    if (answer === "forgotten") return undefined;
    if (answer !== undefined) votes.push(answer);
    const isOutcome = typeof proposal.state === "string";
    if (isOutcome && world.rng.chance(world.weather.quit)) return undefined;
  }
  const told = votes.find((vote) => vote.told !== undefined)?.told;
  return { votes, told, yes: yes(), isWon: yes().length >= needed };
}

/** Undefined if the question stays open, or is forgotten. */
function* decided<State>(home: Store, question: Question<State>): Steps<State | undefined> {
  const { world } = home;
  const fraction = (): number => (world.keeps("ownBallot") ? world.rng.fraction() : 0);
  let ballot = question.isFirst ? firstBallot : ballotAbove(firstBallot, fraction);
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const config = question.config();
    if (config === undefined) return undefined;
    let state = question.wanted;
    let last = ballot === firstBallot ? null : yield* round(home, question, config, { ballot });
    if (last === null || (last?.isWon === true && last.told === undefined)) {
      if (world.keeps("takeUp")) state = highest(last?.yes ?? []).accepted?.state ?? state;
      last = yield* round(home, question, config, { ballot, state });
    }
    if (last === undefined) return undefined;
    if (last.told !== undefined || last.isWon) return last.told ?? state;
    ballot = ballotAbove(highest([{ promised: ballot }, ...last.votes]).promised, fraction);
  }
  return undefined;
}

/** Writes a plan now or, at times, leaves that to a later step. */
function written(store: Store, plan: Plan): { store: Store; plan: Plan } {
  const { world } = store;
  if (!world.rng.chance(world.weather.slowWrite)) store.land(plan);
  else world.later("slow write", () => store.land(plan));
  return { store, plan };
}

export function decide(
  home: Store,
  txnId: string,
  wanted: api.Outcome,
): Steps<api.Outcome | undefined> {
  const { world } = home;
  return decided<api.Outcome>(home, {
    wanted,
    isFirst: wanted === "commit" || !world.keeps("firstBallot"),
    config: () => home.standing.config,
    *ask(config, voter, proposal) {
      const sentFrom = home.clusterId;
      const answer = yield* world.call(home, voter, "vote", (store) => {
        // A batch names its sender's cluster when it leaves, which for its own store is now.
        const clusterId = (store === home ? home.clusterId : sentFrom) ?? "";
        store.refuseOthers(voter.storeId, { clusterId, epoch: config.epoch });
        if (store.hasForgotten(txnId)) return "forgotten";
        return written(store, store.planVote(voter.storeId, config, { txnId, ...proposal }));
      });
      if (answer === undefined || answer === "forgotten") return answer;
      const { store, plan } = answer;
      // The answer leaves only when the vote is durable.
      const life = store.life;
      if (store.plans.includes(plan)) yield true;
      store.land(plan);
      return store.life === life ? plan.vote : undefined;
    },
  });
}

export function* decideNext(
  home: Store,
  config: api.VoterConfig,
  wanted: api.VoterConfig,
): Steps<api.VoterConfig | undefined> {
  const { world } = home;
  const next = yield* decided<api.VoterConfig>(home, {
    wanted,
    isFirst: !world.keeps("nextBallot"),
    config: () => config,
    ask: (_, voter, proposal) =>
      world.call(home, voter, "vote", (store) => {
        store.refuseOthers(voter.storeId, config);
        return store.change(undefined, (now) => ({ ...now, next: castVote(now.next, proposal) }))
          .next;
      }),
  });
  if (next !== undefined) world.judge.successor(next);
  return next;
}

/** Stages a change, if the transaction is new or of this island's cluster, and still open here. */
export function stage(home: Store, txnId: string): void {
  const { world, clusterId } = home;
  const { homes } = world.judge;
  if (clusterId === undefined || (homes.get(txnId) ?? clusterId) !== clusterId) return;
  home.settle(txnId);
  const isClosed = home.voteOn(txnId).told !== undefined || isOlder(txnId, home.standing.joinsFrom);
  if (isClosed || home.held.has(txnId)) return;
  homes.set(txnId, clusterId);
  home.held.add(txnId);
  world.note(() => `${home.name} stages its part of ${txnName(txnId)}`);
  world.judge.checkMarks(world.stores);
}

/** A client asks for an outcome, or the island itself does. Any island may take itself to lead. */
export function* settle(home: Store, txnId: string, wanted: api.Outcome): Steps {
  const { world } = home;
  const { rng, weather } = world;
  if (home.hasForgotten(txnId)) return;
  const { told } = home.voteOn(txnId);
  if (told !== undefined) return home.follow(txnId, told);
  if (!world.keeps("ask") && wanted === "rollback" && home.held.has(txnId)) {
    return home.apply(txnId, wanted);
  }
  // The only voter goes by ballots too, when it inquires or was paused a moment ago.
  const plan = rng.chance(0.6) ? home.planAlone(txnId, wanted) : undefined;
  if (plan !== undefined) return void written(home, plan);
  const leader = world.keeps("ownVoters") ? home : rng.pick(world.islands);
  const state = yield* decide(leader, txnId, wanted);
  if (state === undefined) return;
  world.note(() => `${leader.name} hears that ${txnName(txnId)} is ${state}`);
  world.judge.outcome(txnId, state);
  if (rng.chance(weather.silence)) return;
  yield;
  home.follow(txnId, state);
  yield* spread(home, txnId, state);
}

function* spread(home: Store, txnId: string, state: api.Outcome): Steps {
  const { clusterId, world } = home;
  for (const backendHash of home.standing.config?.islands ?? []) {
    if (backendHash === home.name || world.rng.chance(world.weather.silence)) continue;
    yield* world.call(home, { backendHash }, "outcome", (store) => {
      if (store.clusterId === clusterId && !store.isOverruled) store.follow(txnId, state);
    });
  }
}
