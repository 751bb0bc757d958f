/**
 * The transaction of one command: that of `lockd run`, or that of one message of `lockd work
 * --transaction` (docs/decisions/0011-a-message-and-its-transaction.md). The library decides it;
 * this class knows which keys take part, and on which islands.
 */

import path from "node:path";
import { failure, type LockdError } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { HeldLease } from "../../client/leases/held-lease.ts";
import {
  type Hold,
  heldSince,
  LeaseKeeper,
  meansLeaseLost,
} from "../../client/leases/lease-keeper.ts";
import { logStart } from "../../platform/files/line-log.ts";
import {
  type FencedLease,
  keeperOf,
  killAt,
  leaseHost,
  type RunClock,
} from "../fencing/deadlines.ts";
import { removeTemporary } from "../process/private-directory.ts";
import type { CommandDatabase } from "../sql/command-database.ts";
import type { CommandSql } from "../sql/command-sql.ts";
import {
  type CommitOptions,
  DelegatedTransaction,
  type HeldKeys,
} from "./delegated-transaction.ts";
import {
  type IslandAddress,
  keysFileName,
  type NestedKey,
  type OnIsland,
  readKeysAfter,
  summaryFileOf,
} from "./keys-file.ts";
import type { TxnIslands } from "./txn-islands.ts";

export interface TransactionDependencies {
  readonly lockd: Lockd;
  /** Set for a distributed transaction. */
  readonly islands?: TxnIslands | undefined;
  /** Set with `--postgres`. */
  readonly database?: CommandDatabase | undefined;
  readonly clock: RunClock;
  /** Where the keys file goes. */
  readonly directory: string;
  /** Counts the confirmed changes that nested commands have made under each lease. */
  readonly changeCounter?: ((txnId: string) => (leaseId: string) => number) | undefined;
  /** Called when the command and its leftovers have ended, whatever the outcome will be. */
  readonly afterCommand?: ((txnId: string) => void) | undefined;
  readonly afterCommit?: ((txnId: string) => void) | undefined;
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
  #sql: CommandSql | undefined;

