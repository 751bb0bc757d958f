/**
 * The SQL of one transaction, and the commit that makes it one with the stores' changes:
 *
 * 1. An outcome row for each participant is written in the open database transaction.
 * 2. Every participant is prepared. From then on it holds its changes until it hears the outcome.
 * 3. The database commits. That is the outcome, and it makes the rows visible.
 * 4. The outcome is reported to the participants. If this program dies first, recovery does it.
 *    Stores commit last, so that no message is delivered before all rows are visible.
 *
 * The rows come first so that whoever finds a prepared participant can wait for their primary keys,
 * and so for the outcome (docs/reference/transactions.md).
 */
import { failure, LockdApiError, LockdError } from "../../../api/errors.ts";
import type { Outcome } from "../../../api/islands.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { updatePauseMs } from "../../../client/retry/backoff.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../../../client/retry/retry.ts";
import { transactionOverError } from "../../../client/txn/transaction-messages.ts";
import type { StoreTransaction } from "../../../client/txn/txn-ports.ts";
import { isRefusedConnection } from "../platform/failures.ts";
import { watchForDeadlocks } from "./deadlocks.ts";
import {
  CommittedWithoutSql,
  CommittedWithoutStore,
  databaseParticipant,
  type Participant,
  participantId,
  soleParticipant,
  storeParticipant,
} from "./participants.ts";
import type { DecidingTransaction, ResourceManager, ResourceTransaction } from "./ports.ts";
import type { Recovery } from "./recovery.ts";

/** Milliseconds for finding out the outcome of a `COMMIT` that has failed. */
const lookUpMsMax = 30_000;

type OpenTransaction = DecidingTransaction<unknown> | ResourceTransaction<unknown>;

/**
 * The caller runs its SQL, and then calls `writeRows` and `commit`. It calls `rollBack` instead of
 * them, or after `writeRows` has failed. The transaction passes through these states:
 *
 * - Unused: `#deciding` is unset, and no connection is taken.
 * - Open: the first `sql` or `sqlOn` has begun the transaction of the deciding database.
 * - Closed to SQL (`#isOver`): new statements are refused, and those in `#running` still finish.
 * - Rows written: `#stores` and `#databases` hold the participants. Nothing is prepared yet.
 * - Committing: `commit` prepares them, and rolls all back if one refuses. Otherwise it sends the
 *   `COMMIT`, and if that fails, looks the outcome up.
 * - Rolled back (`#rollback`): `rollBack` has ended the databases' transactions, or will when the
 *   running statements have ended. It does so only once.
 *
 * These always hold:
 *
 * - The deciding database is begun before any further one.
 * - `mayHaveCommitted` is set before the `COMMIT` is sent, and cleared only if the lookup finds a
 *   rollback. It is also set if a store turns out to have committed without the database.
 * - No store is told to commit while `#databases` has a member. Recovery then finishes the commit.
 */
export class SqlTransaction<Handle> {
  /** True unless it is certain that nothing is committed. */
  mayHaveCommitted = false;
  /**
   * True if the deciding database has refused the connection, so that no statement was sent. A
   * probe may miss that outage, because a full pooler refuses only some logins.
   */
  couldNotBegin = false;
  readonly #recovery: Recovery<Handle>;
  readonly #txnId: string;
  readonly #longestTtlMs: () => number;
  #deciding: Promise<DecidingTransaction<Handle>> | undefined;
  readonly #further = new Map<ResourceManager<unknown>, Promise<ResourceTransaction<unknown>>>();
  /** The functions of `sql` that have not ended. */
  readonly #running = new Set<Promise<unknown>>();
  #stores: readonly Participant[] = [];
  /** The further databases that have not applied the outcome. */
  readonly #databases = new Set<Participant>();
  /** Of the database that has the outcome rows. */
  #fingerprint: string | undefined;
  /** Ends the search for deadlocks; undefined without further databases. */
  #watching: AbortController | undefined;
  /** True once a statement was cancelled to end a deadlock. */
  #hasYielded = false;
  #idCount = 0;
  #isOver = false;
  #rollback: Promise<unknown> | undefined;

  /** `txnId` is the id by which the user knows the transaction. */
  constructor(recovery: Recovery<Handle>, txnId: string, longestTtlMs: () => number) {
    this.#recovery = recovery;
    this.#txnId = txnId;
    this.#longestTtlMs = longestTtlMs;
  }

  /** True once any SQL has been requested. */
  get isBegun(): boolean {
    return this.#deciding !== undefined;
  }

