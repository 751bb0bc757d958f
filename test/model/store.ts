/** One store, as `Acceptor` and `VoteRecords` treat it. Each method is one atomic step. */
import type * as api from "../../src/api/islands.ts";
import { isOlder } from "../../src/engine/txn-ids.ts";
import {
  type AcceptorState,
  applyConfig,
  isBeforeRecovery,
  openState,
  raiseWatermarks,
  startVoting,
  voteRefusal,
  votersChanged,
} from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import {
  castVote,
  isYes,
  mergeVotes,
  noVote,
} from "../../src/features/islands/engine/consensus/ballots.ts";
import type { StoredVote } from "../../src/features/islands/engine/consensus/vote-records.ts";
import { isVoting } from "../../src/features/islands/engine/consensus/voters.ts";
import type { Simulation, StoreAddress } from "./simulation.ts";
import { changeText, txnName, voteText } from "./trace-text.ts";

/** A vote that was checked against the acceptor state, and may not be written yet. */
export interface PendingWrite {
  readonly vote: StoredVote;
  readonly written?: (() => void) | undefined;
}

export interface Page extends api.Marks {
  readonly votes: readonly api.TxnVote[];
  readonly pass: number;
  readonly votedEpoch: number;
}

export class Store {
  readonly simulation: Simulation;
  readonly name: string;
  readonly address: StoreAddress;
  acceptorState: AcceptorState;
  votes = new Map<string, StoredVote>();
  /** The undecided transactions of which this island has a part. */
  held = new Set<string>();
  pendingWrites: PendingWrite[] = [];
  /** Admissions that keep it from voting. */
  pauses = 0;
  isReconciling = false;
  /** Counts its crashes. */
  life = 0;
  /** Until then it reaches nobody, and nobody reaches it. */
  cutUntil = 0;
  isAway = false;
  /** A recovery did not include this store, which has not learned of it yet. */
  isOverruled = false;
  /** The store was damaged or given up, so the others may delete the votes on what it holds. */
  isExcused = false;
  /** The configuration that the store joined, if the invitation was valid. */
  invitedTo: api.VoterConfig | undefined;

  /** Names from W on are witnesses. */
  constructor(simulation: Simulation, name: string) {
    this.simulation = simulation;
    this.name = name;
    this.address = name >= "W" ? { store: name } : { backendHash: name };
    this.acceptorState = this.openIn(undefined);
  }

  get clusterId(): string | undefined {
    return this.acceptorState.config?.clusterId;
  }

  get voter(): api.Voter {
    return { ...this.address, storeId: this.acceptorState.storeId };
  }

  /** The acceptor state with which a server starts on `stored`, in a new location. */
  openIn(stored: AcceptorState | undefined, isOnly = false): AcceptorState {
    const newId = this.simulation.newId(this.name);
    const { backendHash } = this.address;
    return openState(stored, { place: newId, backendHash, isRestored: false, isOnly, newId });
  }

  /** Its processes die. What it was writing is written or not. */
  crash(): void {
    this.simulation.kill(({ home }) => home === this);
    this.pendingWrites = this.pendingWrites.filter(() => this.simulation.rng.chance(0.5));
    this.settle();
    this.life += 1;
    this.pauses = 0;
    this.isReconciling = false;
  }

  /** With `storeId`, only if that is still this store's. */
  change(storeId: string | undefined, next: (now: AcceptorState) => AcceptorState): AcceptorState {
    const { simulation, acceptorState: before } = this;
    if ((storeId ?? before.storeId) !== before.storeId)
      throw votersChanged(before, "is another store");
    const after = next(before);
    this.acceptorState = after;
    if (after !== before) this.#changed(before, after);
    if (simulation.keeps("barrier")) this.settle();
    return after;
  }

  adoptConfig(now: AcceptorState, config: api.VoterConfig): AcceptorState {
    const next = applyConfig(now, config);
    if (next === now || this.simulation.keeps("voidLost")) return next;
    return { ...next, voidBefore: now.voidBefore };
  }

  /** Waits for the pending writes: all, or those on one transaction. */
  settle(txnId?: string): void {
    for (const write of this.pendingWrites) {
      if ((txnId ?? write.vote.txnId) === write.vote.txnId) this.land(write);
    }
  }

  land(write: PendingWrite): void {
    if (!this.pendingWrites.includes(write)) return;
    this.pendingWrites = this.pendingWrites.filter((other) => other !== write);
    this.#write(write.vote, write.vote.pass);
    write.written?.();
  }

  voteOn(txnId: string): api.TxnVote {
    const stored = this.votes.get(txnId);
    return stored && stored.pass >= this.acceptorState.voidBefore ? stored : { txnId, ...noVote };
  }

  hasForgotten(txnId: string): boolean {
    return this.simulation.keeps("watermark") && isOlder(txnId, this.acceptorState.votesFrom);
  }

  /** @throws unless this store votes in that epoch and cluster, under that id */
  refuseOthers(storeId: string, config: Pick<api.VoterConfig, "clusterId" | "epoch">): void {
    const { acceptorState } = this;
    const { clusterId } = config;
    const { epoch } = (this.simulation.keeps("oneConfig") ? config : acceptorState.config) ?? {};
    const error =
      this.pauses > 0
        ? votersChanged(acceptorState, "is paused")
        : voteRefusal(acceptorState, { storeId, clusterId, epoch });
    if (error !== undefined) throw error;
  }

