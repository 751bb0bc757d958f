/** How an island that is new, or has been alone, comes over: the cluster's side, then its own. */
import type { Marks, VoterConfig } from "../../src/api/islands.ts";
import {
  type AcceptorState,
  joinCluster,
  raiseWatermarks,
} from "../../src/engine/consensus/acceptor-state.ts";
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import { isVoting } from "../../src/engine/consensus/voters.ts";
import { forget } from "./forgetting.ts";
import { present, type Sight } from "./handover.ts";
import { decide } from "./proposer.ts";
import type { Store } from "./store.ts";
import { type Steps, unlessRefused } from "./world.ts";

const readingsMax = 2;

interface Invitation extends Marks {
  readonly config: VoterConfig;
  readonly storeId: string;
  /** The newcomer's, when it was seen. */
  readonly epoch: number;
  readonly since: number;
}

export function* invite(sight: Sight, config: VoterConfig, newcomer: AcceptorState): Steps {
  const { home } = sight;
  const { world } = home;
  const { storeId } = newcomer;
  const voter = world
    .shuffled(config.voters)
    .flatMap((one) => present(sight, one) ?? [])
    .filter((one) => one.config?.clusterId === config.clusterId)
    .find((one) => isVoting(one) && one.votedEpoch === config.epoch);
  if (voter === undefined) return;
  if (world.keeps("marks")) yield* forget(home, config, newcomer.votesFrom);
  const { votesFrom } = home.standing;
  const joinsFrom = Math.max(voter.joinsFrom, home.standing.joinsFrom);
  const epoch = newcomer.config?.epoch ?? 0;
  let pass: number | undefined;
  for (let reading = 0; reading < readingsMax; reading += 1) {
    const from = pass;
    const page = yield* world.call(home, newcomer, "reading", (store) =>
      store.read(storeId, undefined, from),
    );
    if (page === undefined) return;
    for (const { txnId, told, accepted } of world.keeps("outcomes") ? page.votes : []) {
      const state = told ?? accepted?.state;
      if (state === undefined || isOlder(txnId, votesFrom)) continue;
      if ((yield* decide(home, txnId, state)) === undefined) return;
    }
    pass = page.pass;
    const invitation = { config, joinsFrom, votesFrom, storeId, epoch, since: pass };
    yield* world.call(home, newcomer, "invitation", (store) => {
      world.start(`${store.name} comes over`, store, comeOver(store, invitation));
    });
  }
}

function* comeOver(store: Store, invitation: Invitation): Steps {
  const { world } = store;
  const { storeId, joinsFrom, since, epoch, config } = invitation;
  const change = (next: (now: AcceptorState) => AcceptorState): AcceptorState | undefined =>
    unlessRefused(() => store.change(storeId, next));
  const before = change(
    (now) => arrived(store, now, invitation) && raiseWatermarks(now, { joinsFrom }),
  );
  if (before === undefined) return;
  yield;
  if (world.keeps("marks") && [...store.held].some((txnId) => isOlder(txnId, joinsFrom))) return;
  const pause = Number(world.keeps("pause"));
  store.pauses += pause;
  if (world.keeps("barrier")) store.settle();
  yield;
  const hasDecided = [...store.votes.values()].some(
    ({ pass, told, accepted }) => pass >= Math.max(since, before.voidBefore) && (told ?? accepted),
  );
  if (!hasDecided || !world.keeps("readAgain")) {
    yield world.weather.slowKind === "invitation";
    const from = store.clusterId;
    const arrive = (now: AcceptorState): AcceptorState => {
      const next = arrived(store, now, invitation);
      const isInOrder = epoch === (now.config?.epoch ?? 0) && config.islands.includes(store.name);
      store.invitedTo = isInOrder ? config : undefined;
      return next;
    };
    if (change(arrive)) {
      world.judge.cameOver(from, store.standing);
    }
  }
  store.pauses -= pause;
}

/** The product's step. A rule is taken away by hiding from it what it would object to. */
function arrived(
  { world, name }: Store,
  now: AcceptorState,
  invitation: Invitation,
): AcceptorState {
  const { config } = invitation;
  const shown: AcceptorState = {
    ...now,
    config: world.keeps("alone") ? now.config : undefined,
    votesFrom: world.keeps("marks") ? now.votesFrom : 0,
  };
  const islands = world.keeps("named") ? config.islands : [name];
  const newId = world.keeps("newId") ? world.newId(name) : now.storeId;
  const isChecked = world.keeps("sameEpoch") && world.keeps("alone");
  const epoch = isChecked ? invitation.epoch : (shown.config?.epoch ?? 0);
  const edited = { ...invitation, config: { ...config, islands }, epoch, newId };
  return { ...joinCluster(shown, edited), config };
}
