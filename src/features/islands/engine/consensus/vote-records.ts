/**
 * Stores the acceptor state and the votes as records.
 *
 * Every vote depends on the acceptor state. On a store with other writers, that record is therefore
 * part of each write batch of votes. On an exclusive store this would allow only one batch at a
 * time, so there votes read the state from memory, and a change of the state waits for the batches
 * that may have seen the old one.
 */

import type { Outcome, TxnVote } from "../../../../api/islands.ts";
import { put, remove, type View, type Write } from "../../../../engine/records/decision.ts";
import { jsonCodec } from "../../../../engine/records/envelope.ts";
import { RecordKind, type Ref } from "../../../../engine/records/record-kind.ts";
import type { Records } from "../../../../engine/records/records.ts";
import { callStore, scanPages, unlessDamaged } from "../../../../engine/store-failure.ts";
import { islandRecord } from "../../../../engine/transactions/txn-scope.ts";
import { isOlder } from "../../../../engine/txn-ids.ts";
import { batchStepsMax, listLimitMax, type Store } from "../../../../ports/store.ts";
import type { AcceptorState } from "./acceptor-state.ts";
import { noVote } from "./ballots.ts";
import { txnForgotten, txnOfFormerCluster } from "./errors.ts";
import { isAlone } from "./voters.ts";

export const acceptorStateName = islandRecord.name;
/** Under `.lockd/`, so that backups leave them out: a vote must never exist twice. */
export const votePrefix = ".lockd/tc/votes/";

export interface StoredVote extends TxnVote {
  /** See `AcceptorState.pass`. */
  readonly pass: number;
}

export const acceptorStateCodec = jsonCodec<AcceptorState>(islandRecord);
export const voteCodec = jsonCodec<StoredVote>({ letter: "V", noun: "vote" });

/** Votes in one write batch, which leaves room for the acceptor state. */
export const votesPerBatchMax = batchStepsMax - 1;

