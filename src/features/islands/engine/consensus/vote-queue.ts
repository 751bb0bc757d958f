/**
 * Batches the proposals and outcomes that go to one store. One batch is in flight at a time;
 * whatever arrives meanwhile forms the next.
 */
import type * as api from "../../../../api/islands.ts";
import type { ScheduledCall } from "../../../../ports/clock.ts";
import type { IslandServices } from "./dependencies.ts";
import { votesPerBatchMax } from "./vote-records.ts";

/** Milliseconds for which outcomes wait for a batch of proposals that they can be sent with. */
const outcomeDelayMs = 100;

/** Milliseconds between attempts to send outcomes to an island that does not respond. */
const outcomeRetryMs = 1_000;

/** Outcomes queued for such an island. It asks for any further ones itself. */
const queuedOutcomesMax = 10_000;

/** Milliseconds after which a voter counts as slow, and a witness is asked in its place. */
export const slowVoterMs = 200;

export interface VoteQuery {
  readonly storeId: string;
  readonly epoch: number;
  readonly proposal: api.TxnProposal;
  /** True once the response is no longer needed. */
  isOver(): boolean;
}

interface WaitingQuery extends VoteQuery, PromiseWithResolvers<api.TxnVote | undefined> {}

type Dependencies = Pick<IslandServices, "clock" | "ended" | "acceptorState">;

export class VoteQueue {
  readonly #deps: Dependencies;
  readonly #store: api.VotingStore;
  #waiting: WaitingQuery[] = [];
  #outcomes: api.TxnOutcome[] = [];
  #timer: ScheduledCall | undefined;
  #sentAtMs: number | undefined;
  #wasSlow = false;
  #isStopped = false;

  constructor(deps: Dependencies, store: api.VotingStore) {
    this.#deps = deps;
    this.#store = store;
  }

  get length(): number {
    return this.#waiting.length + this.#outcomes.length;
  }

  /** True if the last batch failed, or the current one is overdue. */
  get isSlow(): boolean {
    const nowMs = this.#deps.clock.monotonicMs();
    return this.#wasSlow || nowMs - (this.#sentAtMs ?? nowMs) > slowVoterMs;
  }

  /** Undefined if the transaction is below the store's watermark. */
  ask(query: VoteQuery): Promise<api.TxnVote | undefined> {
    const waiting = { ...query, ...Promise.withResolvers<api.TxnVote | undefined>() };
    this.#waiting.push(waiting);
    void this.#send();
    return waiting.promise;
  }

  notify(outcome: api.TxnOutcome): void {
    if (this.#outcomes.length < queuedOutcomesMax) this.#outcomes.push(outcome);
    this.#sendLater(outcomeDelayMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #sendLater(delayMs: number): void {
    if (this.#isStopped || this.#deps.ended.aborted || this.#outcomes.length === 0) return;
    this.#timer ??= this.#deps.clock.schedule(delayMs, () => {
      this.#timer = undefined;
      void this.#send();
    });
  }

  async #send(): Promise<void> {
    if (this.#sentAtMs !== undefined) return;
    const batch = this.#nextBatch();
    const told = this.#outcomes.splice(0, votesPerBatchMax - batch.length);
    if (batch.length + told.length === 0) return;
    const { clock, acceptorState } = this.#deps;
    const { storeId, epoch } = batch[0] ?? {};
    const votes = batch.map(({ proposal }) => proposal);
    const clusterId = acceptorState().config?.clusterId;
    this.#sentAtMs = clock.monotonicMs();
    try {
      const response = await this.#store.vote({ storeId, epoch, clusterId, votes, told });
      const byId = new Map(response.votes.map((vote) => [vote.txnId, vote]));
      for (const { proposal, resolve } of batch) resolve(byId.get(proposal.txnId));
      this.#wasSlow = false;
    } catch (error) {
      for (const { reject } of batch) reject(error);
      this.#outcomes.unshift(...told);
      this.#wasSlow = true;
    }
    this.#sentAtMs = undefined;
    const isDue =
      this.#waiting.length > 0 || (!this.#wasSlow && this.#outcomes.length >= votesPerBatchMax);
    if (isDue) void this.#send();
    else this.#sendLater(this.#wasSlow ? outcomeRetryMs : outcomeDelayMs);
  }

  /**
   * A batch has one epoch and store id, and each transaction once, so that responses can be
   * matched.
   */
  #nextBatch(): readonly WaitingQuery[] {
    const batch = new Map<string, WaitingQuery>();
    const rest: WaitingQuery[] = [];
    let first: WaitingQuery | undefined;
    for (const one of this.#waiting) {
      if (one.isOver()) {
        one.reject(noLongerNeeded);
        continue;
      }
      first ??= one;
      const { txnId } = one.proposal;
      const fits = one.storeId === first.storeId && one.epoch === first.epoch && !batch.has(txnId);
      if (fits && batch.size < votesPerBatchMax) batch.set(txnId, one);
      else rest.push(one);
    }
    this.#waiting = rest;
    return [...batch.values()];
  }
}

const noLongerNeeded = Symbol("no longer needed");
