/** The library's public types for transactions. */
import type {
  DamagedTxn,
  ResolveResult,
  TxnExplanation,
  TxnResult,
  TxnState,
  TxnSummary,
} from "../../api/transactions.ts";
import type { Call } from "../calls/call-types.ts";
import type { LeaseOptions, LeaseSession } from "../leases/lease-types.ts";
import type {
  DequeueOptions,
  EnqueueOptions,
  EnqueueResult,
  NewMessage,
  Payload,
  QueueMessage,
  StatefulMessage,
} from "../queue/queue-types.ts";

export type { DamagedTxn as TxnDamage, TxnResult as TxnOutcome } from "../../api/transactions.ts";
export type { TxnState };

/** A key or queue message that takes part in a transaction. */
export interface TxnParticipant {
  namespace: string;
  key: string;
  /** Identifies its store (island). Default: the store of the server that is asked. */
  backendHash?: string | undefined;
}

/** Names a transaction to prepare, commit or roll back. */
export interface TxnDecision {
  txnId: string;
  participants?: readonly TxnParticipant[] | undefined;
  /** Postpones the deadline of a pending transaction; never shortens it. */
  expiresAt?: Date | undefined;
  tcTerm?: number | undefined;
  /** As in `AcquireRequest`. */
  txnLocal?: boolean | undefined;
  /**
   * `config.clusterId` of `tc.islands()`. With it, the call succeeds while the leader is down, and
   * an island of another cluster refuses it.
   */
  clusterId?: string | undefined;
}

/** A decision that was made elsewhere. */
export interface TxnApplied extends Omit<TxnDecision, "txnLocal" | "clusterId"> {
  targetBackendHash?: string | undefined;
}

/** A participant, and whether the outcome has been applied to it. */
export interface TxnParticipantInfo {
  readonly namespace: string;
  readonly key: string;
  readonly backendHash?: string;
  readonly applied: boolean;
}

/** One row of `txn.list`. */
export interface TxnInfo extends Pick<TxnSummary, "txnId" | "state" | "inDoubt"> {
  /** True if it may span islands, so that their votes decide it. */
  readonly shared: boolean;
  /** The database that decides it, from the time when it is prepared. */
  readonly decider?: string;
  /** Tells that database from its copies. */
  readonly fingerprint?: string;
  /** What it waits for, in words such as "PostgreSQL shop" or "a leader". */
  readonly waitsFor?: string;
  readonly participants: readonly TxnParticipantInfo[];
  readonly createdAt: Date;
  readonly updatedAt: Date;
  readonly expiresAt: Date;
}

/** One page of `txn.list`. */
export interface TxnPage {
  readonly transactions: readonly TxnInfo[];
  /** Records that cannot be read; listed regardless of the filter. */
  readonly damaged: readonly DamagedTxn[];
  /** Where the next page starts; absent at the end. */
  readonly cursor?: string;
}

/** The result of `txn.explain`. Its `story` is the transaction's history in sentences. */
export interface TxnStory
  extends Pick<TxnExplanation, "txnId" | "state" | "record" | "story">,
    Pick<TxnInfo, "decider" | "fingerprint" | "waitsFor"> {
  readonly participants: readonly (TxnParticipantInfo & {
    /** What its record shows now: staged, leased, clean, other transaction, or gone. */
    readonly now: string;
    readonly owner?: string;
    readonly leaseExpiresAt?: Date;
  })[];
  readonly createdAt?: Date;
  readonly decidedAt?: Date;
  readonly expiresAt: Date;
}

/** Transactions by their ids; most programs want `transaction`. */
export interface TxnApi {
  /** Records participants. @throws LockdConfigError without id, LockdApiError */
  prepare(decision: TxnDecision, options?: Call): Promise<TxnResult>;
  /** Decides and applies. Check the `state` of the result: an earlier decision stands. */
  commit(decision: TxnDecision, options?: Call): Promise<TxnResult>;
  rollback(decision: TxnDecision, options?: Call): Promise<TxnResult>;
  /** Applies a decision only to the store of the server that is asked. */
  applyCommit(request: TxnApplied, options?: Call): Promise<TxnResult>;
  applyRollback(request: TxnApplied, options?: Call): Promise<TxnResult>;
  /** Finishes a transaction that is decided or expired, and returns its state. */
  replay(txnId: string, options?: Call): Promise<TxnResult>;
  /**
   * Asks for the outcome of a distributed transaction, and applies it. If the voters cannot be
   * reached, `force` applies `state` on this island alone, whatever the others do; the result is
   * then `heuristic`. `force` also ends a prepared transaction without its database.
   * @throws txn_pending; tc_unavailable and txn_prepared unless forced
   */
  resolve(
    request: { txnId: string; state: "commit" | "rollback"; force?: boolean | undefined },
    options?: Call,
  ): Promise<ResolveResult>;
  /** Recorded transactions in the order of their ids. */
  list(
    request?: {
      state?: TxnState | undefined;
      inDoubt?: boolean | undefined;
      cursor?: string | undefined;
      limit?: number | undefined;
    },
    options?: Call,
  ): Promise<TxnPage>;
  /** The state, participants and history of one transaction. */
  explain(txnId: string, options?: Call): Promise<TxnStory>;
}

