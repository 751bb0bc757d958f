/** One store, as `Book` and `VoteRecords` treat it. Each method is one atomic step. */
import type * as api from "../../src/api/islands.ts";
import {
  type AcceptorState,
  applyConfig,
  isBeforeRecovery,
  openState,
  raiseWatermarks,
  startVoting,
  voteRefusal,
  votersChanged,
} from "../../src/engine/consensus/acceptor-state.ts";
import { castVote, isYes, mergeVotes, noVote } from "../../src/engine/consensus/ballots.ts";
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import type { StoredVote } from "../../src/engine/consensus/vote-records.ts";
import { isVoting } from "../../src/engine/consensus/voters.ts";
import { changeText, txnName, voteText } from "./words.ts";
import type { Holder, World } from "./world.ts";

/** A vote that was checked against the standing, and may not be written yet. */
export interface Plan {
  readonly vote: StoredVote;
  readonly written?: (() => void) | undefined;
}

export interface Page extends api.Marks {
  readonly votes: readonly api.TxnVote[];
  readonly pass: number;
  readonly votedEpoch: number;
}

export class Store {
  readonly world: World;
  readonly name: string;
  readonly holder: Holder;
  standing: AcceptorState;
  votes = new Map<string, StoredVote>();
  /** The undecided transactions of which this island has a part. */
  held = new Set<string>();
  plans: Plan[] = [];
  /** Admissions that keep it from voting. */
  pauses = 0;
  hasSteward = false;
  /** Counts its crashes. */
  life = 0;
  /** Until then it reaches nobody, and nobody reaches it. */
  cutUntil = 0;
  isAway = false;
  /** A recovery went without it, and it has not heard of that yet. */
  isOverruled = false;
  /** It was damaged or given up, so the others may forget what it holds. */
  isExcused = false;
  /** The configuration to which it came over, if the invitation was in order. */
  invitedTo: api.VoterConfig | undefined;

  /** Names from W on are witnesses. */
  constructor(world: World, name: string) {
    this.world = world;
    this.name = name;
    this.holder = name >= "W" ? { store: name } : { backendHash: name };
    this.standing = this.opened(undefined);
  }

  get clusterId(): string | undefined {
    return this.standing.config?.clusterId;
  }

  get voter(): api.Voter {
    return { ...this.holder, storeId: this.standing.storeId };
  }

  /** The standing with which a server starts on `stored`, in a place where that has not been. */
  opened(stored: AcceptorState | undefined, isOnly = false): AcceptorState {
    const newId = this.world.newId(this.name);
    const { backendHash } = this.holder;
    return openState(stored, { place: newId, backendHash, isRestored: false, isOnly, newId });
  }

  /** Its processes die. What it was writing is written or not. */
  crash(): void {
    this.world.kill(({ home }) => home === this);
    this.plans = this.plans.filter(() => this.world.rng.chance(0.5));
    this.settle();
    this.life += 1;
    this.pauses = 0;
    this.hasSteward = false;
  }

  /** With `storeId`, only if that is still this store's. */
  change(storeId: string | undefined, next: (now: AcceptorState) => AcceptorState): AcceptorState {
    const { world, standing: before } = this;
    if ((storeId ?? before.storeId) !== before.storeId)
      throw votersChanged(before, "is another store");
    const after = next(before);
    this.standing = after;
    if (after !== before) this.#changed(before, after);
    if (world.keeps("barrier")) this.settle();
    return after;
  }

  informed(now: AcceptorState, config: api.VoterConfig): AcceptorState {
    const next = applyConfig(now, config);
    if (next === now || this.world.keeps("voidLost")) return next;
    return { ...next, voidBefore: now.voidBefore };
  }

  /** Waits for the plans on their way: all, or those on one transaction. */
  settle(txnId?: string): void {
    for (const plan of this.plans) {
      if ((txnId ?? plan.vote.txnId) === plan.vote.txnId) this.land(plan);
    }
  }

  land(plan: Plan): void {
    if (!this.plans.includes(plan)) return;
    this.plans = this.plans.filter((other) => other !== plan);
    this.#write(plan.vote, plan.vote.pass);
    plan.written?.();
  }

  voteOn(txnId: string): api.TxnVote {
    const stored = this.votes.get(txnId);
    return stored && stored.pass >= this.standing.voidBefore ? stored : { txnId, ...noVote };
  }

  hasForgotten(txnId: string): boolean {
    return this.world.keeps("mark") && isOlder(txnId, this.standing.votesFrom);
  }

  /** @throws unless this store votes in that epoch and cluster, under that id */
  refuseOthers(storeId: string, config: Pick<api.VoterConfig, "clusterId" | "epoch">): void {
    const { standing } = this;
    const { clusterId } = config;
    const { epoch } = (this.world.keeps("oneConfig") ? config : standing.config) ?? {};
    const error =
      this.pauses > 0
        ? votersChanged(standing, "is paused")
        : voteRefusal(standing, { storeId, clusterId, epoch });
    if (error !== undefined) throw error;
  }