  constructor(deps: TransactionDependencies) {
    const { clock, islands, directory, afterCommand } = deps;
    super(clock, { txnLocal: islands === undefined });
    const { txnId } = this;
    const clientOf = (where: OnIsland) => this.#clientOf(where);
    this.#deps = deps;
    this.keysFile = path.join(directory, keysFileName(txnId));
    this.nested = new NestedKeys({ clientOf, clock, txnId, file: this.keysFile, afterCommand });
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

  /** True once the command has sent SQL, so that the database decides. */
  get hasSql(): boolean {
    return this.#sql?.isBegun === true;
  }

  /** True if the database has refused the connection for the command's first statement. */
  get couldNotBeginSql(): boolean {
    return this.#sql?.couldNotBegin === true;
  }

  /** Takes statements from now on. Returns the path of their socket, if there is a database. */
  openSql(ttlMs: number): string | undefined {
    const { database } = this.#deps;
    this.#sql = database?.open(this.txnId, ttlMs);
    return database?.socketPath;
  }

  /**
   * Call when the command has ended, and `nested` is stopped. The SQL is rolled back, unless
   * `commit` is given and no failure is returned.
   */
  async finishSql(held: FencedLease, commit?: CommitOptions): Promise<LockdError | undefined> {
    const leftMs = killAt(held.hold) - this.#deps.clock.nowMs();
    return await this.#sql?.finish(commit && (await this.asParticipant(commit.message)), leftMs);
  }

  /** For a supervisor that is exiting: do not wait for a database that hangs. */
  abandonSql(): void {
    this.#sql?.abandon();
  }

  /**
   * Commits. Over islands `held` and the nested keys are renewed meanwhile: an election may outlast
   * their leases, and an island whose leases end asks for a rollback.
   */
  async commitUnder(held: FencedLease, options: CommitOptions): Promise<void> {
    // The store checks every key when it prepares.
    await (this.#sql?.isBegun ? this.#sql.commit() : this.#commitKeys(held, options));
    this.#deps.afterCommit?.(this.txnId);
  }

  async #commitKeys(held: FencedLease, options: CommitOptions): Promise<void> {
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

  protected override isExpected({ info }: HeldLease): boolean {
    return !this.nested.rolledBack && !this.nested.released.has(info.leaseId);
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
    const all = [home.address, ...own, ...this.nested.islands.values()];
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
    const leases = [...(await Promise.all(nested)), ...own];
    const count = this.#deps.changeCounter?.(this.txnId);
    for (const lease of leases) lease.confirmedChanges = count?.(lease.info.leaseId) ?? 0;
    return {
      transactions,
      member: home && island && { ...home, backendHash: island.backendHash },
      leases,
    };
  }

  async #clientOf({ island }: OnIsland): Promise<Lockd> {
    return (island && (await this.#deps.islands?.clientOf(island))) ?? this.#deps.lockd;
  }
}

/** Milliseconds between reads of the keys file. */
const pollMs = 500;

/** A loop starts a transaction in each round, and each costs a read of the history at the end. */
const laterTxnsMax = 24;

/** Timeout of the last renewal before a commit. */
const lastRenewalMsMax = 5_000;

interface NestedKeysDependencies extends Pick<TransactionDependencies, "afterCommand"> {
  readonly clientOf: (where: OnIsland) => Promise<Lockd>;
  readonly clock: RunClock;
  readonly txnId: string;
  /** The path of the keys file. */
  readonly file: string;
}

/**
 * Renews the keys that nested commands acquired in the transaction, and checks before a commit that
 * all are still held: the store rejects changes made under an expired lease, but cannot protect a
 * key that was only read. It renews from `start` to `stop`; its lists are complete after `stop`.
 */
export class NestedKeys {
  /** The islands on which nested commands have joined, by backend hash. */
  readonly islands = new Map<string, IslandAddress>();
  /** True when a nested command has sent or taken a message in a distributed transaction. */
  hasMessages = false;
  /** True when a nested command has rolled the transaction back on purpose. */
  rolledBack = false;
  /** The ids of the leases that nested commands have released, also those of the run itself. */
  readonly released = new Set<string>();
  /** The last transactions in which nested commands have staged changes after this one. */
  later: readonly string[] = [];
  readonly #deps: NestedKeysDependencies;
  /** By lease id. */
  readonly #held = new Map<string, { readonly key: NestedKey; readonly keeper: LeaseKeeper }>();
  #timer: NodeJS.Timeout | undefined;
  #position = logStart;
  #reading: Promise<void> = Promise.resolve();
  #onLost: ((error: LockdError) => void) | undefined;
  #lost: LockdError | undefined;

  constructor(deps: NestedKeysDependencies) {
    this.#deps = deps;
  }

  /** The keys that were acquired so far and not released. */
  get keys(): readonly NestedKey[] {
    return [...this.#held.values()].map(({ key }) => key);
  }

  /** The lease of one of `keys`. @throws when there is no connection to its island */
  async leaseOf(key: NestedKey): Promise<HeldLease> {
    const { clientOf, clock } = this.#deps;
    return new HeldLease(leaseHost(await clientOf(key), clock), { ...key, wholeSeconds: true });
  }

  /** `onLost` is called once, when a key is gone that the command believes it holds. */
  start(onLost: (error: LockdError) => void): void {
    this.#onLost = onLost;
    this.#timer = setInterval(() => void this.#read(), pollMs);
  }

  /** Resolves when no renewal is in flight, all keys are known, and the file is deleted. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    this.#onLost = undefined;
    await this.#read();
    await Promise.all([...this.#held.values()].map(({ keeper }) => keeper.stop()));
    const { file, txnId, afterCommand } = this.#deps;
    afterCommand?.(txnId);
    await Promise.all([file, summaryFileOf(file)].map(removeTemporary));
  }

  /** Renews every key now. @throws when one is lost or cannot be renewed */
  async assertHeld(): Promise<void> {
    if (this.#lost !== undefined) throw this.#lost;
    await Promise.all(this.keys.map((key) => this.#renew(key, lastRenewalMsMax)));
  }

  /** Reads the new lines of the keys file; calls run one at a time. Never rejects. */
  #read(): Promise<void> {
    this.#reading = this.#reading.then(async () => {
      const content = await readKeysAfter(this.#deps.file, this.#deps.txnId, this.#position);
      this.#position = content.position;
      this.hasMessages ||= content.hasMessages;
      this.rolledBack ||= content.rolledBack;
      this.later = [...new Set([...this.later, ...content.later])].slice(-laterTxnsMax);
      for (const island of content.islands) this.islands.set(island.backendHash, island);
      // Only an explicit entry releases a key; a missing or unreadable file does not.
      for (const leaseId of content.released) {
        void this.#held.get(leaseId)?.keeper.stop();
        this.#held.delete(leaseId);
        this.released.add(leaseId);
      }
      for (const key of content.keys) if (!this.#held.has(key.leaseId)) this.#add(key);
    });
    return this.#reading;
  }

  #add(key: NestedKey): void {
    const { clock } = this.#deps;
    const keeper = new LeaseKeeper({
      clock,
      // The key was acquired at some time since the previous read.
      hold: heldSince(clock.nowMs() - pollMs, key.ttlSeconds * 1000),
      what: `the lease of ${key.key}`,
      isEndless: true,
      renew: (limitMs) => this.#renew(key, limitMs),
      lost: (error) => void this.#reportLost(key, error as LockdError),
    });
    this.#held.set(key.leaseId, { key, keeper });
    if (this.#onLost !== undefined) keeper.start();
  }

  async #reportLost(key: NestedKey, error: LockdError): Promise<void> {
    // The key may have been released on purpose; a command records that beforehand.
    await this.#read();
    if (!this.#held.has(key.leaseId) || this.#lost !== undefined) return;
    this.#lost = error;
    this.#onLost?.(error);
  }

  /** @throws what keepAlive throws, naming the key when it is gone */
  async #renew(key: NestedKey, limitMs: number): Promise<Hold> {
    const lease = await this.leaseOf(key);
    try {
      await lease.renew({ signal: AbortSignal.timeout(limitMs) });
    } catch (error) {
      if (!meansLeaseLost(error)) throw error;
      const text = `the lease of ${key.key}, acquired in the transaction, is gone`;
      throw failure("lease_expired", text, { cause: error });
    }
    return lease.knownHold;
  }
}
