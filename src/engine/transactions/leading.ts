/**
 * What the leader does with a shared transaction: it notes who takes part, gets the outcome from
 * the voters, and has everybody follow. A lone island leads itself, also without a server.
 */
import { failure } from "../../api/errors.ts";
import { Acceptor } from "../consensus/acceptor.ts";
import { isOlder } from "../consensus/acceptor-state.ts";
import { forgotten, notAnIsland } from "../consensus/refusals.ts";
import { nameOf } from "../consensus/voters.ts";
import type { Coordinator, Settled, SettleOptions } from "./coordinator.ts";
import {
  type DecisionRequest,
  type KnownOutcome,
  tooManyParticipants,
  txnParticipantsMax,
} from "./decide-txn.ts";
import { isLocal, type TxnParts } from "./txn-parts.ts";
import {
  isDecided,
  mergedParticipants,
  type Outcome,
  type Participant,
  type TxnRecord,
} from "./txn-record.ts";
import { requireStakes, stakesOf } from "./txn-rights.ts";

/** Transactions for which the leader remembers who takes part. The others ask by themselves. */
const enlistedMax = 100_000;

interface Enlisted {
  readonly participants: readonly Participant[];
  readonly expiresAtUnix: number;
  /** The deadline of an earlier term may have been moved out under another leader. */
  readonly term: number;
}

interface LeadingOptions extends SettleOptions {
  /** The request comes from another island, which keeps its own part. */
  readonly isForwarded?: true;
}

/** Ends the plan of a store that turns out not to be the only voter. */
const notAlone = Symbol("not the only voter");

export class Leading {
  readonly #parts: TxnParts;
  readonly #coordinator: Coordinator;
  /** What other islands have said that they hold. */
  readonly #enlisted = new Map<string, Enlisted>();

  constructor(parts: TxnParts, coordinator: Coordinator) {
    this.#parts = parts;
    this.#coordinator = coordinator;
  }

