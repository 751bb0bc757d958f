/**
 * The Paxos acceptor of one store, an island's or a witness. It responds to proposals, and exports
 * and imports its votes during a reconfiguration. It never calls another server.
 */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import type { Clock, Monotonic } from "../ports/clock.ts";
import { listLimitMax } from "../ports/store.ts";
import { BatchBuilder, type View, type Write } from "../records/decision.ts";
import {
  type AcceptorState,
  applyConfig,
  isBeforeRecovery,
  notHere,
  raiseWatermarks,
  refusal,
  startVoting,
} from "./acceptor-state.ts";
import { firstBallot, isYes, takenOver, voted } from "./ballots.ts";
import {
  checkConfig,
  checkNext,
  checkOutcomes,
  checkProposals,
  checkVotes,
} from "./checked-votes.ts";
import { forgotten } from "./refusals.ts";
import { isOlder } from "./txn-ids.ts";
import { type VoteRecords, votesPerPlanMax } from "./vote-records.ts";
import { isVoting } from "./voters.ts";

/** Pages of votes that one call scans for changed ones, so that it responds in time. */
const scannedPagesMax = 50;

/** Is notified of what the acceptor has durably written. */
export interface BookObserver {
  onAccepted(txnId: string, state: api.Outcome): void;
  onLearned(txnId: string, state: api.Outcome): void;
  onStateChange(standing: AcceptorState): void;
}

export class Acceptor {
  readonly votes: VoteRecords;
  /** While this returns true, no proposal is accepted: the island is joining a cluster. */
  isPaused: () => boolean = () => false;
  readonly #observer: BookObserver | undefined;

  constructor(votes: VoteRecords, observer?: BookObserver) {
    this.votes = votes;
    this.#observer = observer;
  }

  /** @throws tc_unavailable if the store has never been a voter or an island */
  async standing(): Promise<AcceptorState> {
    const standing = await this.votes.read();
    if (standing === undefined) throw noStanding();
    return standing;
  }

  /**
   * Changes the acceptor state; with `storeId`, only if the store still has that id.
   * @throws tc_voters_changed
   */
  async change(
    storeId: string | undefined,
    next: (now: AcceptorState) => AcceptorState,
  ): Promise<AcceptorState> {
    const standing = await this.votes.changeStanding((stored) => {
      if (stored === undefined) throw noStanding();
      if (stored.storeId !== (storeId ?? stored.storeId)) {
        throw notHere(stored, `is not store ${storeId}`);
      }
      return next(stored);
    });
    this.#observer?.onStateChange(standing);
    return standing;
  }

