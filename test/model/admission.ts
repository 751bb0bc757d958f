/** Admission of an island that is new, or has been alone: the cluster's side, then the island's. */
import type { Marks, VoterConfig } from "../../src/api/islands.ts";
import { isOlder } from "../../src/engine/txn-ids.ts";
import {
  type AcceptorState,
  joinCluster,
  raiseWatermarks,
} from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import { isVoting } from "../../src/features/islands/engine/consensus/voters.ts";
import { decide } from "./proposer.ts";
import { type Poll, present } from "./reconfiguration.ts";
import { type Steps, unlessRefused } from "./simulation.ts";
import type { Store } from "./store.ts";
import { forget } from "./watermarks.ts";

const scansMax = 2;

interface Invitation extends Marks {
  readonly config: VoterConfig;
  readonly storeId: string;
  /** The newcomer's epoch when it was polled. */
  readonly epoch: number;
  readonly since: number;
}

export function* invite(poll: Poll, config: VoterConfig, newcomer: AcceptorState): Steps {
  const { home } = poll;
  const { simulation } = home;
  const { storeId } = newcomer;
  const voter = simulation
    .shuffled(config.voters)
    .flatMap((one) => present(poll, one) ?? [])
    .filter((one) => one.config?.clusterId === config.clusterId)
    .find((one) => isVoting(one) && one.votedEpoch === config.epoch);
  if (voter === undefined) return;
  if (simulation.keeps("joinWatermarks")) yield* forget(home, config, newcomer.votesFrom);
  const { votesFrom } = home.acceptorState;
  const joinsFrom = Math.max(voter.joinsFrom, home.acceptorState.joinsFrom);
  const epoch = newcomer.config?.epoch ?? 0;
  let pass: number | undefined;
  for (let scan = 0; scan < scansMax; scan += 1) {
    const from = pass;
    const page = yield* simulation.call(home, newcomer, "scan", (store) =>
      store.read(storeId, undefined, from),
    );
    if (page === undefined) return;
    for (const { txnId, told, accepted } of simulation.keeps("outcomes") ? page.votes : []) {
      const state = told ?? accepted?.state;
      if (state === undefined || isOlder(txnId, votesFrom)) continue;
      if ((yield* decide(home, txnId, state)) === undefined) return;
    }
    pass = page.pass;
    const invitation = { config, joinsFrom, votesFrom, storeId, epoch, since: pass };
    yield* simulation.call(home, newcomer, "invitation", (store) => {
      simulation.start(`${store.name} joins`, store, join(store, invitation));
    });
  }
}

function* join(store: Store, invitation: Invitation): Steps {
  const { simulation } = store;
  const { storeId, joinsFrom, since, epoch, config } = invitation;
  const change = (next: (now: AcceptorState) => AcceptorState): AcceptorState | undefined =>
    unlessRefused(() => store.change(storeId, next));
  const before = change(
    (now) => joinedState(store, now, invitation) && raiseWatermarks(now, { joinsFrom }),
  );
  if (before === undefined) return;
  yield;
  if (
    simulation.keeps("joinWatermarks") &&
    [...store.held].some((txnId) => isOlder(txnId, joinsFrom))
  )
    return;
  const pause = Number(simulation.keeps("pause"));
  store.pauses += pause;
  if (simulation.keeps("barrier")) store.settle();
  yield;
  const hasDecided = [...store.votes.values()].some(
    ({ pass, told, accepted }) => pass >= Math.max(since, before.voidBefore) && (told ?? accepted),
  );
  if (!hasDecided || !simulation.keeps("readAgain")) {
    yield simulation.faults.slowKind === "invitation";
    const from = store.clusterId;
    const arrive = (now: AcceptorState): AcceptorState => {
      const next = joinedState(store, now, invitation);
      const isInOrder = epoch === (now.config?.epoch ?? 0) && config.islands.includes(store.name);
      store.invitedTo = isInOrder ? config : undefined;
      return next;
    };
    if (change(arrive)) {
      simulation.judge.joined(from, store.acceptorState);
    }
  }
  store.pauses -= pause;
}

/** The product's transition. A rule is removed by hiding the input that it would object to. */
function joinedState(
  { simulation, name }: Store,
  now: AcceptorState,
  invitation: Invitation,
): AcceptorState {
  const { config } = invitation;
  const shown: AcceptorState = {
    ...now,
    config: simulation.keeps("alone") ? now.config : undefined,
    votesFrom: simulation.keeps("joinWatermarks") ? now.votesFrom : 0,
  };
  const islands = simulation.keeps("named") ? config.islands : [name];
  const newId = simulation.keeps("newId") ? simulation.newId(name) : now.storeId;
  const isChecked = simulation.keeps("sameEpoch") && simulation.keeps("alone");
  const epoch = isChecked ? invitation.epoch : (shown.config?.epoch ?? 0);
  const edited = { ...invitation, config: { ...config, islands }, epoch, newId };
  return { ...joinCluster(shown, edited), config };
}
