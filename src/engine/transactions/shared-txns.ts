/**
 * Transactions that may span islands, called shared. No island decides one by itself: a request
 * goes to the leader, the leader asks the voters, and every island then follows the outcome.
 * Whoever holds something and wants to be rid of it asks for a rollback, and does what it is told.
 */
import { failure, LockdApiError } from "../../api/errors.ts";
import type { Island } from "../consensus/island.ts";
import { notAnIsland, notLeader } from "../consensus/refusals.ts";
import { isAlone } from "../consensus/voters.ts";
import { type Monotonic, pause, within } from "../ports/clock.ts";
import type { Coordinator, Settled, SettleOptions } from "./coordinator.ts";
import { conflict, type DecisionRequest } from "./decide-txn.ts";
import { following, Leading, pendingPart, toldOutcome } from "./leading.ts";
import { forward, routeOf } from "./to-leader.ts";
import { isLocal, type TxnParts } from "./txn-parts.ts";
import { mergedParticipants, type Outcome, type Participant } from "./txn-record.ts";

/** Milliseconds for which somebody who wants a key waits for the outcome of its transaction. */
const askWaitMs = 2_000;

/** Milliseconds before the same question is asked again. */
const askPauseMs = 1_000;

interface Question {
  readonly askedAt: Monotonic;
  readonly answer: Promise<Settled>;
}

export class SharedTxns {
  readonly leading: Leading;
  readonly #parts: TxnParts;
  readonly #coordinator: Coordinator;
  readonly #questions = new Map<string, Question>();

  constructor(parts: TxnParts, coordinator: Coordinator) {
    this.#parts = parts;
    this.#coordinator = coordinator;
    this.leading = new Leading(parts, coordinator);
  }

  /**
   * As `Coordinator.settle`. With `isTolerant` the caller only wants to be rid of what this island
   * holds, and does not wait long. @throws tc_unavailable, tc_not_leader, txn_not_found
   */
  async settle(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    if (options.isTolerant === true) return this.#ask(request, options);
    const own = request.state === "pending" ? undefined : await this.recorded(request.txnId);
    if (own === undefined) return judged(request, await this.#settle(request, options));
    // A restored store that is no island any more has nobody to ask.
    if (own === "commit" && (await this.#parts.votes.read()) === undefined) {
      return judged(request, await this.follow(request, own, { ...options, localOnly: true }));
    }
    // A restore or an operator may have set it here. What is rolled back here must not be
    // committed from here, but the caller hears the voters' outcome.
    const asked = own === "rollback" ? { ...request, state: own } : request;
    const settled = await this.#settle(asked, options).catch(async (error: unknown) => {
      if (!(error instanceof LockdApiError) || error.code !== "txn_conflict") throw error;
      const state = await this.inquire(request.txnId);
      if (state === undefined || state === own) throw error;
      return { state, error: splitError(request.txnId, state) };
    });
    return judged(request, settled);
  }

  /** The outcome as this island has recorded it. */
  async recorded(txnId: string): Promise<Outcome | undefined> {
    const { log } = this.#parts;
    const { state } = (await log.find(txnId)) ?? (await log.findMarker(txnId)) ?? {};
    return state === "pending" ? undefined : state;
  }