/** Options of `client.transaction`. */
export interface TransactionOptions {
  /** The holder of the keys, as others see it. Default: `<host>-<pid>`. */
  owner?: string | undefined;
  /** Lease time of the keys, ms; they are renewed until the end. Default: 30 000. */
  ttlMs?: number | undefined;
  /**
   * Total time that all acquires may wait for keys, ms. This also ends a deadlock between two
   * transactions. Default: 30 000.
   */
  waitMs?: number | "forever" | "none" | undefined;
  /**
   * How often the body may run again, under a new id, after a failure that surely committed
   * nothing: a wait that timed out, a lost lease, an unavailable server. Default: 0; keep that for
   * a body with side effects. A body that blocked the event loop past its leases is never rerun.
   */
  retries?: number | undefined;
  /**
   * The transaction may span the islands of one cluster (`tx.on`), whose votes decide it. Default:
   * false; it then never waits for another island.
   */
  islands?: boolean | undefined;
}

/** A key with options for its acquire. */
export type TransactionAcquire = { key: string } & Pick<
  LeaseOptions,
  "namespace" | "owner" | "ttlMs" | "waitMs" | "ifNotExists" | "backoff"
>;

/** A key held by a transaction: a session that only the transaction can commit or release. */
export type TransactionKey = Omit<
  LeaseSession,
  | "release"
  | "close"
  | "rollbackOnDispose"
  | "updateAndRelease"
  | "saveAndRelease"
  | typeof Symbol.asyncDispose
>;

/** Options of a dequeue in a transaction. */
export type TransactionDequeue = Partial<
  Pick<DequeueOptions, "namespace" | "owner" | "visibilityMs" | "waitMs">
>;
/** Options of an enqueue in a transaction. */
export type TransactionEnqueue = Omit<EnqueueOptions, "txnId">;
/** A message that appears when its transaction commits. */
export type EnqueuedInTransaction = EnqueueResult;

type OwnEnd = "ack" | "nack" | "defer" | "close" | typeof Symbol.asyncDispose;
/** A message in a transaction: the commit acknowledges it, a rollback gives it back. */
export type TransactionMessage = Omit<QueueMessage, OwnEnd>;
/** A `TransactionMessage` together with its own state. */
export type TransactionStatefulMessage = Omit<StatefulMessage, OwnEnd>;

/** What a transaction does on one island. */
export interface TransactionCalls {
  /**
   * Acquires a key, or returns it if the transaction holds it already. To avoid deadlocks, acquire
   * keys in the same order everywhere, or use `acquireAll`.
   */
  acquire(key: string | TransactionAcquire, options?: Call): Promise<TransactionKey>;
  /**
   * Acquires all of the keys or none, in sorted order so that transactions cannot deadlock. The
   * result is in the order of `keys`.
   */
  acquireAll<const Keys extends readonly (string | TransactionAcquire)[]>(
    keys: Keys,
    options?: Call,
  ): Promise<{ readonly [At in keyof Keys]: TransactionKey }>;
  /**
   * Takes a message, extended until the end; null when none came in time. A rollback gives it back
   * at once and counts no failure, so run jobs by a consumer with `transaction: true` instead.
   */
  dequeue(queue: string, options?: Call<TransactionDequeue>): Promise<TransactionMessage | null>;
  /** As `dequeue`, with the message's state, whose changes are part of the transaction. */
  dequeueWithState(
    queue: string,
    options?: Call<TransactionDequeue>,
  ): Promise<TransactionStatefulMessage | null>;
  /** Sends a message that appears when the transaction commits. */
  enqueue(
    queue: string,
    payload: Payload,
    options?: Call<TransactionEnqueue>,
  ): Promise<EnqueuedInTransaction>;
  /**
   * As `enqueue` for each message in order, but up to 250 in one write. A transaction has at most
   * 1,000 messages and changed keys. If the call fails and may have staged some of the messages,
   * the transaction can no longer commit.
   * @example await tx.enqueueMany("mails", users.map((user) => ({ payload: user })));
   */
  enqueueMany(
    queue: string,
    messages: readonly NewMessage[],
    options?: Call<TransactionEnqueue>,
  ): Promise<EnqueuedInTransaction[]>;
}
