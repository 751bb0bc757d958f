/**
 * A transaction that this process begins and decides, while other processes make the changes under
 * its id. `lockd run` and `lockd work --transaction` use it for their commands.
 *
 * Unlike `RunningTransaction`, it cannot know what was staged, or whether another process has
 * decided already. So it always asks for a decision, and goes by the recorded state.
 */
import assert from "node:assert";
import { ForbiddenError, failure, LockdApiError, LockdError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { ReleaseRequest } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import { messageKeyOf } from "../../api/names.ts";
import type { TxnState } from "../../api/transactions.ts";
import { asUnknown, mayHaveTakenEffect } from "../../client/calls/outcome.ts";
import type { HeldLease } from "../../client/leases/held-lease.ts";
import type { QueueMessage } from "../../client/queue/queue-types.ts";
import { txnState } from "../../client/txn/by-id.ts";
import {
  decideLocal,
  expectedOf,
  mintTxnId,
  participantsOf,
  type StoreParticipants,
} from "../../client/txn/own-txn.ts";
import type { StoreTransaction } from "../../client/txn/txn-ports.ts";
import {
  decideDistributed,
  islandsCommitMsMax,
} from "../../features/islands/client/distributed-decision.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { within } from "../../ports/clock.ts";

/** Milliseconds for a local commit, with all its attempts. */
const commitMsMax = 15_000;

/** Milliseconds for a rollback. It is short, as an undecided transaction expires anyway. */
const rollbackMsMax = 5_000;

/** Milliseconds for reading the transaction's state. */
const explainMsMax = 5_000;

/** Milliseconds for asking whether a key has changes. It is short, as its island may be down. */
const statusMsMax = 2_000;

/** The wait for that on other islands, one of which may be frozen, if ours can commit. */
const spareStatusMsMax = 250;

/** The possible causes of a rollback that we did not ask for. */
export const rolledBackBy = "by its command, or because a lease ran out or the store lost it";

/** The keys that the transaction holds on one store. */
export type HeldKeys = Pick<StoreParticipants, "transactions" | "member" | "leases">;

export interface CommitOptions {
  /** The delivery that was dequeued in the transaction; the commit acks it. */
  readonly message?: QueueMessage | undefined;
  /** Milliseconds for all attempts together. */
  readonly msMax?: number | undefined;
}

export abstract class DelegatedTransaction {
  readonly txnId: string;
  readonly txnLocal: boolean;
  readonly #clock: ClientClock;
  /** True after a commit whose outcome is unknown. */
  #mayHaveCommitted = false;

  /** Only makes an id: the store learns of the transaction with its first acquire or dequeue. */
  constructor(clock: ClientClock, { txnLocal }: { readonly txnLocal: boolean }) {
    this.#clock = clock;
    this.txnId = mintTxnId(clock.wallMs());
    this.txnLocal = txnLocal;
  }

  /** An entry for each store that takes part, our own first. It rejects if we cannot connect. */
  protected abstract heldKeys(): readonly Promise<HeldKeys>[];

  /** Runs right before the commit. @throws when a key is lost or cannot be renewed */
  protected abstract prepareCommit(): Promise<void>;

  /** True if this process has acquired keys itself, whose release may stand for a decision. */
  protected abstract get hasOwnLeases(): boolean;

  /** False if another process has said that it ends this lease. */
  protected abstract isExpected(lease: HeldLease): boolean;

  /** True if another process has sent or taken a message in a distributed transaction. */
  protected abstract get hasMessages(): boolean;

  /** A client of our own island whose certificate may decide distributed transactions, if any. */
  protected abstract coordinator(): Promise<Lockd | undefined>;

  /**
   * Publishes all changes, acks the message and releases the leases; rolls back instead if a key
   * may have been lost. An earlier decision stands, whoever made it.
   * @throws txn_conflict when it was rolled back, lease_expired when a key is lost, errors with
   * `outcomeUnknown`
   */
  async commit(options: CommitOptions = {}): Promise<void> {
    try {
      await this.prepareCommit();
    } catch (error) {
      return await this.#abortCommit(error);
    }
    const { msMax = this.txnLocal ? commitMsMax : islandsCommitMsMax } = options;
    try {
      const state = await this.#decide("commit", { ...options, msMax });
      if (state !== "commit") throw this.#rolledBackBefore();
    } catch (error) {
      this.#mayHaveCommitted = mayHaveTakenEffect(error);
      throw this.#mayHaveCommitted ? asUnknown(error) : error;
    }
  }

  /**
   * Discards all changes and releases all keys, best effort. Returns the recorded state, which is
   * `commit` if another process has committed before, or undefined if the state is unknown.
   */
  async rollBack(msMax = rollbackMsMax): Promise<TxnState | undefined> {
    try {
      const state = await this.#decide("rollback", { msMax });
      // The other process's commit released only the keys that were changed by then.
      if (state === "commit") await this.#release({}).catch(() => {});
      return state;
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      return undefined;
    }
  }

  /** Reads the state without deciding anything; undefined if no store can tell. */
  async recordedState(): Promise<TxnState | undefined> {
    const signal = AbortSignal.timeout(explainMsMax);
    const read = async (held: Promise<HeldKeys>): Promise<TxnState | undefined> => {
      try {
        return await txnState((await held).transactions, this.txnId, { signal });
      } catch (error) {
        if (error instanceof LockdError || error === signal.reason) return undefined;
        throw error;
      }
    };
    const states = await Promise.all(this.heldKeys().map(read));
    const known = states.filter((state) => state !== undefined);
    return known.find((state) => state !== "pending") ?? known[0];
  }

  /** The local transaction as a participant of one that a database decides. */
  protected async asParticipant(message: QueueMessage | undefined): Promise<StoreTransaction> {
    const [held] = await this.#holdings("commit", { message });
    assert(held !== undefined && this.txnLocal, "a database decides only local transactions");
    const { transactions } = held;
    const call = { correlationId: message?.correlationId };
    return { txnId: this.txnId, transactions, participants: participantsOf(held), call };
  }

  /** Rolls back because a key may be lost. Resolves only after an earlier commit. */
  async #abortCommit(cause: unknown): Promise<void> {
    // An earlier decision releases the keys too; then report that, not the lost key.
    const wasRolledBack = (await this.recordedState()) === "rollback";
    if ((await this.rollBack()) === "commit") return;
    if (wasRolledBack) throw this.#rolledBackBefore(cause);
    if (!(cause instanceof LockdError) || !cause.outcomeUnknown) throw cause;
    // The renewal's outcome is unknown, but the transaction's is not: nothing is committed.
    const detail = `a key could not be renewed (${cause.message})`;
    throw failure("txn_conflict", `transaction ${this.txnId} was rolled back: ${detail}`, {
      cause,
    });
  }

  async #decide(state: Outcome, options: DecideOptions): Promise<TxnState> {
    const { txnId, txnLocal } = this;
    const { message, msMax } = options;
    const holdings = await this.#holdings(state, options);
    const call = { correlationId: message?.correlationId };
    try {
      const request = { txnId, state, holdings, clock: this.#clock, call, msMax };
      const releaseAll = (rollback: boolean, waitMs: number) => this.#release({ rollback }, waitMs);
      return await (txnLocal ? decideLocal : decideDistributed)({ ...request, releaseAll });
    } catch (error) {
      if (txnLocal) {
        const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
        if (isForbidden && this.hasOwnLeases) return await this.#decideByRelease(state, error);
      } else if (state === "commit" && error instanceof ForbiddenError) {
        return await this.#commitUnchanged(options, error);
      }
      throw error;
    }
  }

  async #holdings(state: Outcome, options: Partial<DecideOptions>): Promise<StoreParticipants[]> {
    const { message, coordinator } = options;
    const stores = await Promise.all(this.heldKeys());
    if (state === "commit" && !this.txnLocal) {
      // On our own island the message's ack can commit, so no changed key is needed there.
      const own = message === undefined ? (stores[0]?.leases ?? []) : [];
      const others = Promise.all(stores.slice(1).flatMap(({ leases }) => leases.map(refreshDirty)));
      await Promise.all(own.map(refreshDirty));
      const canCommitHere = message !== undefined || own.some(({ dirty }) => dirty);
      await (canCommitHere ? within(this.#clock, spareStatusMsMax, others) : others);
    }
    return stores.map((held, index) => {
      if (index > 0) return { ...held, others: [], settlements: [] };
      const others = message ? [{ namespace: message.namespace, key: messageKeyOf(message) }] : [];
      const keys = held.leases.filter((lease) => this.isExpected(lease)).map(expectedOf);
      return {
        ...held,
        transactions: coordinator?.transactions ?? held.transactions,
        others,
        expected: [...keys, ...others],
        settlements: message ? [() => message.ack()] : [],
      };
    });
  }

  /** A read-only or write-only certificate may not decide, but may still release its keys. */
  async #decideByRelease(state: Outcome, refusal: unknown): Promise<TxnState> {
    if (state === "rollback") {
      await this.#release({ rollback: true });
      // A release also succeeds after a commit has ended the lease, so it proves no rollback.
      if (this.#mayHaveCommitted) throw asUnknown(refusal);
      return state;
    }
    // Without `decide`, the release of an unchanged key would leave the messages undecided.
    await this.#release({ decide: true });
    return state;
  }

  /**
   * Commits over islands when our certificate may not decide, and no key has changes whose release
   * would commit. @throws tc_forbidden if there is something to commit, and no coordinator
   */
  async #commitUnchanged(options: DecideOptions, refusal: Error): Promise<TxnState> {
    const recorded = await this.recordedState();
    if (recorded === undefined && !this.hasMessages) {
      await this.#release({});
      return "commit";
    }
    const coordinator = options.coordinator === undefined ? await this.coordinator() : undefined;
    if (coordinator) return await this.#decide("commit", { ...options, coordinator });
    await this.#release({ rollback: true }).catch(() => {});
    if (recorded === "commit" || recorded === "rollback") return recorded;
    const detail =
      "over islands this certificate commits only by releasing a key that it has " +
      "changed; change one, or provide a TC client bundle (lockd tc invite --client NAME " +
      "--coordinator, or client.islands.NAME.tc-bundle)";
    throw failure("tc_forbidden", detail, { cause: refusal });
  }

  /** Releases each key by a call of its own. @throws what release throws, txn_conflict */
  async #release(
    how: Pick<ReleaseRequest, "rollback" | "decide">,
    timeoutMs = rollbackMsMax,
  ): Promise<void> {
    const leases = (await Promise.all(this.heldKeys())).flatMap((held) => held.leases);
    const results = await Promise.allSettled(
      leases.map((lease) => {
        const isChecked = how.decide && this.isExpected(lease);
        const expectedChanges = isChecked ? lease.confirmedChanges : undefined;
        return lease.sendRelease({ ...how, expectedChanges }, { timeoutMs });
      }),
    );
    const failed = results.find((one) => one.status === "rejected");
    if (failed !== undefined) throw failed.reason;
    const isLost = results.some((one) => one.status === "fulfilled" && one.value.lost === true);
    if (isLost && how.rollback !== true) throw this.#rolledBackBefore();
  }

  #rolledBackBefore(cause?: unknown): Error {
    const text = `transaction ${this.txnId} was rolled back before: ${rolledBackBy}`;
    return failure("txn_conflict", text, { cause });
  }
}

interface DecideOptions extends CommitOptions {
  readonly msMax: number;
  /** Decides in place of the client of our own island. */
  readonly coordinator?: Lockd;
}

/** Asks the server whether the key has staged changes. Without a response, assumes that it has. */
async function refreshDirty(lease: HeldLease): Promise<void> {
  lease.dirty = true;
  const signal = AbortSignal.timeout(statusMsMax);
  const status = await lease.keyStatus({ signal }).catch(() => undefined);
  lease.dirty = status?.staged ?? true;
}