  /** Plans the answer to a proposal that was not refused. */
  planVote(storeId: string, config: api.VoterConfig, proposal: api.TxnProposal): Plan {
    const { world } = this;
    const { txnId, ballot, state } = proposal;
    if (world.keeps("onePlan")) this.settle(txnId);
    const own = this.voteOn(txnId);
    if (own.told !== undefined) return this.#planned(own);
    const isCareless = state !== undefined && !world.keeps("keepPromise");
    const vote = { ...own, ...castVote(isCareless ? { ...own, promised: ballot } : own, proposal) };
    if (state === undefined || !isYes(vote, ballot) || vote.accepted?.state !== state) {
      return this.#planned(vote);
    }
    return this.#planned(vote, () => {
      world.judge.accepted(storeId, config, { txnId, ballot, state });
    });
  }

  /** The only voter needs no ballot. Undefined if this store is not that. */
  planAlone(txnId: string, wanted: api.Outcome): Plan | undefined {
    const { standing } = this;
    const isOnly = standing.config?.voters.length === 1 && isVoting(standing);
    if (!isOnly || this.pauses > 0 || this.hasForgotten(txnId)) return undefined;
    this.settle(txnId);
    const own = this.voteOn(txnId);
    const told = own.told ?? own.accepted?.state ?? wanted;
    return this.#planned({ ...own, told }, () => this.follow(txnId, told));
  }

  /** Notes an outcome, and applies it to this island's part. */
  follow(txnId: string, told: api.Outcome): void {
    this.settle(txnId);
    const own = this.voteOn(txnId);
    if (own.told === undefined && !this.hasForgotten(txnId)) this.#write({ ...own, told });
    this.apply(txnId, told);
  }

  apply(txnId: string, state: api.Outcome): void {
    if (this.held.delete(txnId)) {
      this.world.note(() => `${this.name} applies ${state} to its part of ${txnName(txnId)}`);
    }
    this.world.judge.outcome(txnId, state);
  }

  /** Begins a new pass. With `config`, the store first stops voting in earlier epochs. */
  read(storeId: string, config: api.VoterConfig | undefined, since = 0): Page {
    const { joinsFrom, votesFrom, pass, votedEpoch, voidBefore } = this.change(storeId, (now) => {
      const closed = config && this.world.keeps("closeBook") ? this.informed(now, config) : now;
      return { ...closed, pass: closed.pass + 1 };
    });
    const votes = [...this.votes.values()].filter((one) => one.pass >= Math.max(since, voidBefore));
    return { joinsFrom, votesFrom, pass, votedEpoch, votes };
  }

  take(storeId: string, config: api.VoterConfig, page: Partial<Page>): true {
    const { world } = this;
    const marks = world.keeps("takeMarks") ? page : {};
    this.change(storeId, (now) => raiseWatermarks(this.informed(now, config), marks));
    for (const handed of page.votes ?? []) {
      if (world.keeps("latePage") && isBeforeRecovery(config, this.standing.config)) {
        throw votersChanged(this.standing, "has been recovered since");
      }
      if (this.hasForgotten(handed.txnId)) continue;
      this.settle(handed.txnId);
      const promised = world.keeps("takePromises") ? handed.promised : handed.accepted?.ballot;
      const own = this.voteOn(handed.txnId);
      this.#write(mergeVotes(own, { ...handed, promised: promised ?? noVote.promised }));
    }
    return true;
  }

  begin(storeId: string, config: api.VoterConfig): void {
    const { votedEpoch } = this.change(storeId, (now) =>
      startVoting(this.informed(now, config), config),
    );
    if (config.epoch === 1 && votedEpoch === 1) this.world.judge.founded(config);
  }

  #planned(vote: api.TxnVote, written?: () => void): Plan {
    const plan = { vote: { ...vote, pass: this.standing.pass }, written };
    this.plans = [...this.plans, plan];
    return plan;
  }

  #write(vote: api.TxnVote, pass = this.standing.pass): void {
    const { txnId, promised, accepted, told } = vote;
    const own = this.voteOn(txnId);
    if (isYes(own, promised) && accepted === own.accepted && told === own.told) return;
    this.votes.set(txnId, { txnId, promised, accepted, told, pass });
    this.world.note(() => `${this.name} on ${voteText(vote)}`);
    if (told !== undefined && !this.isOverruled) this.world.judge.outcome(txnId, told);
  }

  #changed(before: AcceptorState, after: AcceptorState): void {
    const { world } = this;
    const isNews = after.config !== before.config || after.votedEpoch > before.votedEpoch;
    const isMarked = after.joinsFrom > before.joinsFrom || after.votesFrom > before.votesFrom;
    if (isNews || isMarked || after.next.accepted !== before.next.accepted) {
      world.note(() => `${this.name} ${changeText(before, after)}`);
    }
    if (before.config && isBeforeRecovery(before.config, after.config)) this.isOverruled = false;
    if (!isNews && !isMarked) return;
    world.judge.checkMarks(world.stores);
    for (const txnId of this.votes.keys()) {
      if (isOlder(txnId, after.votesFrom)) this.votes.delete(txnId);
    }
  }
}