export class VoteRecords {
  readonly records: Records;
  readonly #store: Store;
  /** About 900 votes. A vote is used for the few moments in which its transaction commits. */
  readonly #votes = new RecordKind(voteCodec, { bytesMax: 1024 * 1024, isPermanent: true });
  readonly #stateRef: Ref<AcceptorState> = {
    kind: new RecordKind(acceptorStateCodec, { bytesMax: 1024 * 1024, isPermanent: true }),
    name: acceptorStateName,
  };
  /** The acceptor state of an exclusive store, once it has been read. */
  #cached: { readonly acceptorState: AcceptorState | undefined } | undefined;

  constructor(store: Store, records: Records) {
    this.#store = store;
    this.records = records;
  }

  /** Undefined on a store that no server with `--self` has served. */
  acceptorState(view: View): AcceptorState | undefined {
    if (this.#cached !== undefined) return this.#cached.acceptorState;
    return this.#cache(view.read(this.#stateRef));
  }

  read(): Promise<AcceptorState | undefined> {
    return this.records.change((view) => ({ kind: "keep", result: this.acceptorState(view) }));
  }

  /** The write that makes a batch of votes conditional on the acceptor state that it has seen. */
  precondition(acceptorState: AcceptorState): readonly Write[] {
    return this.#store.capabilities.exclusive ? [] : [put(this.#stateRef, acceptorState)];
  }

  /**
   * When this resolves, no write batch that has seen an earlier acceptor state is still in flight.
   */
  async changeAcceptorState(
    change: (stored: AcceptorState | undefined) => AcceptorState,
  ): Promise<AcceptorState> {
    const acceptorState = await this.records.change<AcceptorState>((view) => {
      const stored = view.read(this.#stateRef);
      const next = change(this.#cache(stored));
      if (next === stored) return { kind: "keep", result: next };
      const done = (): void => void this.#cache(next);
      const unsure = (): void => {
        this.#cached = undefined;
      };
      return {
        kind: "write",
        writes: [{ ...put(this.#stateRef, next, done), unsure }],
        result: next,
      };
    });
    await this.settled();
    return acceptorState;
  }

  /** Waits for the write batches in flight that have read a vote. */
  async settled(): Promise<void> {
    if (this.#store.capabilities.exclusive) await this.#votes.waitForLocks();
  }

  /** Prefetches the votes that are not in memory, in one read. */
  readAll(view: View, txns: readonly { readonly txnId: string }[]): void {
    view.readAll(txns.map(({ txnId }) => this.#ref(txnId)));
  }

  vote(view: View, { voidBefore }: AcceptorState, txnId: string): TxnVote {
    const stored = view.read(this.#ref(txnId));
    return stored === undefined || stored.pass < voidBefore ? { txnId, ...noVote } : stored;
  }

  voteWrite({ pass }: AcceptorState, vote: TxnVote, done?: () => void): Write {
    return put(this.#ref(vote.txnId), { ...vote, pass }, done);
  }

  /**
   * The write that stores a learned outcome, unless it is stored already or below the watermark.
   */
  learnWrites(
    view: View,
    acceptorState: AcceptorState,
    txnId: string,
    told: Outcome,
  ): readonly Write[] {
    const vote = this.vote(view, acceptorState, txnId);
    if (vote.told !== undefined || isOlder(txnId, acceptorState.votesFrom)) return [];
    return [this.voteWrite(acceptorState, { ...vote, told })];
  }

  /** The outcome, if this store has learned it. @throws txn_not_found below the watermark */
  learnedOutcome(txnId: string): Promise<Outcome | undefined> {
    return this.records.change((view) => {
      const acceptorState = this.acceptorState(view);
      if (acceptorState !== undefined && isOlder(txnId, acceptorState.votesFrom))
        throw txnForgotten(txnId);
      if (isOlder(txnId, acceptorState?.leftAt ?? 0)) throw txnOfFormerCluster(txnId);
      return { kind: "keep", result: acceptorState && this.vote(view, acceptorState, txnId).told };
    });
  }

  /** Pages of votes in the order of their ids, the void ones included. @throws store errors */
  async *pages(after?: string): AsyncGenerator<readonly StoredVote[]> {
    const from = { limit: listLimitMax, after: after && votePrefix + after };
    for await (const page of scanPages(this.#store, votePrefix, from)) {
      yield page.map(({ name, bytes }) => voteCodec.decode(name, bytes).value);
    }
  }

  /** Deletes the votes below a watermark that is stored already. @throws store errors */
  async deleteOlder(votesFrom: number, signal?: AbortSignal): Promise<void> {
    for await (const page of this.pages()) {
      const old = page.filter(({ txnId }) => isOlder(txnId, votesFrom));
      for (let at = 0; at < old.length && !signal?.aborted; at += votesPerBatchMax) {
        const refs = old.slice(at, at + votesPerBatchMax).map(({ txnId }) => this.#ref(txnId));
        await this.records.change((view) => {
          const present = view.readAll(refs);
          const writes = refs.filter((_, index) => present[index]).map((ref) => remove(ref));
          return { kind: "write", writes, result: undefined };
        });
      }
      if (old.length < page.length || signal?.aborted) return;
    }
  }

  #ref(txnId: string): Ref<StoredVote> {
    return { kind: this.#votes, name: votePrefix + txnId };
  }

  #cache(acceptorState: AcceptorState | undefined): AcceptorState | undefined {
    if (this.#store.capabilities.exclusive) this.#cached = { acceptorState };
    return acceptorState;
  }
}

/**
 * Reads past the engine's caches. True also if the store is waiting to join a cluster, or its votes
 * are damaged. @throws store errors
 */
export async function hasOtherIslands(store: Store): Promise<boolean> {
  const stored = await callStore(() => store.get(acceptorStateName));
  if (stored === undefined) return false;
  const read = unlessDamaged(
    () => acceptorStateCodec.decode(acceptorStateName, stored.bytes).value.config,
  );
  return "damage" in read || read.value === undefined || !isAlone(read.value);
}
