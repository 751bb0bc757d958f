/** The Paxos proposer, and the transactions that use it. */
import type * as api from "../../src/api/islands.ts";
import { isOlder } from "../../src/engine/txn-ids.ts";
import {
  ballotAbove,
  castVote,
  firstBallot,
  highest,
  isYes,
} from "../../src/features/islands/engine/consensus/ballots.ts";
import { majorityOf } from "../../src/features/islands/engine/consensus/voters.ts";
import type { Steps } from "./simulation.ts";
import type { PendingWrite, Store } from "./store.ts";
import { txnName } from "./trace-text.ts";

const attemptsMax = 3;

type Result<State> = (api.Vote<State> & { readonly told?: State | undefined }) | "forgotten";

interface Instance<State> {
  readonly wanted: State;
  readonly isFirst: boolean;
  config(): api.VoterConfig | undefined;
  ask(
    config: api.VoterConfig,
    voter: api.Voter,
    proposal: api.Proposal<State>,
  ): Steps<Result<State> | undefined>;
}

/** Asks in any order until a majority agrees; the others may still get the request afterwards. */
function* round<State>(
  home: Store,
  instance: Instance<State>,
  config: api.VoterConfig,
  proposal: api.Proposal<State>,
) {
  const { simulation } = home;
  const needed = simulation.keeps("majority") ? majorityOf(config.voters) : 1;
  const votes: Exclude<Result<State>, "forgotten">[] = [];
  const yes = (): typeof votes => votes.filter((vote) => isYes(vote, proposal.ballot));
  for (const voter of simulation.shuffled(config.voters)) {
    const asking = instance.ask(config, voter, proposal);
    if (yes().length >= needed) {
      if (simulation.rng.chance(0.3)) simulation.start(`${home.name} proposes`, home, asking);
      continue;
    }
    const response = yield* asking;
    if (response === "forgotten") return undefined;
    if (response !== undefined) votes.push(response);
    const isOutcome = typeof proposal.state === "string";
    if (isOutcome && simulation.rng.chance(simulation.faults.quit)) return undefined;
  }
  const told = votes.find((vote) => vote.told !== undefined)?.told;
  return { votes, told, yes: yes(), isWon: yes().length >= needed };
}

/** Undefined if the instance stays undecided, or is below a watermark. */
function* decided<State>(home: Store, instance: Instance<State>): Steps<State | undefined> {
  const { simulation } = home;
  const fraction = (): number => (simulation.keeps("ownBallot") ? simulation.rng.fraction() : 0);
  let ballot = instance.isFirst ? firstBallot : ballotAbove(firstBallot, fraction);
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const config = instance.config();
    if (config === undefined) return undefined;
    let state = instance.wanted;
    let last = ballot === firstBallot ? null : yield* round(home, instance, config, { ballot });
    if (last === null || (last?.isWon === true && last.told === undefined)) {
      if (simulation.keeps("takeUp")) state = highest(last?.yes ?? []).accepted?.state ?? state;
      last = yield* round(home, instance, config, { ballot, state });
    }
    if (last === undefined) return undefined;
    if (last.told !== undefined || last.isWon) return last.told ?? state;
    ballot = ballotAbove(highest([{ promised: ballot }, ...last.votes]).promised, fraction);
  }
  return undefined;
}

/** Writes a vote now or, sometimes, in a later step. */
function written(store: Store, write: PendingWrite): { store: Store; write: PendingWrite } {
  const { simulation } = store;
  if (!simulation.rng.chance(simulation.faults.slowWrite)) store.land(write);
  else simulation.later("slow write", () => store.land(write));
  return { store, write };
}

