/**
 * The transaction of one command: that of `lockd run`, or that of one message of `lockd work
 * --transaction` (docs/decisions/0011-a-message-and-its-transaction.md). The library decides it;
 * this class knows which keys take part, and on which islands.
 */

import path from "node:path";
import type { Lockd } from "../../api/lockd.ts";
import type { HeldLease } from "../../client/held-lease.ts";
import type { LeaseKeeper } from "../../client/lease-keeper.ts";
import {
  type CommitOptions,
  DelegatedTransaction,
  type HeldKeys,
} from "../../client/txn/delegated-transaction.ts";
import { type FencedLease, keeperOf, type RunClock } from "../fencing/deadlines.ts";
import { type IslandAddress, keysFileName, type OnIsland } from "./keys-file.ts";
import { NestedKeys } from "./nested-keys.ts";
import type { TxnIslands } from "./txn-islands.ts";

export interface TransactionDependencies {
  readonly lockd: Lockd;
  /** Set for a distributed transaction. */
  readonly islands?: TxnIslands | undefined;
  readonly clock: RunClock;
  /** Where the keys file goes. */
  readonly directory: string;
}

export class CommandTransaction extends DelegatedTransaction {
  /** The path of the file in which nested commands record the keys that they acquire. */
  readonly keysFile: string;
  readonly nested: NestedKeys;
  readonly #deps: TransactionDependencies;
  /** The keys that `lockd run` itself has acquired. */
  readonly #ownLeases: (OnIsland & { readonly lease: HeldLease })[] = [];
  /** Renews the command's lease while a distributed commit waits for its outcome. */
  #keeper: LeaseKeeper | undefined;

  constructor(deps: TransactionDependencies) {
    const { clock, islands, directory } = deps;
    super(clock, { txnLocal: islands === undefined });
    const { txnId } = this;
    const clientOf = (where: OnIsland) => this.#clientOf(where);
    this.#deps = deps;
    this.keysFile = path.join(directory, keysFileName(txnId));
    this.nested = new NestedKeys({ clientOf, clock, txnId, file: this.keysFile });
  }

  /** Undefined for a local transaction. */
  get clusterId(): string | undefined {
    return this.#deps.islands?.home.member.clusterId;
  }

  /** The command with which a user can look up an unknown outcome. */
  get lookupCommand(): string {
    return `lockd txn ${this.txnLocal ? "replay" : "explain"} ${this.txnId}`;
  }

  /** Makes a lease that was acquired under `txnId` end with the transaction. */
  addLease(lease: HeldLease, island?: IslandAddress): void {
    this.#ownLeases.push({ lease, island });
  }

  /**
   * Commits. Over islands `held` and the nested keys are renewed meanwhile: an election may outlast
   * their leases, and an island whose leases end asks for a rollback.
   */
  async commitUnder(held: FencedLease, options: CommitOptions): Promise<void> {
    const renew = (limitMs: number) => {
      void this.nested.assertHeld().catch(() => {});
      return held.renew(AbortSignal.timeout(limitMs));
    };
    if (!this.txnLocal) {
      this.#keeper = keeperOf(held, this.#deps.clock, { renew, isLost: () => false, lost() {} });
    }
    await this.commit(options).finally(() => void this.#keeper?.stop());
  }

  /** After a nack, which rolled back the changed keys: releases the unchanged ones too. */
  async releaseKeys(): Promise<void> {
    if (this.nested.keys.length > 0) await this.rollBack();
  }

  protected override async prepareCommit(): Promise<void> {
    await this.nested.assertHeld();
    this.#keeper?.start();
  }

  protected override get hasOwnLeases(): boolean {
    return this.#ownLeases.length > 0;
  }

  protected override get hasMessages(): boolean {
    return this.nested.hasMessages;
  }

  protected override async coordinator(): Promise<Lockd | undefined> {
    return await this.#deps.islands?.coordinator();
  }

  protected override heldKeys(): readonly Promise<HeldKeys>[] {
    const home = this.#deps.islands?.home;
    if (home === undefined) return [this.#heldOn(undefined)];
    const own = this.#ownLeases.flatMap(({ island }) => island ?? []);
    const all = [home.address, ...own, ...this.nested.islands];
    const byHash = new Map(all.map((island) => [island.backendHash, island]));
    return [...byHash.values()].map((island) => this.#heldOn(island));
  }

  async #heldOn(island: IslandAddress | undefined): Promise<HeldKeys> {
    const home = this.#deps.islands?.home.member;
    const isThere = (key: OnIsland): boolean =>
      island === undefined || (key.island ?? home)?.backendHash === island.backendHash;
    const { transactions } = await this.#clientOf({ island });
    const nested = this.nested.keys.filter(isThere).map((key) => this.nested.leaseOf(key));
    const own = this.#ownLeases.filter(isThere).map(({ lease }) => lease);
    return {
      transactions,
      member: home && island && { ...home, backendHash: island.backendHash },
      leases: [...(await Promise.all(nested)), ...own],
    };
  }

  async #clientOf({ island }: OnIsland): Promise<Lockd> {
    return (island && (await this.#deps.islands?.clientOf(island))) ?? this.#deps.lockd;
  }
}
