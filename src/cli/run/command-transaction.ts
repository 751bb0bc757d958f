/**
 * The transaction of one command, of `lockd run` or for a message of `lockd work --transaction`
 * (docs/decisions/0011-a-message-and-its-transaction.md): what the command did in it is committed
 * with the keys or the message that it works under, or rolled back with them.
 */
import { rm } from "node:fs/promises";
import path from "node:path";
import { failure, LockdApiError, LockdError } from "../../api/errors.ts";
import type { KeyAddress, LeaseAddress, Lockd } from "../../api/lockd.ts";
import type { TxnState } from "../../api/transactions.ts";
import { type Hold, heldSince, LeaseKeeper, saysLost } from "../../sdk/lease-keeper.ts";
import { decideSurely, mintTxnId } from "../../sdk/txn/own-txn.ts";
import type { RunClock } from "./leases.ts";
import { type KeptKey, notesName, notesOf, readNotes, txnState } from "./own-transaction.ts";

/** Milliseconds for a commit, with all its tries. */
const commitMsMax = 15_000;

/** Milliseconds for a rollback: what is not decided rolls back by itself, only later. */
const rollbackMsMax = 5_000;

/** Milliseconds for looking up the transaction's state without deciding it. */
const explainMsMax = 5_000;

/** The possible causes of a rollback that we did not ask for. */
export const rolledBackBy = "by its command, or because a lease ran out";

export interface TransactionParts {
  readonly lockd: Pick<Lockd, "transactions" | "keepAlive" | "release">;
  readonly clock: RunClock;
  /** Holds the file in which nested commands note the keys they acquire. */
  readonly directory: string;
}

/** The leases and messages that the command works under, and the limits of the decision. */
export interface DecisionTerms {
  readonly leases?: readonly LeaseAddress[];
  readonly messages?: readonly KeyAddress[];
  readonly correlationId?: string | undefined;
  /** Milliseconds for all tries. */
  readonly msMax?: number;
}

export class CommandTransaction {
  readonly txnId: string;
  /** The file in which nested commands note the keys they acquire. */
  readonly keysFile: string;
  /** The keys that nested commands acquired in this transaction. */
  readonly keys: KeptKeys;
  readonly #parts: TransactionParts;

  /** Only makes an id: the store learns of the transaction with its first acquire or dequeue. */
  constructor(parts: TransactionParts) {
    this.#parts = parts;
    this.txnId = mintTxnId(parts.clock.wallMs());
    this.keysFile = path.join(parts.directory, notesName(this.txnId));
    this.keys = new KeptKeys({ ...parts, txnId: this.txnId, file: this.keysFile });
  }

  /**
   * Publishes all changes, acks the messages and releases the leases; rolls back instead if a key
   * may have been lost. An earlier decision stands, whoever made it.
   * @throws txn_conflict when it was rolled back, lease_expired when a key is lost, errors with
   * `outcomeUnknown`
   */
  async commit(terms: DecisionTerms): Promise<void> {
    try {
      await this.keys.assertHeld();
    } catch (error) {
      // An earlier decision releases the keys too; then report that, not the lost key.
      const wasRolledBack = (await this.recorded()) === "rollback";
      if ((await this.rollBack({ leases: terms.leases ?? [] })) === "commit") return;
      if (wasRolledBack) throw this.#rolledBackBefore(error);
      // The renewal's outcome is unknown, but the transaction's is not: nothing is committed.
      if (!(error instanceof LockdError) || !error.outcomeUnknown) throw error;
      const detail = `a key could not be renewed (${error.message})`;
      const text = `transaction ${this.txnId} was rolled back: ${detail}`;
      throw failure("txn_conflict", text, { cause: error });
    }
    if ((await this.#decide("commit", terms)) !== "commit") throw this.#rolledBackBefore();
  }

  #rolledBackBefore(cause?: unknown): Error {
    const text = `transaction ${this.txnId} was rolled back before: ${rolledBackBy}`;
    return failure("txn_conflict", text, { cause });
  }

  /** The recorded state, without deciding anything; undefined if the lookup fails. */
  async recorded(): Promise<TxnState | undefined> {
    const { transactions } = this.#parts.lockd;
    const signal = AbortSignal.timeout(explainMsMax);
    try {
      return await txnState(transactions, this.txnId, { signal });
    } catch (error) {
      if (error instanceof LockdError) return undefined;
      throw error;
    }
  }

  /**
   * Discards all changes and releases all keys, best effort. Returns the recorded state, which is
   * `commit` if the command itself committed earlier, or undefined if it is unknown.
   */
  async rollBack(terms: DecisionTerms = {}): Promise<TxnState | undefined> {
    try {
      const state = await this.#decide("rollback", terms);
      // The command's own commit released only the keys that were changed by then.
      if (state === "commit") await this.#release(terms.leases ?? [], false).catch(() => {});
      return state;
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      return undefined;
    }
  }

  /** Releases the keys one by one, without a decision. @throws what release throws */
  async #release(leases: readonly LeaseAddress[], rollback: boolean): Promise<void> {
    const signal = AbortSignal.timeout(rollbackMsMax);
    const { lockd } = this.#parts;
    const keys = [...this.keys.keys, ...leases];
    const released = await Promise.allSettled(
      keys.map((key) => lockd.release({ ...key, rollback }, { signal })),
    );
    const failed = released.find((one) => one.status === "rejected");
    if (failed !== undefined) throw failed.reason;
    const isLost = released.some((one) => one.status === "fulfilled" && one.value.lost === true);
    if (isLost && !rollback) throw this.#rolledBackBefore();
  }