export function decide(
  home: Store,
  txnId: string,
  wanted: api.Outcome,
): Steps<api.Outcome | undefined> {
  const { simulation } = home;
  return decided<api.Outcome>(home, {
    wanted,
    isFirst: wanted === "commit" || !simulation.keeps("firstBallot"),
    config: () => home.acceptorState.config,
    *ask(config, voter, proposal) {
      const sentFrom = home.clusterId;
      const response = yield* simulation.call(home, voter, "vote", (store) => {
        // A batch names its sender's cluster when it leaves, which for its own store is now.
        const clusterId = (store === home ? home.clusterId : sentFrom) ?? "";
        store.refuseOthers(voter.storeId, { clusterId, epoch: config.epoch });
        if (store.hasForgotten(txnId)) return "forgotten";
        return written(store, store.prepareVote(voter.storeId, config, { txnId, ...proposal }));
      });
      if (response === undefined || response === "forgotten") return response;
      const { store, write } = response;
      // The response is sent only when the vote is durable.
      const life = store.life;
      if (store.pendingWrites.includes(write)) yield true;
      store.land(write);
      return store.life === life ? write.vote : undefined;
    },
  });
}

export function* decideNext(
  home: Store,
  config: api.VoterConfig,
  wanted: api.VoterConfig,
): Steps<api.VoterConfig | undefined> {
  const { simulation } = home;
  const next = yield* decided<api.VoterConfig>(home, {
    wanted,
    isFirst: !simulation.keeps("nextBallot"),
    config: () => config,
    ask: (_, voter, proposal) =>
      simulation.call(home, voter, "vote", (store) => {
        store.refuseOthers(voter.storeId, config);
        return store.change(undefined, (now) => ({ ...now, next: castVote(now.next, proposal) }))
          .next;
      }),
  });
  if (next !== undefined) simulation.judge.successor(next);
  return next;
}

/** Stages a change, if the transaction is new or of this island's cluster, and still open here. */
export function stage(home: Store, txnId: string): void {
  const { simulation, clusterId } = home;
  const { homes } = simulation.judge;
  if (clusterId === undefined || (homes.get(txnId) ?? clusterId) !== clusterId) return;
  home.settle(txnId);
  const isClosed =
    home.voteOn(txnId).told !== undefined || isOlder(txnId, home.acceptorState.joinsFrom);
  if (isClosed || home.held.has(txnId)) return;
  homes.set(txnId, clusterId);
  home.held.add(txnId);
  simulation.note(() => `${home.name} stages its part of ${txnName(txnId)}`);
  simulation.judge.checkWatermarks(simulation.stores);
}

/** A client, or the island itself, requests an outcome. Any island may believe that it leads. */
export function* settle(home: Store, txnId: string, wanted: api.Outcome): Steps {
  const { simulation } = home;
  const { rng, faults } = simulation;
  if (home.hasForgotten(txnId)) return;
  const { told } = home.voteOn(txnId);
  if (told !== undefined) return home.follow(txnId, told);
  if (!simulation.keeps("ask") && wanted === "rollback" && home.held.has(txnId)) {
    return home.apply(txnId, wanted);
  }
  // A sole voter uses ballots too, when it inquires or was paused a moment ago.
  const write = rng.chance(0.6) ? home.prepareSoleVote(txnId, wanted) : undefined;
  if (write !== undefined) return void written(home, write);
  const leader = simulation.keeps("ownVoters") ? home : rng.pick(simulation.islands);
  const state = yield* decide(leader, txnId, wanted);
  if (state === undefined) return;
  simulation.note(() => `${leader.name} learns that ${txnName(txnId)} is ${state}`);
  simulation.judge.outcome(txnId, state);
  if (rng.chance(faults.silence)) return;
  yield;
  home.follow(txnId, state);
  yield* broadcast(home, txnId, state);
}

function* broadcast(home: Store, txnId: string, state: api.Outcome): Steps {
  const { clusterId, simulation } = home;
  for (const backendHash of home.acceptorState.config?.islands ?? []) {
    if (backendHash === home.name || simulation.rng.chance(simulation.faults.silence)) continue;
    yield* simulation.call(home, { backendHash }, "outcome", (store) => {
      if (store.clusterId === clusterId && !store.isOverruled) store.follow(txnId, state);
    });
  }
}
