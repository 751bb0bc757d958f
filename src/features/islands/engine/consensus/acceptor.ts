/**
 * The Paxos acceptor of one store, an island's or a witness. It responds to proposals, and exports
 * and imports its votes during a reconfiguration. It never calls another server.
 */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { BatchBuilder, type View, type Write } from "../../../../engine/records/decision.ts";
import { isOlder } from "../../../../engine/txn-ids.ts";
import type { Clock, Monotonic } from "../../../../ports/clock.ts";
import { listLimitMax } from "../../../../ports/store.ts";
import {
  type AcceptorState,
  applyConfig,
  isBeforeRecovery,
  raiseWatermarks,
  startVoting,
  voteRefusal,
  votersChanged,
} from "./acceptor-state.ts";
import { castVote, firstBallot, isYes, mergeVotes } from "./ballots.ts";
import {
  checkConfig,
  checkNext,
  checkOutcomes,
  checkProposals,
  checkVotes,
} from "./checked-votes.ts";
import { txnForgotten, txnOfFormerCluster } from "./errors.ts";
import { type VoteRecords, votesPerBatchMax } from "./vote-records.ts";
import { isVoting } from "./voters.ts";

/** Pages of votes that one call scans for changed ones, so that it responds in time. */
const scannedPagesMax = 50;

/** Is notified of what the acceptor has durably written. */
export interface AcceptorObserver {
  onAccepted(txnId: string, state: api.Outcome): void;
  onLearned(txnId: string, state: api.Outcome): void;
  onStateChange(acceptorState: AcceptorState): void;
}

export class Acceptor {
  readonly votes: VoteRecords;
  /** While this returns true, no proposal is accepted: the island is joining a cluster. */
  isPaused: () => boolean = () => false;
  readonly #observer: AcceptorObserver | undefined;

  constructor(votes: VoteRecords, observer?: AcceptorObserver) {
    this.votes = votes;
    this.#observer = observer;
  }

  /** @throws tc_unavailable if the store has never been a voter or an island */
  async acceptorState(): Promise<AcceptorState> {
    const acceptorState = await this.votes.read();
    if (acceptorState === undefined) throw noAcceptorState();
    return acceptorState;
  }

  /**
   * Changes the acceptor state; with `storeId`, only if the store still has that id.
   * @throws tc_voters_changed
   */
  async change(
    storeId: string | undefined,
    next: (now: AcceptorState) => AcceptorState,
  ): Promise<AcceptorState> {
    const acceptorState = await this.votes.changeAcceptorState((stored) => {
      if (stored === undefined) throw noAcceptorState();
      if (stored.storeId !== (storeId ?? stored.storeId)) {
        throw votersChanged(stored, `is not store ${storeId}`);
      }
      return next(stored);
    });
    this.#observer?.onStateChange(acceptorState);
    return acceptorState;
  }