  /** A request that another island has passed on. Never concerns a local transaction of that id. */
  async forwarded(request: DecisionRequest, clusterId: string | undefined): Promise<Settled> {
    const island = this.#island();
    this.checkCluster(clusterId);
    const { term, leader } = routeOf(island);
    if (leader !== undefined) throw notLeader(leader);
    try {
      const settled = await this.leading.settle(
        { ...request, tcTerm: term },
        { isForwarded: true },
      );
      // Our servers, which name their cluster, are told the outcome and need not infer it.
      const isTurned = clusterId !== undefined && settled.state !== request.state;
      return isTurned ? { state: settled.state, error: undefined } : judged(request, settled);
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
    return this.#coordinator.carryOut(following(this.#parts, request, state), options);
  }

  /** The outcome, if there is one; finishes a decision that was begun. @throws as settle */
  async inquire(txnId: string): Promise<Outcome | undefined> {
    const told = await toldOutcome(this.#parts, txnId);
    const island = this.#parts.island();
    if (told !== undefined) return told;
    if (island === undefined) return this.#needAlone().then(() => undefined);
    const state = await island.proposer.inquire(txnId);
    if (state !== undefined) island.proposer.spread({ txnId, state });
    return state;
  }

  async #settle(asked: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const { txnId, state: wanted, participants = [] } = asked;
    const request = { ...asked, only: undefined, permit: undefined };
    const island = this.#parts.island();
    const told = await toldOutcome(this.#parts, txnId);
    if (told !== undefined && wanted === "pending") throw conflict(txnId, told);
    // A caller who repeats a decision is told whether it has reached the others by now.
    const asksForOthers =
      participants.some((one) => !isLocal(this.#parts, one)) ||
      (options.isTolerant !== true && island?.parts.node.liveLeader()?.isSelf === true);
    if (told !== undefined && !asksForOthers) {
      return this.follow(request, told, { ...options, localOnly: true });
    }
    if (island === undefined) await this.#needAlone();
    if (asked.only === "expired" && island !== undefined && (await this.#livesOn(island, txnId))) {
      return { state: "pending", error: undefined };
    }
    return this.#routed(island, request, options);
  }

  async #routed(
    island: Island | undefined,
    request: DecisionRequest,
    options: SettleOptions,
  ): Promise<Settled> {
    const { term, leader } = island === undefined ? { term: 0 } : routeOf(island);
    const here = { ...request, tcTerm: term };
    if (island === undefined || leader === undefined) return this.leading.settle(here, options);
    const { participants: named = [], expiresAtUnix = 0 } = request;
    const record = await pendingPart(this.#parts, request.txnId);
    const { state, error } = await forward(island, leader, {
      ...request,
      participants: mergedParticipants(record?.participants ?? [], named),
      expiresAtUnix: Math.max(record?.expiresAtUnix ?? 0, expiresAtUnix),
    });
    const own = { ...here, participants: named.filter((one) => isLocal(this.#parts, one)) };
    if (state === "pending") return this.#coordinator.carryOut(own, options);
    const followed = await this.follow(own, state, { ...options, localOnly: true });
    return { state, error: followed.error ?? error };
  }

  /**
   * Messages that wait for the commit have no lease that anybody would renew. An island that holds
   * nothing else keeps them for as long as the leader knows of a lease on another island.
   */
  async #livesOn(island: Island, txnId: string): Promise<boolean> {
    const { shell, messages } = this.#parts;
    const record = await pendingPart(this.#parts, txnId);
    if (record === undefined) return false;
    const isWaiting = await shell.records.change((view) => {
      const isStaged = (one: Participant): boolean =>
        messages().standing(view, one, txnId)?.now === "staged";
      return { kind: "keep", answer: record.participants.every(isStaged) };
    });
    if (!isWaiting) return false;
    const { term, leader } = routeOf(island);
    const request = { ...record, state: "pending", tcTerm: term } as const;
    const { expiresAtUnix = 0 } =
      leader === undefined
        ? { expiresAtUnix: await this.leading.deadline(request) }
        : await forward(island, leader, request).catch((error: unknown) => {
            // It is decided, or too old; the question that follows finds out which.
            if ((error as { code?: string }).code !== "txn_conflict") throw error;
            return { expiresAtUnix: 0 };
          });
    if (expiresAtUnix <= shell.nowUnix()) return false;
    const { state } = await this.#coordinator.carryOut({ ...request, expiresAtUnix }, {});
    return state === "pending";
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
    const ended = this.#parts.island()?.parts.ended;
    void question.answer.catch(() => ended && pause(clock, askPauseMs, ended)).then(forget);
    return question;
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

/** The voters have decided `state`, and this island has recorded the opposite. */
export function splitError(txnId: string, state: Outcome): LockdApiError {
  const detail =
    `transaction ${txnId} is ${state === "commit" ? "committed" : "rolled back"}, but not on ` +
    "this island, which was restored or forced the other way; see `lockd txn explain`";
  return failure("txn_fanout_failed", detail);
}

/** Whoever asked for the other outcome is told so. */
function judged({ txnId, state }: DecisionRequest, settled: Settled): Settled {
  if (settled.state === state) return settled;
  return { state: settled.state, error: conflict(txnId, settled.state) };
}
