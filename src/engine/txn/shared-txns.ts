/**
 * Transactions that may span islands, called shared. No island decides one by itself: a request
 * goes to the leader, the leader asks the voters, and every island then follows the outcome.
 * Whoever holds something and wants to be rid of it asks for a rollback, and does what it is told.
 */
import { failure, LockdApiError } from "../../api/errors.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import { Book, forgotten } from "../island/book.ts";
import type { Island } from "../island/island.ts";
import { notAnIsland } from "../island/no-island.ts";
import { noLeader, notLeader } from "../island/operator-changes.ts";
import { notFounded } from "../island/proposer.ts";
import { isOlder } from "../island/standing.ts";
import { isAlone, nameOf } from "../island/voters.ts";
import { type Monotonic, within } from "../ports/clock.ts";
import type { View } from "../records/decision.ts";
import type { Coordinator, Settled, SettleOptions } from "./coordinator.ts";
import { conflict, type DecisionRequest, type KnownOutcome } from "./decide-txn.ts";
import { fanOutMsMax } from "./fan-out.ts";
import { isLocal, type TxnParts } from "./txn-parts.ts";
import {
  isDecided,
  mergedParticipants,
  type Outcome,
  type Participant,
  type TxnRecord,
} from "./txn-record.ts";

/** Milliseconds for which somebody who wants a key waits for the outcome of its transaction. */
const askWaitMs = 2_000;

/** Milliseconds before the same question is asked again. */
const askPauseMs = 1_000;

/** Transactions for which the leader remembers who takes part. The others ask by themselves. */
const enlistedMax = 100_000;

/** Where decisions are made now; without `leader`, here. */
export interface Route {
  readonly term: number;
  readonly leader?: string | undefined;
}

interface Enlisted {
  readonly participants: readonly Participant[];
  readonly expiresAtUnix: number;
}

interface Question {
  readonly askedAt: Monotonic;
  readonly answer: Promise<Settled>;
}

export class SharedTxns {
  readonly #parts: TxnParts;
  readonly #coordinator: Coordinator;
  /** At the leader: what other islands have said that they hold. */
  readonly #enlisted = new Map<string, Enlisted>();
  readonly #questions = new Map<string, Question>();

  constructor(parts: TxnParts, coordinator: Coordinator) {
    this.#parts = parts;
    this.#coordinator = coordinator;
  }

  /** @throws tc_unavailable */
  route(island: Island): Route {
    const { config } = island.parts.standing();
    const leader = island.parts.node.liveLeader();
    if (config === undefined) throw notFounded();
    if (isAlone(config)) return { term: leader?.term ?? 0 };
    if (leader === undefined) throw noLeader();
    const { term, endpoint, isSelf } = leader;
    // A leader of another cluster, or one that has yet to come over, cannot ask this one's voters.
    const seen = [...island.directory.islands].find(
      ([, one]) => one.standing.endpoint === endpoint,
    );
    const isStranger = seen !== undefined && island.directory.isStranger(seen[0]);
    return isSelf || isStranger ? { term } : { term, leader: endpoint };
  }

  /**
   * As `Coordinator.settle`. With `isTolerant` the caller only wants to be rid of what this island
   * holds, and does not wait long. @throws tc_unavailable, tc_not_leader, txn_not_found
   */
  settle(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    return options.isTolerant === true
      ? this.#ask(request, options)
      : this.#settle(request, options);
  }

  /** A request that another island has passed on. Never concerns a local transaction of that id. */
  async forwarded(request: DecisionRequest, clusterId: string | undefined): Promise<Settled> {
    const island = this.#island();
    this.checkCluster(clusterId);
    const { term, leader } = this.route(island);
    if (leader !== undefined) throw notLeader(leader);
    try {
      const settled = await this.#coordinate(island, request, { term, isForwarded: true }, {});
      // Our servers, which name their cluster, are told the outcome and need not infer it.
      const isTurned = clusterId !== undefined && settled.state !== request.state;
      return isTurned ? { state: settled.state, error: undefined } : settled;
    } catch (error) {
      const isConflict = error instanceof LockdApiError && error.code === "txn_conflict";
      if (!isConflict || request.state === "pending") throw error;
      // This island was forced the other way, which is not the voters' word.
      const state = await this.inquire(request.txnId);
      if (state === undefined) throw failure("tc_unavailable", `the leader: ${error.detail}`);
      return { state, error: undefined };
    }
  }

