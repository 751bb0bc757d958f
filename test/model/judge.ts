/** Observes every step, and ends a run at the first violated invariant. */
import type { Ballot, Outcome, VoterConfig } from "../../src/api/islands.ts";
import { isOlder } from "../../src/engine/txn-ids.ts";
import type { AcceptorState } from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import { isAmong, majorityOf } from "../../src/features/islands/engine/consensus/voters.ts";
import type { Store } from "./store.ts";
import { configText, txnName } from "./trace-text.ts";

export type Verdict = "two outcomes" | "two successors" | "left behind" | "no end";

export class Violation extends Error {
  readonly verdict: Verdict;

  constructor(verdict: Verdict, detail: string) {
    super(`${verdict}: ${detail}`);
    this.verdict = verdict;
  }
}

export class Judge {
  /** The cluster of each transaction. An id used in two clusters would be two transactions. */
  readonly homes = new Map<string, string>();
  readonly #outcomes = new Map<string, Outcome>();
  readonly #successors = new Map<string, string>();
  readonly #configs: VoterConfig[] = [];
  readonly #acceptances = new Map<string, Set<string>>();
  readonly #bootstraps = new Set<VoterConfig>();

  /** Called when an outcome is decided, learned, applied or returned. */
  outcome(txnId: string, state: Outcome): void {
    const before = this.#outcomes.get(txnId) ?? state;
    this.#outcomes.set(txnId, state);
    if (before === state) return;
    throw new Violation("two outcomes", `${txnName(txnId)} is ${before} and ${state}`);
  }

  /** A majority in one ballot is a decision, even if its proposer never learns of it. */
  accepted(
    storeId: string,
    config: VoterConfig,
    { txnId, ballot, state }: { txnId: string; ballot: Ballot; state: Outcome },
  ): void {
    const key = `${txnId} ${config.clusterId} ${config.epoch} ${ballot} ${state}`;
    const voters = (this.#acceptances.get(key) ?? new Set()).add(storeId);
    this.#acceptances.set(key, voters);
    if (voters.size >= majorityOf(config.voters)) this.outcome(txnId, state);
  }

  successor(next: VoterConfig): void {
    const key = `${next.clusterId} ${next.epoch}`;
    const text = configText(next);
    const before = this.#successors.get(key) ?? text;
    this.#successors.set(key, text);
    this.#configs.push(next);
    if (before !== text) throw new Violation("two successors", `${before} and ${text}`);
  }

  /** Called when a voter has started in a first configuration. */
  bootstrapped(config: VoterConfig): void {
    for (const other of this.#bootstraps) {
      if (other === config || !other.voters.some((one) => isAmong(config.voters, one))) continue;
      throw new Violation("two successors", `${configText(other)} and ${configText(config)}`);
    }
    this.#bootstraps.add(config);
  }

  /**
   * Called when an island has joined a cluster. Its transactions below the watermark do not move
   * with it, and nobody asks the new cluster about them.
   */
  joined(from: string | undefined, { config, votesFrom }: AcceptorState): void {
    for (const [txnId, home] of this.homes) {
      if (config && home === from && !isOlder(txnId, votesFrom))
        this.homes.set(txnId, config.clusterId);
    }
  }

  /** After a recovery, only the outcomes that a surviving store has learned are binding. */
  recovered(clusterId: string, survivors: readonly Store[]): void {
    this.#acceptances.clear();
    for (const [txnId, home] of this.homes) {
      const isKnown = survivors.some((store) => store.voteOn(txnId).told !== undefined);
      if (home === clusterId && !isKnown) this.#outcomes.delete(txnId);
    }
  }

  /** No island may hold what a store of its cluster has forgotten. */
  checkWatermarks(stores: readonly Store[]): void {
    for (const store of stores) {
      if (store.isExcused || store.clusterId === undefined) continue;
      for (const txnId of store.held) {
        const other = stores.find(
          (one) => one.clusterId === store.clusterId && isOlder(txnId, one.acceptorState.votesFrom),
        );
        if (other === undefined || this.wasDropped(store)) continue;
        const detail = `${store.name} holds ${txnName(txnId)}, which ${other.name} has forgotten`;
        throw new Violation("left behind", detail);
      }
    }
  }

  /**
   * A known gap: one reconciler invites an island, while another removes it from the configuration
   * and then raises the watermark.
   */
  wasDropped({ name, invitedTo }: Store): boolean {
    return this.#configs.some(
      ({ clusterId, epoch, islands }) =>
        clusterId === invitedTo?.clusterId && epoch > invitedTo.epoch && !islands.includes(name),
    );
  }
}