  /** Prepares the vote on a proposal that was not refused. */
  prepareVote(storeId: string, config: api.VoterConfig, proposal: api.TxnProposal): PendingWrite {
    const { simulation } = this;
    const { txnId, ballot, state } = proposal;
    if (simulation.keeps("atomicVote")) this.settle(txnId);
    const own = this.voteOn(txnId);
    if (own.told !== undefined) return this.#prepare(own);
    const isCareless = state !== undefined && !simulation.keeps("keepPromise");
    const vote = { ...own, ...castVote(isCareless ? { ...own, promised: ballot } : own, proposal) };
    if (state === undefined || !isYes(vote, ballot) || vote.accepted?.state !== state) {
      return this.#prepare(vote);
    }
    return this.#prepare(vote, () => {
      simulation.judge.accepted(storeId, config, { txnId, ballot, state });
    });
  }

  /** A sole voter needs no ballot. Undefined if this store is not the sole voter. */
  prepareSoleVote(txnId: string, wanted: api.Outcome): PendingWrite | undefined {
    const { acceptorState } = this;
    const isOnly = acceptorState.config?.voters.length === 1 && isVoting(acceptorState);
    if (!isOnly || this.pauses > 0 || this.hasForgotten(txnId)) return undefined;
    this.settle(txnId);
    const own = this.voteOn(txnId);
    const told = own.told ?? own.accepted?.state ?? wanted;
    return this.#prepare({ ...own, told }, () => this.follow(txnId, told));
  }

  /** Stores a learned outcome, and applies it to this island's participants. */
  follow(txnId: string, told: api.Outcome): void {
    this.settle(txnId);
    const own = this.voteOn(txnId);
    if (own.told === undefined && !this.hasForgotten(txnId)) this.#write({ ...own, told });
    this.apply(txnId, told);
  }

  apply(txnId: string, state: api.Outcome): void {
    if (this.held.delete(txnId)) {
      this.simulation.note(() => `${this.name} applies ${state} to its part of ${txnName(txnId)}`);
    }
    this.simulation.judge.outcome(txnId, state);
  }

  /** Begins a new pass. With `config`, the store first stops voting in earlier epochs. */
  read(storeId: string, config: api.VoterConfig | undefined, since = 0): Page {
    const { joinsFrom, votesFrom, pass, votedEpoch, voidBefore } = this.change(storeId, (now) => {
      const closed =
        config && this.simulation.keeps("stopOldVoters") ? this.adoptConfig(now, config) : now;
      return { ...closed, pass: closed.pass + 1 };
    });
    const votes = [...this.votes.values()].filter((one) => one.pass >= Math.max(since, voidBefore));
    return { joinsFrom, votesFrom, pass, votedEpoch, votes };
  }

  take(storeId: string, config: api.VoterConfig, page: Partial<Page>): true {
    const { simulation } = this;
    const watermarks = simulation.keeps("copyWatermarks") ? page : {};
    this.change(storeId, (now) => raiseWatermarks(this.adoptConfig(now, config), watermarks));
    for (const imported of page.votes ?? []) {
      if (simulation.keeps("latePage") && isBeforeRecovery(config, this.acceptorState.config)) {
        throw votersChanged(this.acceptorState, "has been recovered since");
      }
      if (this.hasForgotten(imported.txnId)) continue;
      this.settle(imported.txnId);
      const promised = simulation.keeps("copyPromises")
        ? imported.promised
        : imported.accepted?.ballot;
      const own = this.voteOn(imported.txnId);
      this.#write(mergeVotes(own, { ...imported, promised: promised ?? noVote.promised }));
    }
    return true;
  }

  begin(storeId: string, config: api.VoterConfig): void {
    const { votedEpoch } = this.change(storeId, (now) =>
      startVoting(this.adoptConfig(now, config), config),
    );
    if (config.epoch === 1 && votedEpoch === 1) this.simulation.judge.bootstrapped(config);
  }

  #prepare(vote: api.TxnVote, written?: () => void): PendingWrite {
    const write = { vote: { ...vote, pass: this.acceptorState.pass }, written };
    this.pendingWrites = [...this.pendingWrites, write];
    return write;
  }

  #write(vote: api.TxnVote, pass = this.acceptorState.pass): void {
    const { txnId, promised, accepted, told } = vote;
    const own = this.voteOn(txnId);
    if (isYes(own, promised) && accepted === own.accepted && told === own.told) return;
    this.votes.set(txnId, { txnId, promised, accepted, told, pass });
    this.simulation.note(() => `${this.name} on ${voteText(vote)}`);
    if (told !== undefined && !this.isOverruled) this.simulation.judge.outcome(txnId, told);
  }

  #changed(before: AcceptorState, after: AcceptorState): void {
    const { simulation } = this;
    const isChanged = after.config !== before.config || after.votedEpoch > before.votedEpoch;
    const isRaised = after.joinsFrom > before.joinsFrom || after.votesFrom > before.votesFrom;
    if (isChanged || isRaised || after.next.accepted !== before.next.accepted) {
      simulation.note(() => `${this.name} ${changeText(before, after)}`);
    }
    if (before.config && isBeforeRecovery(before.config, after.config)) this.isOverruled = false;
    if (!isChanged && !isRaised) return;
    simulation.judge.checkWatermarks(simulation.stores);
    for (const txnId of this.votes.keys()) {
      if (isOlder(txnId, after.votesFrom)) this.votes.delete(txnId);
    }
  }
}