  /** The state that is answered may not be the one asked for. @throws tc_unavailable */
  async settle(request: DecisionRequest, options: LeadingOptions): Promise<Settled> {
    const { txnId, state: asked, participants: named = [] } = request;
    const island = this.#parts.island();
    const stranger = named.find(({ backendHash }) => island?.directory.isStranger(backendHash));
    if (stranger !== undefined && asked !== "rollback") {
      const detail = `${nameOf(stranger)} has not joined this cluster; see \`lockd tc list\``;
      throw failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
    }
    if (request.caller !== undefined) {
      const own = (await pendingPart(this.#parts, txnId))?.participants ?? [];
      requireStakes(request.caller, txnId, stakesOf([...own, ...this.enlisted(txnId)]));
    }
    if (asked === "pending") return this.#enlist(request, options);
    const deadline = await this.deadline(request);
    const wanted = deadline > 0 && deadline <= this.#parts.shell.nowUnix() ? "rollback" : asked;
    const settled =
      (await this.#decidedAlone(request, wanted, options)) ??
      (await this.#decidedByVotes(request, wanted, options));
    this.#enlisted.delete(txnId);
    return settled;
  }

  /** The participants that other islands have announced to this server. */
  enlisted(txnId: string): readonly Participant[] {
    return this.#enlisted.get(txnId)?.participants ?? [];
  }

  /** The latest that any part is known to have; 0 if none is. */
  async deadline({ txnId, expiresAtUnix = 0, tcTerm }: DecisionRequest): Promise<number> {
    const own = (await pendingPart(this.#parts, txnId))?.expiresAtUnix ?? 0;
    const enlisted = this.#enlisted.get(txnId);
    const others = enlisted !== undefined && enlisted.term === tcTerm ? enlisted.expiresAtUnix : 0;
    return Math.max(expiresAtUnix, own, others);
  }

  /** Drops what is remembered of transactions that are long overdue. */
  tidy(): void {
    const { shell, options } = this.#parts;
    const beforeUnix = shell.nowUnix() - options.maxTtlSeconds;
    for (const [txnId, { expiresAtUnix }] of this.#enlisted) {
      if (expiresAtUnix < beforeUnix) this.#enlisted.delete(txnId);
    }
  }

  /** If this store is the only voter, its vote and the effect are one plan. */
  async #decidedAlone(request: DecisionRequest, wanted: Outcome, options: SettleOptions) {
    const { parts } = this.#parts.island() ?? {};
    if (parts !== undefined && parts.standing().config?.voters.length !== 1) return undefined;
    const book = parts?.book ?? new Acceptor(this.#parts.votes);
    const outcome: KnownOutcome = (view) => {
      const decided = book.decidedAlone(view, request.txnId, wanted);
      if (decided === undefined) throw notAlone;
      return decided;
    };
    try {
      return await this.#carryOut({ ...request, state: wanted, outcome }, options);
    } catch (error) {
      if (error !== notAlone) throw error;
      return undefined;
    }
  }

  async #decidedByVotes(request: DecisionRequest, wanted: Outcome, options: SettleOptions) {
    const { txnId } = request;
    const island = this.#parts.island();
    if (island === undefined) throw notAnIsland();
    const told = await toldOutcome(this.#parts, txnId);
    const state = told ?? (await island.proposer.decide(txnId, wanted));
    return this.#carryOut(following(this.#parts, request, state), options);
  }

  #carryOut(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const { txnId, participants: named = [] } = request;
    const participants = mergedParticipants(named, this.enlisted(txnId));
    // Before the participants are told one by one, which takes long if one is away.
    const onKnown = (state: Outcome): void =>
      this.#parts.island()?.proposer.spread({ txnId, state });
    return this.#coordinator.carryOut({ ...request, participants }, { ...options, onKnown });
  }

  /** The leader keeps its own participants in its store, and those of others in memory. */
  async #enlist(request: DecisionRequest, { isForwarded }: LeadingOptions): Promise<Settled> {
    const { txnId, participants = [], tcTerm: term = 0 } = request;
    const { shell, options, joins } = this.#parts;
    await shell.records.change((view) => {
      return { kind: "keep", answer: joins.refuseClosed(view, txnId) };
    });
    const own = participants.filter((one) => isLocal(this.#parts, one));
    const others = participants.filter((one) => !own.includes(one));
    const before = this.#enlisted.get(txnId);
    if (others.length > 0 && (before !== undefined || this.#enlisted.size < enlistedMax)) {
      const until = request.expiresAtUnix || shell.nowUnix() + options.defaultTtlSeconds;
      const all = mergedParticipants(before?.participants ?? [], others);
      if (all.length > txnParticipantsMax) throw tooManyParticipants(txnId);
      this.#enlisted.set(txnId, {
        participants: all,
        expiresAtUnix: Math.max(before?.expiresAtUnix ?? 0, until),
        term,
      });
    }
    if (isForwarded && own.length === 0) {
      return { state: "pending", error: undefined, expiresAtUnix: await this.deadline(request) };
    }
    return this.#coordinator.carryOut({ ...request, participants: own }, {});
  }
}

/** The request that applies what the voters have decided, and notes it beside this store's vote. */
export function following(
  { votes }: TxnParts,
  request: DecisionRequest,
  state: Outcome,
): DecisionRequest {
  const outcome: KnownOutcome = (view) => {
    const standing = votes.standing(view);
    return { state, writes: standing ? votes.told(view, standing, request.txnId, state) : [] };
  };
  return { ...request, state, outcome };
}

/** The outcome, if this store has learned it. @throws txn_not_found if it has forgotten it */
export function toldOutcome(
  { shell, votes }: TxnParts,
  txnId: string,
): Promise<Outcome | undefined> {
  return shell.records.change((view) => {
    const standing = votes.standing(view);
    if (standing !== undefined && isOlder(txnId, standing.votesFrom)) throw forgotten(txnId);
    return { kind: "keep", answer: standing && votes.vote(view, standing, txnId).told };
  });
}

/** This island's part of a shared transaction, while that is undecided. */
export async function pendingPart(
  { log }: TxnParts,
  txnId: string,
): Promise<TxnRecord | undefined> {
  const record = await log.find(txnId);
  return record?.shared === true && !isDecided(record) ? record : undefined;
}