  /** @throws tc_unavailable */
  checkCluster(clusterId: string | undefined): void {
    const own = this.#island().parts.standing().config?.clusterId;
    if (clusterId === undefined || clusterId === own) return;
    throw failure("tc_unavailable", "this island does not belong to the caller's cluster");
  }

  /** Applies an outcome that the voters have decided. */
  follow(request: DecisionRequest, state: Outcome, options: SettleOptions): Promise<Settled> {
    const { txnId } = request;
    const { votes } = this.#parts;
    const outcome: KnownOutcome = (view) => {
      const standing = votes.standing(view);
      return { state, writes: standing ? votes.told(view, standing, txnId, state) : [] };
    };
    return this.#apply({ ...request, state, outcome }, options);
  }

  /** The outcome, if there is one; finishes a decision that was begun. @throws as settle */
  async inquire(txnId: string): Promise<Outcome | undefined> {
    const told = await this.#told(txnId);
    const island = this.#parts.island();
    if (told !== undefined) return told;
    if (island === undefined) return this.#needAlone().then(() => undefined);
    const state = await island.proposer.inquire(txnId);
    if (state !== undefined) island.proposer.spread({ txnId, state });
    return state;
  }

  /** Drops what is remembered of transactions that are overdue. */
  tidy(): void {
    const { shell, options } = this.#parts;
    const [beforeUnix, nowMs] = [
      shell.nowUnix() - options.maxTtlSeconds,
      options.clock.monotonicMs(),
    ];
    for (const [txnId, { expiresAtUnix }] of this.#enlisted) {
      if (expiresAtUnix < beforeUnix) this.#enlisted.delete(txnId);
    }
    for (const [txnId, { askedAt }] of this.#questions) {
      if (nowMs - askedAt > 60_000) this.#questions.delete(txnId);
    }
  }

  /** Passes a request on. The answer names the outcome, also if that is not the one asked for. */
  async forward(island: Island, leader: string, request: DecisionRequest): Promise<Settled> {
    const { peers, fanOut, ended, backendHash, standing } = island.parts;
    const { txnId, state, expiresAtUnix = 0 } = request;
    // At the leader, "here" is another island.
    const participants = (request.participants ?? []).map(({ namespace, key, ...one }) => {
      return { namespace, key, backendHash: one.backendHash || backendHash };
    });
    const clusterId = standing().config?.clusterId;
    const sent = { txnId, state, participants, expiresAtUnix, clusterId, forwarded: "1" };
    const timeoutMs = fanOut.timeoutMs + (state === "pending" ? 0 : fanOutMsMax(fanOut));
    try {
      const answer = await peers.call(leader, txnCalls.decide, sent, { timeoutMs, signal: ended });
      return { state: answer.state, error: undefined };
    } catch (error) {
      if (!(error instanceof LockdApiError)) throw notLeader(leader, error);
      // These would make the client think that this server is a standby, or is stopping.
      if (["node_passive", "shutdown_draining"].includes(error.code))
        throw notLeader(leader, error);
      if (state === "pending" || error.code !== "txn_fanout_failed") throw error;
      return { state, error };
    }
  }

