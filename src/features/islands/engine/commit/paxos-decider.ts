/**
 * Decides distributed transactions, on the leader: it collects the participants that the islands
 * enlist, gets the outcome from the voters, and records it. An island that is alone in its cluster
 * is its own leader, also when no server runs it.
 */

import { failure } from "../../../../api/errors.ts";
import { tooManyParticipants, txnParticipantsMax } from "../../../../api/participant-limit.ts";
import { floorToSecond } from "../../../../engine/time/seconds.ts";
import type { DurableDecision } from "../../../../engine/transactions/apply/outcome-applier.ts";
import type {
  DecisionRequest,
  OutcomeRequest,
} from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import {
  isLocal,
  mergedParticipants,
  type Outcome,
  type Participant,
} from "../../../../engine/transactions/txn-record.ts";
import { requireRights, rightsFor } from "../../../../engine/transactions/txn-rights.ts";
import { Acceptor } from "../consensus/acceptor.ts";
import { notAnIsland, refuseIfLeftSince } from "../consensus/errors.ts";
import type { Island } from "../consensus/island.ts";
import type { VoteRecords } from "../consensus/vote-records.ts";
import { isAlone } from "../consensus/voters.ts";
import type { DistributedRecorder } from "./distributed-recorder.ts";
import type { JoinRules } from "./join-rules.ts";

/**
 * Transactions whose remote participants the leader remembers. For any more, the islands find out
 * the outcome themselves.
 */
const enlistmentsMax = 100_000;

/** What other islands have enlisted for one transaction. */
interface Enlistment {
  readonly participants: readonly Participant[];
  readonly expiresAtMs: number;
  /** A deadline from an earlier term is not trusted: another leader may have extended it since. */
  readonly term: number;
}

interface Dependencies extends Pick<TxnServices, "settings" | "keys" | "log"> {
  readonly votes: VoteRecords;
  readonly joinRules: JoinRules;
  readonly recorder: DistributedRecorder;
  readonly island: () =>
    | Pick<Island, "acceptor" | "config" | "leftAt" | "directory" | "proposer">
    | undefined;
}

/** Thrown to abandon the write batch of a store that turns out not to be the only voter. */
const notSoleVoter = Symbol("not the only voter");