  /** After a nack, which rolled back the changed keys: releases the unchanged ones too. */
  async releaseKeys(): Promise<void> {
    if (this.keys.keys.length > 0) await this.rollBack();
  }

  async #decide(state: "commit" | "rollback", terms: DecisionTerms): Promise<TxnState> {
    const { lockd, clock } = this.#parts;
    const { leases = [], messages = [], correlationId } = terms;
    const keys = [...this.keys.keys, ...leases, ...messages];
    try {
      return await decideSurely({
        transactions: lockd.transactions,
        clock,
        request: {
          txnId: this.txnId,
          state,
          participants: keys.map(({ namespace, key }) => ({ namespace, key })),
        },
        call: { correlationId },
        msMax: terms.msMax ?? (state === "commit" ? commitMsMax : rollbackMsMax),
      });
    } catch (error) {
      const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
      if (!isForbidden || leases.length === 0) throw error;
      // A read-only or write-only client may not decide, but may still release its keys.
      await this.#release(leases, state === "rollback");
      return state;
    }
  }
}

/** Milliseconds between reads of the notes on acquired and released keys. */
const pollMs = 500;

/** Timeout of the last renewal before a commit. */
const lastRenewalMsMax = 5_000;

interface KeptKeysParts {
  readonly lockd: Pick<Lockd, "keepAlive">;
  readonly clock: RunClock;
  readonly txnId: string;
  /** Where nested commands note the keys they acquire and release. */
  readonly file: string;
}

/**
 * Renews the keys that nested commands acquired in the transaction, and checks before a commit that
 * all are still held: the store rejects changes made under an expired lease, but cannot protect a
 * key that was only read. Modes: idle, and keeping from `start` to `stop`; use `keys` and
 * `assertHeld` after that.
 */
export class KeptKeys {
  readonly #parts: KeptKeysParts;
  readonly #held = new Map<string, { readonly key: KeptKey; readonly keeper: LeaseKeeper }>();
  #timer: NodeJS.Timeout | undefined;
  #reading: Promise<void> = Promise.resolve();
  #onLost: ((error: LockdError) => void) | undefined;
  #lost: LockdError | undefined;
  #rolledBack = false;

  constructor(parts: KeptKeysParts) {
    this.#parts = parts;
  }

  /** The keys noted so far and not released. */
  get keys(): readonly KeptKey[] {
    return [...this.#held.values()].map(({ key }) => key);
  }

  /** True when a nested command has noted that it rolled the transaction back. */
  get rolledBack(): boolean {
    return this.#rolledBack;
  }

  /** `onLost` is called once, when a key is gone that the command believes to hold. */
  start(onLost: (error: LockdError) => void): void {
    this.#onLost = onLost;
    this.#timer = setInterval(() => void this.#read(), pollMs);
  }

  /** Resolves when no renewal is under way any more, all keys are known, and the file is gone. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    this.#onLost = undefined;
    await this.#read();
    await Promise.all([...this.#held.values()].map(({ keeper }) => keeper.stop()));
    await rm(this.#parts.file, { force: true });
  }

  /** Renews every key now. @throws when one is lost or cannot be renewed */
  async assertHeld(): Promise<void> {
    if (this.#lost !== undefined) throw this.#lost;
    await Promise.all(this.keys.map((key) => this.#renew(key, lastRenewalMsMax)));
  }

  /** Reads the notes; calls run one at a time. Never rejects. */
  #read(): Promise<void> {
    this.#reading = this.#reading.then(async () => {
      const { file, txnId } = this.#parts;
      const { keys, released, rolledBack } = notesOf(await readNotes(file), txnId);
      this.#rolledBack ||= rolledBack;
      // Only an explicit note releases a key; a missing or unreadable file does not.
      for (const leaseId of released) {
        void this.#held.get(leaseId)?.keeper.stop();
        this.#held.delete(leaseId);
      }
      for (const key of keys) if (!this.#held.has(key.leaseId)) this.#keep(key);
    });
    return this.#reading;
  }

  #keep(key: KeptKey): void {
    const { clock } = this.#parts;
    const keeper = new LeaseKeeper({
      clock,
      // The key was acquired at some time since the previous read.
      hold: heldSince(clock.nowMs() - pollMs, key.ttlSeconds * 1000),
      what: `the lease of ${key.key}`,
      isEndless: true,
      renew: (limitMs) => this.#renew(key, limitMs),
      lost: (error) => void this.#gone(key, error as LockdError),
    });
    this.#held.set(key.leaseId, { key, keeper });
    if (this.#onLost !== undefined) keeper.start();
  }

  async #gone(key: KeptKey, error: LockdError): Promise<void> {
    // The key may have been released on purpose; a command notes that beforehand.
    await this.#read();
    if (!this.#held.has(key.leaseId) || this.#lost !== undefined) return;
    this.#lost = error;
    this.#onLost?.(error);
  }

  /** @throws what keepAlive throws, naming the key when it is gone */
  async #renew(key: KeptKey, limitMs: number): Promise<Hold> {
    const { lockd, clock } = this.#parts;
    const sentAt = clock.nowMs();
    try {
      await lockd.keepAlive(key, { signal: AbortSignal.timeout(limitMs) });
    } catch (error) {
      if (!saysLost(error)) throw error;
      const text = `the lease of ${key.key}, acquired in the transaction, is gone`;
      throw failure("lease_expired", text, { cause: error });
    }
    return heldSince(sentAt, key.ttlSeconds * 1000);
  }
}