  async #settle(asked: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const { txnId, state: wanted } = asked;
    const request = { ...asked, only: undefined, permit: undefined };
    const island = this.#parts.island();
    const { participants = [] } = request;
    const told = await this.#told(txnId);
    if (told !== undefined && participants.every((one) => isLocal(this.#parts, one))) {
      // The leader may still have others to tell, but then only a caller who names them needs it.
      if (wanted === "pending") throw conflict(txnId, told);
      if (options.isTolerant === true || island === undefined || !this.#isLeading(island)) {
        return judged(
          request,
          await this.follow(request, told, { ...options, localOnly: true }),
          options,
        );
      }
    }
    if (island === undefined) {
      await this.#needAlone();
      const settled = await this.#coordinate(
        undefined,
        request,
        { term: 0, isForwarded: false },
        options,
      );
      return judged(request, settled, options);
    }
    const { term, leader } = this.route(island);
    if (leader === undefined)
      return this.#coordinate(island, request, { term, isForwarded: false }, options);
    const record = await this.#record(txnId);
    const own = mergedParticipants(record?.participants ?? [], participants);
    const expiresAtUnix = Math.max(record?.expiresAtUnix ?? 0, request.expiresAtUnix ?? 0);
    const { state, error } = await this.forward(island, leader, {
      ...request,
      participants: own,
      expiresAtUnix,
    });
    const here = {
      ...request,
      tcTerm: term,
      participants: participants.filter((one) => isLocal(this.#parts, one)),
    };
    if (state === "pending") return this.#apply({ ...here, shared: true }, options);
    const followed = await this.follow(here, state, { ...options, localOnly: true });
    return judged(request, { state: followed.state, error: followed.error ?? error }, options);
  }

  /** Without `island`, this store is the only one there is, and no server runs it. */
  async #coordinate(
    island: Island | undefined,
    request: DecisionRequest,
    { term, isForwarded }: { readonly term: number; readonly isForwarded: boolean },
    options: SettleOptions,
  ): Promise<Settled> {
    const { txnId, state: asked } = request;
    const named = request.participants ?? [];
    const stranger = named.find(({ backendHash }) => island?.directory.isStranger(backendHash));
    if (stranger !== undefined && asked !== "rollback") {
      const detail = `${nameOf(stranger)} has not joined this cluster; see \`lockd tc list\``;
      throw failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
    }
    if (asked === "pending") return this.#enlist({ ...request, tcTerm: term }, isForwarded);
    const record = await this.#record(txnId);
    const deadlines = [request, record, this.#enlisted.get(txnId)].map(
      (one) => one?.expiresAtUnix ?? 0,
    );
    const deadline = Math.max(...deadlines);
    const wanted = deadline > 0 && deadline <= this.#parts.shell.nowUnix() ? "rollback" : asked;
    const all = (): DecisionRequest => {
      const participants = mergedParticipants(named, this.#enlisted.get(txnId)?.participants ?? []);
      return { ...request, participants, tcTerm: term };
    };
    const settled =
      (await this.#decidedAlone(island, all(), wanted, options)) ??
      (await this.#decidedByVotes(island, all, wanted, options));
    this.#enlisted.delete(txnId);
    return judged(request, settled, options);
  }

  /** If this store is the only voter, its vote and the effect are one plan. */
  async #decidedAlone(
    island: Island | undefined,
    request: DecisionRequest,
    wanted: Outcome,
    options: SettleOptions,
  ) {
    const { txnId } = request;
    if (island !== undefined && island.parts.standing().config?.voters.length !== 1)
      return undefined;
    const book = island?.parts.book ?? new Book(this.#parts.votes);
    const outcome = (view: View) => book.decidedAlone(view, txnId, wanted) ?? stop();
    try {
      return await this.#apply({ ...request, state: wanted, outcome }, options);
    } catch (error) {
      if (error !== notAlone) throw error;
      return undefined;
    }
  }

  async #decidedByVotes(
    island: Island | undefined,
    request: () => DecisionRequest,
    wanted: Outcome,
    options: SettleOptions,
  ) {
    if (island === undefined) throw notAnIsland();
    const { txnId } = request();
    const state = (await this.#told(txnId)) ?? (await island.proposer.decide(txnId, wanted));
    // Asked anew: other islands may have enlisted meanwhile.
    return this.follow(request(), state, options);
  }

  async #apply(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const { txnId } = request;
    // Before the participants are told one by one, which takes long if one is away.
    const onKnown = (state: Outcome): void => {
      this.#parts.joins.ended(txnId);
      if (options.localOnly !== true) this.#parts.island()?.proposer.spread({ txnId, state });
    };
    return this.#coordinator.carryOut(request, { ...options, onKnown });
  }

  /** The leader keeps its own participants in its store, and those of others in memory. */
  async #enlist(request: DecisionRequest, isForwarded: boolean): Promise<Settled> {
    const { txnId, participants = [] } = request;
    const { shell, options, joins } = this.#parts;
    await shell.records.change((view) => ({
      kind: "keep",
      answer: joins.refuseClosed(view, txnId),
    }));
    const own = participants.filter((one) => isLocal(this.#parts, one));
    const before = this.#enlisted.get(txnId);
    if (own.length < participants.length && (before || this.#enlisted.size < enlistedMax)) {
      const others = participants.filter((one) => !own.includes(one));
      const until = request.expiresAtUnix || shell.nowUnix() + options.defaultTtlSeconds;
      this.#enlisted.set(txnId, {
        participants: mergedParticipants(before?.participants ?? [], others),
        expiresAtUnix: Math.max(before?.expiresAtUnix ?? 0, until),
      });
    }
    if (isForwarded && own.length === 0) return { state: "pending", error: undefined };
    return this.#apply({ ...request, participants: own, shared: true }, {});
  }

  /** One question at a time for each transaction, however many want its keys. */
  async #ask(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const { clock } = this.#parts.options;
    const { txnId } = request;
    const question = this.#questions.get(txnId) ?? this.#newQuestion(request, options);
    let settled: Settled | undefined;
    const waitMs = Math.max(0, question.askedAt + askWaitMs - clock.monotonicMs());
    const answer = question.answer.then((found) => {
      settled = found;
    });
    await (options.mode === undefined ? within(clock, waitMs, answer) : answer);
    if (settled !== undefined) return settled;
    throw failure("tc_unavailable", `the outcome of transaction ${txnId} is not known yet`);
  }

  #newQuestion(request: DecisionRequest, options: SettleOptions): Question {
    const { clock } = this.#parts.options;
    const question = { askedAt: clock.monotonicMs(), answer: this.#settle(request, options) };
    const forget = (): void => void this.#questions.delete(request.txnId);
    this.#questions.set(request.txnId, question);
    const isServed = this.#parts.island()?.parts.ended.aborted === false;
    question.answer.then(forget, () => (isServed ? clock.schedule(askPauseMs, forget) : forget()));
    return question;
  }

  #isLeading(island: Island): boolean {
    const { config } = island.parts.standing();
    return (
      island.parts.node.liveLeader()?.isSelf === true || (config !== undefined && isAlone(config))
    );
  }

  /** @throws txn_not_found */
  #told(txnId: string): Promise<Outcome | undefined> {
    const { shell, votes } = this.#parts;
    return shell.records.change((view) => {
      const standing = votes.standing(view);
      if (standing !== undefined && isOlder(txnId, standing.votesFrom)) throw forgotten(txnId);
      return { kind: "keep", answer: standing && votes.vote(view, standing, txnId).told };
    });
  }

  /** This island's part while it is undecided. */
  async #record(txnId: string): Promise<TxnRecord | undefined> {
    const record = await this.#parts.log.find(txnId);
    return record?.shared === true && !isDecided(record) ? record : undefined;
  }

  async #needAlone(): Promise<void> {
    const config = (await this.#parts.votes.read())?.config;
    if (config === undefined || !isAlone(config)) throw notAnIsland();
  }

  #island(): Island {
    const island = this.#parts.island();
    if (island === undefined) throw notAnIsland();
    return island;
  }
}

const notAlone = Symbol("not the only voter");

function stop(): never {
  throw notAlone;
}

/** Whoever asked for the other outcome is told so, unless any outcome will do. */
function judged(
  { txnId, state }: DecisionRequest,
  settled: Settled,
  options: SettleOptions,
): Settled {
  if (settled.state === state || options.isTolerant === true) return settled;
  return { state: settled.state, error: conflict(txnId, settled.state) };
}