export class PaxosDecider {
  readonly #deps: Dependencies;
  readonly #enlistments = new Map<string, Enlistment>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** The outcome may differ from the requested one. @throws tc_unavailable, namespace_forbidden */
  async decide(request: OutcomeRequest): Promise<DurableDecision> {
    const { txnId } = request;
    const island = this.#deps.island();
    const leftAt = island?.leftAt;
    await this.#check(request);
    const deadline = await this.deadline(request);
    const isLate = deadline > 0 && deadline <= this.#deps.keys.nowMs();
    const proposal = isLate ? ({ ...request, state: "rollback" } as const) : request;
    const decision =
      (await this.#decideAsSoleVoter(proposal)) ?? (await this.#decideByMajority(proposal));
    this.#enlistments.delete(txnId);
    refuseIfLeftSince({ leftAt }, island ?? {});
    // Queued now, because the fan-out that follows takes long if an island is down.
    island?.proposer.broadcast({ txnId, state: decision.state as Outcome });
    return decision;
  }

  /** Adds participants for a client of this server. @throws txn_conflict, and as `decide` */
  async enlist(request: DecisionRequest): Promise<DurableDecision> {
    const own = await this.#enlistRemote(request);
    return this.#deps.recorder.recordPending({ ...request, participants: own });
  }

  /** As `enlist`, for another island: unless it names participants here, nothing is written. */
  async enlistForwarded(request: DecisionRequest): Promise<DurableDecision> {
    const own = await this.#enlistRemote(request);
    if (own.length === 0) return { state: "pending", expiresAtMs: await this.deadline(request) };
    return this.#deps.recorder.recordPending({ ...request, participants: own });
  }

  /**
   * The outcome, if there is one. Any island may call this. It proposes nothing new, but completes
   * a decision that some voter has accepted. @throws tc_unavailable, txn_not_found
   */
  async inquire(txnId: string): Promise<Outcome | undefined> {
    const learned = await this.#deps.votes.learnedOutcome(txnId);
    const island = this.#deps.island();
    if (learned !== undefined) return learned;
    if (island === undefined) return this.requireReachableVoters().then(() => undefined);
    const state = await island.proposer.inquire(txnId);
    if (state !== undefined) island.proposer.broadcast({ txnId, state });
    return state;
  }

  /** Without a server, only a store that is alone in its cluster decides. @throws tc_unavailable */
  async requireReachableVoters(): Promise<void> {
    if (this.#deps.island() !== undefined) return;
    const config = (await this.#deps.votes.read())?.config;
    if (config === undefined || !isAlone(config)) throw notAnIsland();
  }

  /** The participants that other islands have enlisted with this server. */
  enlisted(txnId: string): readonly Participant[] {
    return this.#enlistments.get(txnId)?.participants ?? [];
  }

  /** The latest deadline that any island is known to have; 0 if none is known. */
  async deadline({ txnId, expiresAtMs = 0, tcTerm }: DecisionRequest): Promise<number> {
    const own = (await this.#deps.log.findUndecidedDistributed(txnId))?.expiresAtMs ?? 0;
    const remote = this.#enlistments.get(txnId);
    const others = remote !== undefined && remote.term === tcTerm ? remote.expiresAtMs : 0;
    return Math.max(expiresAtMs, own, others);
  }

  /** Drops the enlistments of transactions that are long overdue. */
  pruneEnlistments(): void {
    const { keys, settings } = this.#deps;
    const beforeMs = floorToSecond(keys.nowMs()) - settings.maxTtlMs;
    for (const [txnId, { expiresAtMs }] of this.#enlistments) {
      if (expiresAtMs < beforeMs) this.#enlistments.delete(txnId);
    }
  }

  /** Refuses participants outside the cluster, and callers without rights on every island. */
  async #check({ txnId, state, participants = [], caller }: DecisionRequest): Promise<void> {
    const island = this.#deps.island();
    const foreign = participants.find(({ backendHash }) =>
      island?.directory.isOutsideCluster(backendHash),
    );
    if (foreign !== undefined && state !== "rollback") {
      const name = island?.directory.nameOf(foreign);
      const detail = `${name} has not joined this cluster; see \`lockd tc list\``;
      throw failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
    }
    if (caller === undefined) return;
    const own = (await this.#deps.log.findUndecidedDistributed(txnId))?.participants ?? [];
    requireRights(caller, txnId, rightsFor([...own, ...this.enlisted(txnId)]));
  }

  /** If this store is the only voter, its vote, the record and the effects are one write batch. */
  async #decideAsSoleVoter(proposal: OutcomeRequest): Promise<DurableDecision | undefined> {
    const { votes, recorder } = this.#deps;
    const island = this.#deps.island();
    if (island !== undefined && island.config?.voters.length !== 1) return undefined;
    const acceptor = island?.acceptor ?? new Acceptor(votes);
    try {
      return await recorder.recordDistributed(this.#withEnlisted(proposal), (view) => {
        const vote = acceptor.decideAsSoleVoter(view, proposal.txnId, proposal.state);
        if (vote === undefined) throw notSoleVoter;
        return vote;
      });
    } catch (error) {
      if (error !== notSoleVoter) throw error;
      return undefined;
    }
  }

  async #decideByMajority(proposal: OutcomeRequest): Promise<DurableDecision> {
    const { txnId } = proposal;
    const island = this.#deps.island();
    if (island === undefined) throw notAnIsland();
    const learned = await this.#deps.votes.learnedOutcome(txnId);
    const state = learned ?? (await island.proposer.decide(txnId, proposal.state));
    return this.#deps.recorder.recordLearned(this.#withEnlisted({ ...proposal, state }));
  }

  #withEnlisted(request: OutcomeRequest): OutcomeRequest {
    const { txnId, participants = [] } = request;
    return { ...request, participants: mergedParticipants(participants, this.enlisted(txnId)) };
  }

  /** Remembers the participants on other islands, in memory. Returns those on this island. */
  async #enlistRemote(request: DecisionRequest): Promise<readonly Participant[]> {
    const { txnId, participants = [], tcTerm: term = 0 } = request;
    const { keys, settings, joinRules } = this.#deps;
    await this.#check(request);
    await keys.records.change((view) => {
      return { kind: "keep", result: joinRules.refuseClosed(view, txnId) };
    });
    const remote = participants.filter((one) => !isLocal(settings, one));
    const before = this.#enlistments.get(txnId);
    if (remote.length > 0 && (before !== undefined || this.#enlistments.size < enlistmentsMax)) {
      const until = request.expiresAtMs || floorToSecond(keys.nowMs()) + settings.defaultTtlMs;
      const all = mergedParticipants(before?.participants ?? [], remote);
      if (all.length > txnParticipantsMax) throw tooManyParticipants(txnId);
      const expiresAtMs = Math.max(before?.expiresAtMs ?? 0, until);
      this.#enlistments.set(txnId, { participants: all, expiresAtMs, term });
    }
    return participants.filter((one) => isLocal(settings, one));
  }
}
