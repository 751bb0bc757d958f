import { rm } from "node:fs/promises";
import { failure, type LockdError } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { type Hold, heldSince, LeaseKeeper, saysLost } from "../../client/lease-keeper.ts";
import type { IslandPlace } from "../txn/join-txn.ts";
import type { RunClock } from "./leases.ts";
import { type KeptKey, notesOf, readNotes } from "./own-transaction.ts";
import type { TxnIslands } from "./txn-islands.ts";

/** Milliseconds between reads of the notes on acquired and released keys. */
const pollMs = 500;

/** Timeout of the last renewal before a commit. */
const lastRenewalMsMax = 5_000;

interface KeptKeysParts {
  readonly lockd: Pick<Lockd, "keepAlive">;
  readonly islands?: TxnIslands | undefined;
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
  #hasMessages = false;
  #islands: readonly IslandPlace[] = [];

  constructor(parts: KeptKeysParts) {
    this.#parts = parts;
  }

  /** The keys noted so far and not released. */
  get keys(): readonly KeptKey[] {
    return [...this.#held.values()].map(({ key }) => key);
  }

  /** The islands on which nested commands have joined, with repetitions. */
  get islands(): readonly IslandPlace[] {
    return this.#islands;
  }

  /** True when a nested command has sent or taken a message over islands. */
  get hasMessages(): boolean {
    return this.#hasMessages;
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
      const notes = notesOf(await readNotes(file), txnId);
      const { keys, released, islands, rolledBack } = notes;
      this.#hasMessages ||= notes.hasMessages;
      this.#rolledBack ||= rolledBack;
      if (islands.length > 0) this.#islands = islands;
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
    const { islands, clock } = this.#parts;
    const lockd = (key.island && islands && (await islands.reach(key.island))) ?? this.#parts.lockd;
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
