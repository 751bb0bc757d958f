/**
 * Batches the proposals and outcomes that go to one store. One batch is in flight at a time;
 * whatever arrives meanwhile forms the next.
 */
import type * as api from "../../api/islands.ts";
import type { ScheduledCall } from "../ports/clock.ts";
import type { IslandParts } from "./island-parts.ts";
import { votesPerPlanMax } from "./vote-records.ts";

/** Milliseconds for which outcomes wait for a batch of proposals that they can be sent with. */
const toldDelayMs = 100;

/** Milliseconds between attempts to send outcomes to an island that does not respond. */
const toldRetryMs = 1_000;

/** Outcomes queued for such an island. It asks for any further ones itself. */
const toldKeptMax = 10_000;

/** Milliseconds after which a voter counts as slow, and a witness is asked in its place. */
export const patienceMs = 200;

export interface Asked {
  readonly storeId: string;
  readonly epoch: number;
  readonly proposal: api.TxnProposal;
  /** True once the response is no longer needed. */
  isOver(): boolean;
}

interface Waiting extends Asked, PromiseWithResolvers<api.TxnVote | undefined> {}

export class VoteLine {
  readonly #parts: IslandParts;
  readonly #store: api.VotingStore;
  #waiting: Waiting[] = [];
  #told: api.TxnOutcome[] = [];
  #timer: ScheduledCall | undefined;
  #sentAtMs: number | undefined;
  #wasSlow = false;
  #isStopped = false;

  constructor(parts: IslandParts, store: api.VotingStore) {
    this.#parts = parts;
    this.#store = store;
  }

  get length(): number {
    return this.#waiting.length + this.#told.length;
  }

  /** True if the last batch failed, or the current one is overdue. */
  get isSlow(): boolean {
    const nowMs = this.#parts.clock.monotonicMs();
    return this.#wasSlow || nowMs - (this.#sentAtMs ?? nowMs) > patienceMs;
  }

  /** Undefined if the transaction is below the store's watermark. */
  ask(asked: Asked): Promise<api.TxnVote | undefined> {
    const waiting = { ...asked, ...Promise.withResolvers<api.TxnVote | undefined>() };
    this.#waiting.push(waiting);
    void this.#send();
    return waiting.promise;
  }

  tell(outcome: api.TxnOutcome): void {
    if (this.#told.length < toldKeptMax) this.#told.push(outcome);
    this.#sendLater(toldDelayMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #sendLater(delayMs: number): void {
    if (this.#isStopped || this.#parts.ended.aborted || this.#told.length === 0) return;
    this.#timer ??= this.#parts.clock.schedule(delayMs, () => {
      this.#timer = undefined;
      void this.#send();
    });
  }

  async #send(): Promise<void> {
    if (this.#sentAtMs !== undefined) return;
    const batch = this.#nextBatch();
    const told = this.#told.splice(0, votesPerPlanMax - batch.length);
    if (batch.length + told.length === 0) return;
    const { clock, standing } = this.#parts;
    const { storeId, epoch } = batch[0] ?? {};
    const votes = batch.map(({ proposal }) => proposal);
    const clusterId = standing().config?.clusterId;
    this.#sentAtMs = clock.monotonicMs();
    try {
      const answer = await this.#store.vote({ storeId, epoch, clusterId, votes, told });
      const byId = new Map(answer.votes.map((vote) => [vote.txnId, vote]));
      for (const { proposal, resolve } of batch) resolve(byId.get(proposal.txnId));
      this.#wasSlow = false;
    } catch (error) {
      for (const { reject } of batch) reject(error);
      this.#told.unshift(...told);
      this.#wasSlow = true;
    }
    this.#sentAtMs = undefined;
    const isDue =
      this.#waiting.length > 0 || (!this.#wasSlow && this.#told.length >= votesPerPlanMax);
    if (isDue) void this.#send();
    else this.#sendLater(this.#wasSlow ? toldRetryMs : toldDelayMs);
  }

  /**
   * A batch has one epoch and store id, and each transaction once, so that responses can be
   * matched.
   */
  #nextBatch(): readonly Waiting[] {
    const batch = new Map<string, Waiting>();
    const rest: Waiting[] = [];
    let first: Waiting | undefined;
    for (const one of this.#waiting) {
      if (one.isOver()) {
        one.reject(noLongerNeeded);
        continue;
      }
      first ??= one;
      const { txnId } = one.proposal;
      const fits = one.storeId === first.storeId && one.epoch === first.epoch && !batch.has(txnId);
      if (fits && batch.size < votesPerPlanMax) batch.set(txnId, one);
      else rest.push(one);
    }
    this.#waiting = rest;
    return [...batch.values()];
  }
}

const noLongerNeeded = Symbol("no longer needed");