  /**
   * Responds to proposals, and learns the outcomes in `request.told`.
   * @throws tc_voters_changed; the outcomes are stored even then
   */
  async vote(request: api.VoteRequest): Promise<api.VoteResult> {
    const entries = [...checkOutcomes(request.told), ...checkProposals(request.votes)];
    const votes: api.TxnVote[] = [];
    for (const some of inBatches(entries)) votes.push(...(await this.#cast(request, some)));
    const { next, votesFrom } = request;
    if (next === undefined && votesFrom === undefined) {
      return { votes, votesFrom: (await this.acceptorState()).joinsFrom };
    }
    const proposal = next && checkNext(next);
    const acceptorState = await this.change(undefined, (now) => {
      this.#throwIfRefused(now, request);
      const vote = proposal === undefined ? now.next : castVote(now.next, proposal);
      // Accepting a watermark raises `joinsFrom`, which every later voter inherits.
      return raiseWatermarks(vote === now.next ? now : { ...now, next: vote }, {
        joinsFrom: votesFrom ?? 0,
      });
    });
    return { votes, next: next && acceptorState.next, votesFrom: acceptorState.joinsFrom };
  }

  /**
   * The outcome and the writes that decide it, for the write batch that also applies it. Undefined
   * unless this store is the only voter.
   */
  decideAsSoleVoter(view: View, txnId: string, wanted: api.Outcome) {
    const acceptorState = this.#acceptorState(view);
    if (acceptorState.config?.voters.length !== 1 || !isVoting(acceptorState) || this.isPaused()) {
      return undefined;
    }
    if (isOlder(txnId, acceptorState.votesFrom)) throw txnForgotten(txnId);
    // The island may have left while the request waited, as for a silent leader.
    if (isOlder(txnId, acceptorState.leftAt ?? 0)) throw txnOfFormerCluster(txnId);
    const { told, accepted } = this.votes.vote(view, acceptorState, txnId);
    const state = told ?? accepted?.state ?? wanted;
    const writes = this.votes.learnWrites(view, acceptorState, txnId, state);
    return { state, writes: [...writes, ...this.votes.precondition(acceptorState)] };
  }

  async book(request: api.BookRequest): Promise<api.BookPage> {
    if (request.config === undefined) return this.#export(request);
    const config = checkConfig(request.config);
    const { storeId = "", joinsFrom = 0, votesFrom = 0 } = request;
    const watermarks = { joinsFrom, votesFrom };
    let acceptorState = await this.change(storeId, (now) =>
      raiseWatermarks(applyConfig(now, config), watermarks),
    );
    for (const some of inBatches(checkVotes(request.votes)))
      await this.#import(storeId, config, some);
    // A witness has no server that would delete its old votes.
    if (acceptorState.backendHash === undefined)
      await this.votes.deleteOlder(acceptorState.votesFrom);
    if (request.last === true)
      acceptorState = await this.change(storeId, (now) => startVoting(now, config));
    return { ...pageOf(acceptorState), votes: [], more: false, after: undefined };
  }

  /** The first page begins a new pass, so that a later scan can ask for what has changed since. */
  async #export({ storeId = "", nextConfig, since = 0, after }: api.BookRequest) {
    const config = nextConfig && checkConfig(nextConfig);
    const acceptorState = await this.change(storeId, (now) => {
      const closed = config === undefined ? now : applyConfig(now, config);
      return after === undefined ? { ...closed, pass: closed.pass + 1 } : closed;
    });
    const from = Math.max(since, acceptorState.voidBefore);
    const votes: api.TxnVote[] = [];
    let last = after;
    let pages = 0;
    let more = false;
    for await (const page of this.votes.pages(after)) {
      const changed = page.filter(({ pass }) => pass >= from);
      pages += 1;
      more = pages > scannedPagesMax || votes.length + changed.length > listLimitMax;
      if (more) break;
      votes.push(...changed);
      last = page.at(-1)?.txnId ?? last;
    }
    // The watermarks are read last: they must cover every vote that was deleted during the scan.
    const { joinsFrom, votesFrom } = await this.change(storeId, (now) => now);
    return { ...pageOf(acceptorState), joinsFrom, votesFrom, votes, more, after: last };
  }

  /** Checks and writes in one atomic change, so that no promise can come in between. */
  #cast(request: api.VoteRequest, entries: readonly (api.TxnOutcome | api.TxnProposal)[]) {
    return this.votes.records.change<readonly api.TxnVote[]>((view) => {
      const acceptorState = this.#acceptorState(view);
      const isOurs =
        request.storeId === acceptorState.storeId ||
        (request.clusterId !== undefined && request.clusterId === acceptorState.config?.clusterId);
      if (!isOurs) throw votersChanged(acceptorState, "belongs to another cluster");
      const error = this.#refusal(acceptorState, request);
      const known = entries.filter(({ txnId }) => !isOlder(txnId, acceptorState.votesFrom));
      this.votes.readAll(view, known);
      const batch = new BatchBuilder(view);
      const result: api.TxnVote[] = [];
      for (const entry of known) {
        const vote = this.votes.vote(batch, acceptorState, entry.txnId);
        let next = vote;
        if (!("ballot" in entry)) next = vote.told ? vote : { ...vote, told: entry.state };
        else if (error === undefined) {
          next = vote.told ? vote : { ...vote, ...castVote(vote, entry) };
          result.push(next);
        }
        batch.add(this.#voteWrites(acceptorState, vote, next));
      }
      const writes =
        batch.writes.length === 0
          ? []
          : [...batch.writes, ...this.votes.precondition(acceptorState)];
      const hasProposals = entries.some((entry) => "ballot" in entry);
      return error && hasProposals
        ? { kind: "refuse", error, writes }
        : { kind: "write", writes, result };
    });
  }

  #import(
    storeId: string,
    config: api.VoterConfig,
    imported: readonly api.TxnVote[],
  ): Promise<void> {
    return this.votes.records.change((view) => {
      const acceptorState = this.#acceptorState(view);
      if (acceptorState.storeId !== storeId)
        throw votersChanged(acceptorState, `is not store ${storeId}`);
      if (isBeforeRecovery(config, acceptorState.config)) {
        throw votersChanged(acceptorState, "takes no votes from before its recovery");
      }
      const known = imported.filter(({ txnId }) => !isOlder(txnId, acceptorState.votesFrom));
      this.votes.readAll(view, known);
      const batch = new BatchBuilder(view);
      for (const vote of known) {
        const own = this.votes.vote(batch, acceptorState, vote.txnId);
        batch.add(this.#voteWrites(acceptorState, own, mergeVotes(own, vote)));
      }
      const writes =
        batch.writes.length === 0
          ? []
          : [...batch.writes, ...this.votes.precondition(acceptorState)];
      return { kind: "write", writes, result: undefined };
    });
  }

  #voteWrites(
    acceptorState: AcceptorState,
    before: api.TxnVote,
    after: api.TxnVote,
  ): readonly Write[] {
    const { txnId, promised, accepted, told } = after;
    if (promised === before.promised && accepted === before.accepted && told === before.told) {
      return [];
    }
    const done = (): void => {
      if (told !== undefined) this.#observer?.onLearned(txnId, told);
      else if (accepted !== undefined) this.#observer?.onAccepted(txnId, accepted.state);
    };
    return [this.votes.voteWrite(acceptorState, after, done)];
  }

