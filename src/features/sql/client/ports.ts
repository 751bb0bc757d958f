/**
 * What lockd needs from a database that takes part in its transactions. One database decides each
 * transaction (`DatabaseAdapter`); any further ones follow it by two-phase commit
 * (`ResourceManager`). Only the program that holds their connections talks to them.
 */
import type { Outcome } from "../../../api/islands.ts";
import type { TxnResult } from "../../../api/transactions.ts";

/**
 * A database whose own commit decides a transaction. It keeps a table of outcome rows, with the id
 * as the primary key. A row is never changed. Ids are up to 160 visible ASCII characters.
 *
 * A method rejects with the code `database_unavailable` if the database cannot be reached.
 */
export interface DatabaseAdapter<Handle> {
  /** Names this database and no other, in 1 to 128 visible ASCII characters. */
  readonly decider: string;
  /**
   * Begins a database transaction on a connection of its own. `txnId` is for `lockWaits`. `ttlMs`
   * is the longest TTL of its leases: a shorter loss of the network should not end it.
   */
  begin(txnId?: string, ttlMs?: number): Promise<DecidingTransaction<Handle>>;
  /**
   * Waits until any open transaction that has written the id's row has ended, durably inserts the
   * row `rollback` unless there is one, and returns the row's state. It rejects while it cannot
   * tell, and if the connection leads to a standby or to a database other than `decider`.
   */
  outcome(txnId: string, fingerprint?: string): Promise<Outcome>;
  /** A page of the committed rows whose ids follow `after`, in byte order; empty at the end. */
  rows(after?: string, fingerprint?: string): Promise<readonly OutcomeRow[]>;
  /**
   * Tells the database from a copy that has the same `decider`, in 1 to 128 visible ASCII
   * characters. If `outcome` or `rows` is given another fingerprint than that of the database which
   * runs its statement, it writes nothing, and rejects with the code `database_mismatch`.
   */
  fingerprint?(): Promise<string>;
  /** Deletes these rows. A row that is absent is no error. */
  forget(txnIds: readonly string[]): Promise<void>;
  /**
   * True if a transaction that failed with this error may succeed when it is run again: after a
   * serialization failure, a deadlock or a lost connection.
   */
  isTransient?(error: unknown): boolean;
  /**
   * True only for a serialization failure or a deadlock, which says nothing against the database.
   */
  isConflict?(error: unknown): boolean;
  /** Without it, a deadlock between this database and a further one is not found. */
  readonly lockWaits?: LockWaits;
}

/** Shows and ends the waits for locks in one database. */
export interface LockWaits {
  list(): Promise<readonly LockWait[]>;
  /** Makes the statement fail with which this transaction waits here, if there is one. */
  cancel(txnId: string): Promise<void>;
}

/**
 * Each name is the `txnId` that `begin` was given. Any other session has a name that begins with
 * `#`, and that no session of another database has.
 */
export interface LockWait {
  readonly waiter: string;
  readonly holder: string;
}

/** An open transaction of the deciding database. `commit` or `rollback` is called exactly once. */
export interface DecidingTransaction<Handle> {
  /** What the program runs its statements on. */
  readonly db: Handle;
  /**
   * Inserts the row `commit` for each id, makes the transaction's commit synchronous, and has the
   * database end the transaction after 30 s of silence. It rejects if a statement has failed
   * before, if the program has ended the transaction itself, or if the database is not `decider`.
   */
  prepare(txnIds: readonly string[]): Promise<void>;
  /** The fingerprint of the database in which `prepare` has inserted the rows. */
  fingerprint?(): string | undefined;
  /** Resolves only if the commit is durable. After a rejection, lockd asks for the outcome. */
  commit(): Promise<void>;
  /** Ends the transaction, or else closes its connection. It never rejects. */
  rollback(): Promise<void>;
  /**
   * Replaces `rollback` while the program may still be using `db`: ends the transaction at once,
   * and makes every later statement fail. Without it, the rollback waits for the program.
   */
  abandon?: (() => void) | undefined;
}

/** The outcome that the deciding database has recorded for one participant of a transaction. */
export interface OutcomeRow {
  readonly txnId: string;
  readonly state: Outcome;
}

/**
 * A further database, which takes part by two-phase commit as in XA. It names a prepared
 * transaction by the deciding database and an id of 20 characters.
 *
 * A method rejects with the code `database_unavailable` if the database cannot be reached.
 */
export interface ResourceManager<Handle> {
  /** Names this database and no other, in 1 to 128 visible ASCII characters. */
  readonly name: string;
  /** As in `DatabaseAdapter`. */
  begin(txnId?: string, ttlMs?: number): Promise<ResourceTransaction<Handle>>;
  /**
   * Durably commits a prepared transaction. One that is absent from this database is no error,
   * unless `fingerprint` is given and is not this database's: that is a `database_mismatch`.
   */
  commit(decider: string, txnId: string, fingerprint?: string): Promise<void>;
  /** Rolls a prepared transaction back. One that is absent from this database is no error. */
  rollback(decider: string, txnId: string): Promise<void>;
  /** The ids of all transactions that are prepared here and wait for `decider`. */
  prepared(decider: string): Promise<readonly string[]>;
  /**
   * False if the transaction was prepared with another fingerprint of its decider, and undefined if
   * it is not prepared. Without this method, a copy of the deciding database can decide it.
   */
  isPreparedFor?(decider: string, txnId: string, fingerprint: string): Promise<boolean | undefined>;
  /** These three are as in `DatabaseAdapter`. */
  isTransient?(error: unknown): boolean;
  isConflict?(error: unknown): boolean;
  readonly lockWaits?: LockWaits;
}

/** An open transaction of a resource manager. `prepare` or `abort` is called exactly once. */
export interface ResourceTransaction<Handle> {
  /** What the program runs its statements on. */
  readonly db: Handle;
  /**
   * Resolves only if the transaction is durably prepared, so that its commit cannot fail any more.
   * The connection is given up in either case. After a rejection it may be prepared or not.
   * `fingerprint` is the decider's, for `isPreparedFor`.
   */
  prepare(decider: string, txnId: string, fingerprint?: string): Promise<void>;
  /** Ends the transaction, or else closes its connection. It never rejects. */
  abort(): Promise<void>;
  /** As in `DecidingTransaction`, in place of `abort`. */
  abandon?: (() => void) | undefined;
  /**
   * Called before `prepare`. It finds errors such as a violated deferred constraint while a
   * consumer can still count them against its message.
   */
  check?(): Promise<void>;
  /** The fingerprint of this database, as `check` has found it. lockd passes it to `commit`. */
  fingerprint?(): string | undefined;
}

/** What one pass of recovery has done with the transactions that waited for a database. */
export interface SettleResult {
  /** Those that it has finished, with their outcomes. */
  readonly settled: readonly TxnResult[];
  /** Those that still wait, for example because their program is running. */
  readonly unsettled: readonly { readonly txnId: string; readonly error: unknown }[];
  /** Present if messages of `enqueue` stay in the outbox, also those for other stores. */
  readonly outbox?: { readonly left: readonly LeftMessages[] };
}

/** The messages in the outbox that are for one store, and that stay for one reason. */
export interface LeftMessages {
  /** The id of that store, or its address. */
  readonly store: string;
  /** `refused` messages are set aside, and `copied` ones were restored from a dump. */
  readonly state: "waiting" | "refused" | "copied";
  readonly count: number;
  /** What they are, and what to do about them. */
  readonly detail: string;
}
