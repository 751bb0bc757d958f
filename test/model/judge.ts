/** Sees everything, takes no part, and ends a run at the first broken promise. */
import type { Ballot, Outcome, VoterConfig } from "../../src/api/islands.ts";
import type { AcceptorState } from "../../src/engine/consensus/acceptor-state.ts";
import { isOlder } from "../../src/engine/consensus/txn-ids.ts";
import { isAmong, majorityOf } from "../../src/engine/consensus/voters.ts";
import type { Store } from "./store.ts";
import { configText, txnName } from "./words.ts";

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
  readonly #foundings = new Set<VoterConfig>();

  /** Something was decided, noted, applied or answered. */
  outcome(txnId: string, state: Outcome): void {
    const before = this.#outcomes.get(txnId) ?? state;
    this.#outcomes.set(txnId, state);
    if (before === state) return;
    throw new Violation("two outcomes", `${txnName(txnId)} is ${before} and ${state}`);
  }

  /** A majority in one ballot is a decision, even if its proposer never hears of it. */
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
    const [key, text] = [`${next.clusterId} ${next.epoch}`, configText(next)];
    const before = this.#successors.get(key) ?? text;
    this.#successors.set(key, text);
    this.#configs.push(next);
    if (before !== text) throw new Violation("two successors", `${before} and ${text}`);
  }

  /** A voter has begun in a first configuration. */
  founded(config: VoterConfig): void {
    for (const other of this.#foundings) {
      if (other === config || !other.voters.some((one) => isAmong(config.voters, one))) continue;
      throw new Violation("two successors", `${configText(other)} and ${configText(config)}`);
    }
    this.#foundings.add(config);
  }

  /** Outcomes below the mark stay behind, and nobody asks the other cluster about them. */
  cameOver(from: string | undefined, { config, votesFrom }: AcceptorState): void {
    for (const [txnId, home] of this.homes) {
      if (config && home === from && !isOlder(txnId, votesFrom))
        this.homes.set(txnId, config.clusterId);
    }
  }

  /** After a recovery only those outcomes still bind that a store which is left has noted. */
  recovered(clusterId: string, survivors: readonly Store[]): void {
    this.#acceptances.clear();
    for (const [txnId, home] of this.homes) {
      const isKnown = survivors.some((store) => store.voteOn(txnId).told !== undefined);
      if (home === clusterId && !isKnown) this.#outcomes.delete(txnId);
    }
  }

  /** No island may hold what a store of its cluster has forgotten. */
  checkMarks(stores: readonly Store[]): void {
    for (const store of stores) {
      if (store.isExcused || store.clusterId === undefined) continue;
      for (const txnId of store.held) {
        const other = stores.find(
          (one) => one.clusterId === store.clusterId && isOlder(txnId, one.standing.votesFrom),
        );
        if (other === undefined || this.wasDropped(store)) continue;
        const detail = `${store.name} holds ${txnName(txnId)}, which ${other.name} has forgotten`;
        throw new Violation("left behind", detail);
      }
    }
  }

  /** A known gap: one steward invites an island, while another stops naming it and then forgets. */
  wasDropped({ name, invitedTo }: Store): boolean {
    return this.#configs.some(
      ({ clusterId, epoch, islands }) =>
        clusterId === invitedTo?.clusterId && epoch > invitedTo.epoch && !islands.includes(name),
    );
  }
}