  #refusal(acceptorState: AcceptorState, request: api.VoteRequest): Error | undefined {
    if (this.isPaused()) return votersChanged(acceptorState, "is about to join other islands");
    return voteRefusal(acceptorState, request);
  }

  #throwIfRefused(acceptorState: AcceptorState, request: api.VoteRequest): void {
    const error = this.#refusal(acceptorState, request);
    if (error !== undefined) throw error;
  }

  #acceptorState(view: View): AcceptorState {
    const acceptorState = this.votes.acceptorState(view);
    if (acceptorState === undefined) throw noAcceptorState();
    return acceptorState;
  }
}

function noAcceptorState(): Error {
  return failure("tc_unavailable", "this store has no place among the voters");
}

function pageOf({ joinsFrom, votesFrom, pass, votedEpoch }: AcceptorState) {
  return { joinsFrom, votesFrom, pass, votedEpoch };
}

function* inBatches<Entry>(entries: readonly Entry[]): Generator<readonly Entry[]> {
  for (let at = 0; at < entries.length; at += votesPerBatchMax) {
    yield entries.slice(at, at + votesPerBatchMax);
  }
}

/** The acceptor state as other islands see it. `Island` adds the counts of transactions. */
export function reportOf(acceptorState: AcceptorState): api.AcceptorReport {
  const { backendHash, storeId, config, votedEpoch, joinsFrom, votesFrom } = acceptorState;
  const own = { backendHash, storeId, config, votedEpoch, joinsFrom, votesFrom };
  const next = isYes(acceptorState.next, firstBallot) ? undefined : acceptorState.next;
  return { ...own, next, open: 0, inDoubt: 0, held: undefined };
}

/** Milliseconds after its vote at which an island asks for an outcome that it has not learned. */
export const outcomeOverdueMs = 5_000;

/** Votes that `UnlearnedVotes` tracks; any more transactions wait for their deadlines. */
const unlearnedMax = 100_000;

/** The transactions for which this island has accepted a proposal, and learned no outcome yet. */
export class UnlearnedVotes {
  readonly #clock: Clock;
  readonly #votes = new Map<string, { readonly state: api.Outcome; readonly at: Monotonic }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(txnId: string, state: api.Outcome): void {
    const at = this.#votes.get(txnId)?.at ?? this.#clock.monotonicMs();
    if (this.#votes.size < unlearnedMax) this.#votes.set(txnId, { state, at });
  }

  delete(txnId: string): void {
    this.#votes.delete(txnId);
  }

  isOverdue(txnId: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    return nowMs - (this.#votes.get(txnId)?.at ?? nowMs) >= outcomeOverdueMs;
  }

  /** By transaction id: the state that this island has accepted, and when it first voted. */
  overdue(): ReadonlyMap<string, { readonly state: api.Outcome; readonly votedAtMs: number }> {
    const offsetMs = this.#clock.wallMs() - this.#clock.monotonicMs();
    const late = [...this.#votes].filter(([txnId]) => this.isOverdue(txnId));
    return new Map(
      late.map(([txnId, { state, at }]) => {
        return [txnId, { state, votedAtMs: at + offsetMs }];
      }),
    );
  }
}