  /**
   * Responds to proposals, and learns the outcomes in `request.told`.
   * @throws tc_voters_changed; the outcomes are stored even then
   */
  async vote(request: api.VoteRequest): Promise<api.VoteResult> {
    const entries = [...checkOutcomes(request.told), ...checkProposals(request.votes)];
    const votes: api.TxnVote[] = [];
    for (const some of inPlans(entries)) votes.push(...(await this.#cast(request, some)));
    const { next, votesFrom } = request;
    if (next === undefined && votesFrom === undefined) {
      return { votes, votesFrom: (await this.standing()).joinsFrom };
    }
    const proposal = next && checkNext(next);
    const standing = await this.change(undefined, (now) => {
      this.#refuse(now, request);
      const vote = proposal === undefined ? now.next : voted(now.next, proposal);
      // Accepting a watermark raises `joinsFrom`, which every later voter inherits.
      return raiseWatermarks(vote === now.next ? now : { ...now, next: vote }, {
        joinsFrom: votesFrom ?? 0,
      });
    });
    return { votes, next: next && standing.next, votesFrom: standing.joinsFrom };
  }

  /**
   * The outcome and the writes that decide it, for the write batch that also applies it. Undefined
   * unless this store is the only voter.
   */
  decidedAlone(view: View, txnId: string, wanted: api.Outcome) {
    const standing = this.#standing(view);
    if (standing.config?.voters.length !== 1 || !isVoting(standing) || this.isPaused()) {
      return undefined;
    }
    if (isOlder(txnId, standing.votesFrom)) throw forgotten(txnId);
    const { told, accepted } = this.votes.vote(view, standing, txnId);
    const state = told ?? accepted?.state ?? wanted;
    const writes = [
      ...this.votes.told(view, standing, txnId, state),
      ...this.votes.guard(standing),
    ];
    return { state, writes };
  }

  async book(request: api.BookRequest): Promise<api.BookPage> {
    if (request.config === undefined) return this.#read(request);
    const config = checkConfig(request.config);
    const { storeId = "", joinsFrom = 0, votesFrom = 0 } = request;
    const marks = { joinsFrom, votesFrom };
    let standing = await this.change(storeId, (now) =>
      raiseWatermarks(applyConfig(now, config), marks),
    );
    for (const some of inPlans(checkVotes(request.votes))) await this.#take(storeId, config, some);
    // A witness has no server that would delete its old votes.
    if (standing.backendHash === undefined) await this.votes.deleteOlder(standing.votesFrom);
    if (request.last === true)
      standing = await this.change(storeId, (now) => startVoting(now, config));
    return { ...pageOf(standing), votes: [], more: false, after: undefined };
  }

  /** The first page begins a new pass, so that a later scan can ask for what has changed since. */
  async #read({ storeId = "", nextConfig, since = 0, after }: api.BookRequest) {
    const config = nextConfig && checkConfig(nextConfig);
    const standing = await this.change(storeId, (now) => {
      const closed = config === undefined ? now : applyConfig(now, config);
      return after === undefined ? { ...closed, pass: closed.pass + 1 } : closed;
    });
    const from = Math.max(since, standing.voidBefore);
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
    return { ...pageOf(standing), joinsFrom, votesFrom, votes, more, after: last };
  }

  /** Checks and writes in one atomic change, so that no promise can come in between. */
  #cast(request: api.VoteRequest, entries: readonly (api.TxnOutcome | api.TxnProposal)[]) {
    return this.votes.records.change<readonly api.TxnVote[]>((view) => {
      const standing = this.#standing(view);
      const isOurs =
        request.storeId === standing.storeId ||
        (request.clusterId !== undefined && request.clusterId === standing.config?.clusterId);
      if (!isOurs) throw notHere(standing, "belongs to another cluster");
      const error = this.#refusal(standing, request);
      const known = entries.filter(({ txnId }) => !isOlder(txnId, standing.votesFrom));
      this.votes.lookAll(
        view,
        known.map(({ txnId }) => txnId),
      );
      const plan = new BatchBuilder(view);
      const answer: api.TxnVote[] = [];
      for (const entry of known) {
        const vote = this.votes.vote(plan, standing, entry.txnId);
        let next = vote;
        if (!("ballot" in entry)) next = vote.told ? vote : { ...vote, told: entry.state };
        else if (error === undefined) {
          next = vote.told ? vote : { ...vote, ...voted(vote, entry) };
          answer.push(next);
        }
        plan.add(this.#changed(standing, vote, next));
      }
      const writes =
        plan.writes.length === 0 ? [] : [...plan.writes, ...this.votes.guard(standing)];
      const isAsked = entries.some((entry) => "ballot" in entry);
      return error && isAsked
        ? { kind: "refuse", error, writes }
        : { kind: "write", writes, answer };
    });
  }

  #take(storeId: string, config: api.VoterConfig, handed: readonly api.TxnVote[]): Promise<void> {
    return this.votes.records.change((view) => {
      const standing = this.#standing(view);
      if (standing.storeId !== storeId) throw notHere(standing, `is not store ${storeId}`);
      if (isBeforeRecovery(config, standing.config)) {
        throw notHere(standing, "takes no votes from before its recovery");
      }
      const known = handed.filter(({ txnId }) => !isOlder(txnId, standing.votesFrom));
      this.votes.lookAll(
        view,
        known.map(({ txnId }) => txnId),
      );
      const plan = new BatchBuilder(view);
      for (const vote of known) {
        const own = this.votes.vote(plan, standing, vote.txnId);
        plan.add(this.#changed(standing, own, takenOver(own, vote)));
      }
      const writes =
        plan.writes.length === 0 ? [] : [...plan.writes, ...this.votes.guard(standing)];
      return { kind: "write", writes, answer: undefined };
    });
  }

  #changed(standing: AcceptorState, before: api.TxnVote, after: api.TxnVote): readonly Write[] {
    const { txnId, promised, accepted, told } = after;
    if (promised === before.promised && accepted === before.accepted && told === before.told) {
      return [];
    }
    const done = (): void => {
      if (told !== undefined) this.#observer?.onLearned(txnId, told);
      else if (accepted !== undefined) this.#observer?.onAccepted(txnId, accepted.state);
    };
    return [this.votes.written(standing, after, done)];
  }

  #refusal(standing: AcceptorState, request: api.VoteRequest): Error | undefined {
    if (this.isPaused()) return notHere(standing, "is about to join other islands");
    return refusal(standing, request);
  }

  #refuse(standing: AcceptorState, request: api.VoteRequest): void {
    const error = this.#refusal(standing, request);
    if (error !== undefined) throw error;
  }

  #standing(view: View): AcceptorState {
    const standing = this.votes.standing(view);
    if (standing === undefined) throw noStanding();
    return standing;
  }
}

function noStanding(): Error {
  return failure("tc_unavailable", "this store has no place among the voters");
}

function pageOf({ joinsFrom, votesFrom, pass, votedEpoch }: AcceptorState) {
  return { joinsFrom, votesFrom, pass, votedEpoch };
}

function* inPlans<Entry>(entries: readonly Entry[]): Generator<readonly Entry[]> {
  for (let at = 0; at < entries.length; at += votesPerPlanMax) {
    yield entries.slice(at, at + votesPerPlanMax);
  }
}

/** The acceptor state as other islands see it. `Island` adds the counts of transactions. */
export function standingOf(standing: AcceptorState): api.StoreStanding {
  const { backendHash, storeId, config, votedEpoch, joinsFrom, votesFrom } = standing;
  const own = { backendHash, storeId, config, votedEpoch, joinsFrom, votesFrom };
  const next = isYes(standing.next, firstBallot) ? undefined : standing.next;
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
  overdue(): ReadonlyMap<string, { readonly state: api.Outcome; readonly votedAtUnix: number }> {
    const offsetMs = this.#clock.wallMs() - this.#clock.monotonicMs();
    const late = [...this.#votes].filter(([txnId]) => this.isOverdue(txnId));
    return new Map(
      late.map(([txnId, { state, at }]) => {
        return [txnId, { state, votedAtUnix: Math.floor((at + offsetMs) / 1000) }];
      }),
    );
  }
}