  /** A new id for another store or a further database. */
  nextId(): string {
    this.#idCount += 1;
    return participantId(this.#txnId, this.#idCount);
  }

  /** Runs `work` in the deciding database's transaction, which the first call begins. */
  sql<T>(work: (db: Handle) => T | PromiseLike<T>): Promise<T> {
    return this.#run(() => this.#begin(), work);
  }

  /** As `sql`, in a further database. */
  sqlOn<Other, T>(
    manager: ResourceManager<Other>,
    work: (db: Other) => T | PromiseLike<T>,
  ): Promise<T> {
    const begin = (): Promise<ResourceTransaction<Other>> => {
      // Transactions that took the two connections in opposite orders could exhaust both pools.
      const open = this.#further.get(manager) ?? this.#begin().then(() => this.#beginIn(manager));
      this.#further.set(manager, open);
      return open as Promise<ResourceTransaction<Other>>;
    };
    return this.#run(begin, work);
  }

  /** Refuses further SQL, and waits for what the body did not await. @throws its error */
  async finishStatements(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  /** Step 1. A failure here, such as a violated constraint, leaves the stores untouched. */
  async writeRows(stores: readonly StoreTransaction[]): Promise<void> {
    await this.finishStatements();
    // Deferred constraints may wait for locks too.
    await this.#writeRows(stores).catch(this.#fail);
    this.#watching?.abort();
  }

  async #writeRows(stores: readonly StoreTransaction[]): Promise<void> {
    const { adapter, clock } = this.#recovery;
    const { decider } = adapter;
    for (const [manager, opening] of this.#further) {
      const open = await opening;
      await open.check?.();
      const part = { open, fingerprint: open.fingerprint?.() };
      this.#databases.add(databaseParticipant(manager, decider, this.nextId(), part));
    }
    this.#stores = stores.map((store) => storeParticipant(store, decider, clock));
    if (stores.length + this.#further.size === 0) {
      this.#databases.add(soleParticipant(decider, this.#txnId));
    }
    const deciding = await this.#begin();
    await deciding.prepare([
      ...this.#participants.map(({ rowId }) => rowId),
      ...this.#participants.flatMap(({ fingerprintRowId }) => fingerprintRowId ?? []),
    ]);
    this.#fingerprint = deciding.fingerprint?.();
  }

  /**
   * Steps 2 to 4. It ends the stores' transactions too, whether it succeeds or not.
   * @throws the reason of a rollback; errors with `outcomeUnknown`
   */
  async commit(): Promise<void> {
    const deciding = await this.#begin();
    const prepared = await Promise.allSettled(
      this.#participants.map((one) => one.prepare(this.#fingerprint)),
    );
    const refusal = prepared.find((result) => result.status === "rejected");
    if (refusal !== undefined) {
      await deciding.rollback();
      await this.#each((participant) => participant.abort());
      throw this.#rollbackError(refusal.reason);
    }
    this.mayHaveCommitted = true;
    try {
      await deciding.commit();
    } catch (cause) {
      // Perhaps only the response was lost.
      if ((await this.#lookUpOutcome(cause)) === "commit") return;
      this.mayHaveCommitted = false;
      throw this.#rollbackError(cause);
    }
    await this.#each((participant) => this.#report(participant, "commit"));
  }

  /** Rolls back the databases, but not the stores. Never rejects. */
  async rollBack(): Promise<void> {
    this.#isOver = true;
    this.#watching?.abort();
    const isBusy = this.#running.size > 0;
    const idle = Promise.allSettled(this.#running);
    const end = async (opening: Promise<OpenTransaction> | undefined): Promise<void> => {
      const open = await opening;
      if (isBusy && open?.abandon) return open.abandon();
      // A function that is still running would send its next statement outside the transaction, or
      // into the next one on its connection. So the rollback waits for it, but the caller does not.
      await idle;
      await (open && ("abort" in open ? open.abort() : open.rollback()));
    };
    this.#rollback ??= Promise.allSettled([this.#deciding, ...this.#further.values()].map(end));
    if (!isBusy) await this.#rollback;
  }

  /** True if a database is out of order, or says that another run may succeed. */
  isTransient(error: unknown): boolean {
    if (this.#hasYielded) return true;
    if (error instanceof LockdError && error.code.startsWith("database_")) return true;
    const databases = [this.#recovery.adapter, ...this.#further.keys()];
    return databases.some((database) => database.isTransient?.(error) === true);
  }

  /** True for a serialization failure or a deadlock. */
  isConflict(error: unknown): boolean {
    if (this.#hasYielded) return true;
    const databases = [this.#recovery.adapter, ...this.#further.keys()];
    return databases.some((database) => database.isConflict?.(error) === true);
  }

  get #participants(): readonly Participant[] {
    return [...this.#databases, ...this.#stores];
  }

  #begin(): Promise<DecidingTransaction<Handle>> {
    if (this.#deciding !== undefined) return this.#deciding;
    const { adapter, further, clock } = this.#recovery;
    const databases = [adapter, ...further].flatMap(({ lockWaits }) => lockWaits ?? []);
    if (databases.length > 1) {
      this.#watching = new AbortController();
      const onDeadlock = (): void => {
        this.#hasYielded = true;
      };
      const watch = { txnId: this.#txnId, databases, clock, onDeadlock };
      void watchForDeadlocks(watch, this.#watching.signal);
    }
    this.#deciding = this.#beginIn(adapter);
    this.#deciding.catch((error: unknown) => {
      this.couldNotBegin = isRefusedConnection(error);
    });
    return this.#deciding;
  }

  #beginIn<Open>(database: {
    lockWaits?: object;
    begin(txnId?: string, ttlMs?: number): Open;
  }): Open {
    const txnId = this.#watching && database.lockWaits ? this.#txnId : undefined;
    return database.begin(txnId, this.#longestTtlMs());
  }

  /** The driver says only that a statement was cancelled. */
  readonly #fail = (cause: unknown): never => {
    if (!this.#hasYielded || cause instanceof LockdError) throw cause;
    const detail = `transaction ${this.#txnId} was chosen to end a deadlock between databases`;
    throw failure("txn_conflict", detail, { operation: "sql", cause });
  };

  async #run<Db, T>(
    begin: () => Promise<{ readonly db: Db }>,
    work: (db: Db) => T | PromiseLike<T>,
  ): Promise<T> {
    if (this.#isOver) throw transactionOverError(this.#txnId, "sql");
    const running = begin()
      .then(({ db }) => {
        // The wait for a connection may have outlasted the transaction.
        if (this.#rollback !== undefined) throw transactionOverError(this.#txnId, "sql");
        return work(db);
      })
      .catch(this.#fail);
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }

  /**
   * Runs a step for the further databases, and then for the stores. A failure is only logged,
   * because recovery finishes whatever stays prepared.
   * @throws if a store has ended otherwise than the database
   */
  async #each(step: (participant: Participant) => Promise<unknown>): Promise<void> {
    const results = await Promise.allSettled([...this.#databases].map(step));
    results.push(...(await Promise.allSettled(this.#stores.map(step))));
    for (const result of results) {
      if (result.status === "fulfilled") continue;
      this.mayHaveCommitted ||= result.reason instanceof CommittedWithoutSql;
      if (result.reason instanceof CommittedWithoutSql) throw result.reason;
      if (result.reason instanceof CommittedWithoutStore) throw result.reason;
      const fields = { txn_id: this.#txnId, error: String(result.reason) };
      this.#recovery.logger.warn("client.database.report_failed", fields);
    }
  }

  async #report(participant: Participant, state: Outcome): Promise<Outcome | undefined> {
    // A further database has not committed yet. Recovery tells the stores once it has.
    const mustWait = this.#databases.size > 0 && this.#stores.includes(participant);
    if (state === "commit" && mustWait) return state;
    const outcome = await participant.report(state, this.#fingerprint).catch((error: unknown) => {
      const isLost = state === "commit" && hasCode(error, "txn_not_found", "txn_conflict");
      throw isLost ? new CommittedWithoutStore(participant.rowId, error) : error;
    });
    this.#databases.delete(participant);
    await this.#recovery.forget(participant);
    if (state === "commit" && outcome === "rollback") {
      this.#recovery.logger.warn("client.database.outcomes_differ", { txn_id: participant.rowId });
      throw new CommittedWithoutStore(participant.rowId);
    }
    return outcome;
  }

  /** Finds out the outcome, and reports it to the participants. @throws if it stays unknown */
  async #lookUpOutcome(cause: unknown): Promise<Outcome> {
    const { adapter, clock } = this.#recovery;
    const endMs = clock.monotonicMs() + lookUpMsMax;
    const outcomes = new Set<Outcome | undefined>();
    const policy: RetryPolicy = (error, failures) => {
      const isKnown = outcomes.has("commit") || outcomes.has("rollback");
      const pauseMs = updatePauseMs(failures);
      return isKnown || clock.monotonicMs() + pauseMs >= endMs
        ? giveUp(error)
        : retryAfter(pauseMs);
    };
    await this.#each(async (participant) => {
      const lookUp = (): Promise<Outcome> => adapter.outcome(participant.rowId, this.#fingerprint);
      const state = await retry(lookUp, { clock, policy });
      if (state === "commit") outcomes.add(state);
      outcomes.add(await retry(() => this.#report(participant, state), { clock, policy }));
    });
    if (outcomes.has("commit")) return "commit";
    if (outcomes.has("rollback")) return "rollback";
    const detail =
      `it is not known whether transaction ${this.#txnId} is committed (${reasonOf(cause)}); ` +
      "the next program that reaches the database finishes it";
    throw failure("database_unavailable", detail, {
      operation: "commit",
      outcomeUnknown: true,
      cause,
    });
  }

  /** The error for a transaction that is surely rolled back, although a step may be in doubt. */
  #rollbackError(cause: unknown): unknown {
    const isUnknownId = hasCode(cause, "txn_not_found");
    const isInDoubt = cause instanceof LockdError && cause.outcomeUnknown;
    if (cause instanceof CommittedWithoutSql) this.mayHaveCommitted = true;
    if (this.mayHaveCommitted || !(isInDoubt || isUnknownId)) return cause;
    const detail = `transaction ${this.#txnId} was rolled back: ${reasonOf(cause.cause ?? cause)}`;
    return failure("txn_conflict", detail, { operation: "commit", cause });
  }
}

function hasCode(error: unknown, ...codes: string[]): error is LockdApiError {
  return error instanceof LockdApiError && codes.includes(error.code);
}
