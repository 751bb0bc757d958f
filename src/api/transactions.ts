/**
 * Everything changed under one transaction id commits or rolls back together. An island is one
 * store with its servers, named by its backend hash. A local transaction is decided by its island
 * alone, a distributed one by votes (`islands.ts`).
 */
import type { CallerRights } from "./access.ts";
import type { Decimal, LockdCall } from "./call.ts";

/** A transaction is pending until it is committed or rolled back. */
export type TxnState = "pending" | "commit" | "rollback";

export interface TxnParticipant {
  readonly namespace?: string | undefined;
  /** A key, `q/<queue>/msg/<id>` or `q/<queue>/state/<id>`; taken verbatim. */
  readonly key?: string | undefined;
  /** Identifies the participant's store; absent: this store. */
  readonly backendHash?: string | undefined;
  /**
   * Between servers: true for a message that the transaction enqueued or a state that it changed.
   */
  readonly staged?: boolean | undefined;
}

/** A key or message that the caller knows to be part of its transaction. */
export interface ExpectedParticipant {
  readonly namespace: string;
  /** A key as it is stored, or `q/<queue>/msg/<id>`. */
  readonly key: string;
  /** For a key: how many changes were confirmed. With 0, it only has to be held. */
  readonly changes?: number | undefined;
  /** For a key without changes: its lease, whose holder may have released it. */
  readonly leaseId?: string | undefined;
}

export interface DecideRequest {
  /** The transaction's id, an xid. */
  readonly txnId?: string | undefined;
  /** `pending` (also `prepare`), `commit` or `rollback`; any case. */
  readonly state?: string | undefined;
  /** Added to the recorded participants. */
  readonly participants?: readonly TxnParticipant[] | undefined;
  /**
   * For the commit or prepare of a local transaction, which is rolled back if the store has lost
   * any of these.
   */
  readonly expected?: readonly ExpectedParticipant[] | undefined;
  /** Extends the deadline of a pending transaction; never shortens it. */
  readonly expiresAtUnix?: number | undefined;
  readonly tcTerm?: Decimal | undefined;
  /**
   * True: the transaction is local to this island, and a user's certificate may decide it. False:
   * it may be distributed. Absent: as this island has recorded it; an unknown id may be
   * distributed. On a store that no server with `--self` has served, all transactions are local.
   */
  readonly txnLocal?: boolean | undefined;
  /**
   * The database whose commit decides this local transaction. With `pending`, the request prepares
   * the transaction. With `commit` or `rollback`, it reports what the database has decided.
   */
  readonly decider?: string | undefined;
  /**
   * With `decider`: tells that database from its copies. A prepare records it, and a report with
   * another one is refused.
   */
  readonly fingerprint?: string | undefined;
  /** "1" if a server forwards the request to the leader, which then does not forward it again. */
  readonly forwarded?: string | undefined;
  /** With `forwarded`: the client whose rights the leader checks against all participants. */
  readonly onBehalfOf?: CallerRights | undefined;
  /** If set, only an island of this cluster accepts the request. */
  readonly clusterId?: string | undefined;
}

/** A decision made elsewhere, to be applied to this store only. */
export interface ApplyRequest extends Omit<DecideRequest, "decider" | "fingerprint" | "expected"> {
  readonly targetBackendHash?: string | undefined;
}

/** A transaction's id and its state after the call. */
export interface TxnResult {
  readonly txnId: string;
  /** The recorded state; differs from the requested one if an earlier decision stands. */
  readonly state: TxnState;
  /** Repeats the request's `decider`. */
  readonly decider?: string | undefined;
  /** Between servers, while it is pending: the latest deadline that the leader knows. */
  readonly expiresAtUnix?: number | undefined;
}

export interface TxnParticipantStatus {
  readonly namespace: string;
  readonly key: string;
  readonly backendHash: string;
  readonly applied: boolean;
}

/** A transaction as it is recorded. */
export interface TxnSummary {
  readonly txnId: string;
  readonly state: TxnState;
  readonly participants: readonly TxnParticipantStatus[];
  readonly createdAtUnix: number;
  readonly updatedAtUnix: number;
  readonly expiresAtUnix: number;
  readonly tcTerm: number;
  /**
   * True if the transaction is pending beyond its deadline, is prepared for more than 10 s, is
   * decided but not applied on all participants, or was voted on by this island, which has not
   * learned the outcome.
   */
  readonly inDoubt: boolean;
  /** The database that decides it, from the time when it is prepared. */
  readonly decider?: string | undefined;
  /** Tells that database from its copies; absent if the prepare named none. */
  readonly fingerprint?: string | undefined;
  /** True for a distributed transaction, which votes decide. */
  readonly shared?: true | undefined;
  /**
   * What a prepared transaction waits for, or a distributed one that is in doubt, in words such as
   * "PostgreSQL shop" or "a leader".
   */
  readonly waitsFor?: string | undefined;
  /** Only a prepared or distributed transaction that is in doubt has this. */
  readonly inDoubtSinceUnix?: number | undefined;
}

/** How many participants have applied the decision, such as `2/3`. */
export function appliedText({ participants }: TxnSummary): string {
  return `${participants.filter(({ applied }) => applied).length}/${participants.length}`;
}

export interface TxnListRequest {
  readonly state?: string | undefined;
  readonly inDoubt?: boolean | undefined;
  /** Lists only the prepared transactions that wait for this database, and that one may decide. */
  readonly decider?: string | undefined;
  readonly cursor?: string | undefined;
  /** 1 to 1000; default 100. */
  readonly limit?: number | undefined;
}

/** A recorded transaction that cannot be read; it is left as it is. */
export interface DamagedTxn {
  readonly txnId: string;
  /** What is wrong with its record. */
  readonly detail: string;
}

export interface TxnListResult {
  readonly transactions: readonly TxnSummary[];
  /** Unreadable records, listed regardless of the filter; they count towards the limit. */
  readonly damaged: readonly DamagedTxn[];
  readonly cursor: string | undefined;
}

/** A participant and its current condition. */
export interface TxnParticipantStory extends TxnParticipantStatus {
  /**
   * The condition of its record: `staged`, `leased`, `clean`, `other transaction` or `gone`;
   * `elsewhere` if it is in another store, which has not described it.
   */
  readonly now: string;
  readonly owner: string | undefined;
  readonly leaseExpiresAtUnix: number | undefined;
  readonly fencingToken: number | undefined;
}

/** The state of a distributed transaction on one island. */
export interface TxnIslandState {
  readonly backendHash: string;
  /** `nothing`: the island has no part of it; `unknown`: no response, and `error` says why. */
  readonly state: TxnState | "nothing" | "unknown";
  readonly error: string | undefined;
}

/** The detailed state of one transaction. */
export interface TxnExplanation {
  readonly txnId: string;
  readonly state: TxnState;
  /** `recorded`: still in progress; `finished`: only its outcome is retained. */
  readonly record: "recorded" | "finished";
  readonly participants: readonly TxnParticipantStory[];
  readonly createdAtUnix: number | undefined;
  readonly decidedAtUnix: number | undefined;
  /** The deadline of a pending transaction; otherwise, until when its outcome is retained, or 0. */
  readonly expiresAtUnix: number;
  readonly tcTerm: number;
  /** Human-readable sentences: what happened and what remains to be done. */
  readonly story: readonly string[];
  readonly shared?: true | undefined;
  /** The database that decides it, from the time when it is prepared. */
  readonly decider?: string | undefined;
  /** Tells that database from its copies; absent once the transaction is finished. */
  readonly fingerprint?: string | undefined;
  /**
   * What a prepared or distributed transaction waits for, in words; absent: nothing. A distributed
   * one has this and `islands` only if the cluster has other islands.
   */
  readonly waitsFor?: string | undefined;
  readonly islands?: readonly TxnIslandState[] | undefined;
  /** If this store was restored during a distributed transaction: the time of the backup. */
  readonly restoredFromUnix?: number | undefined;
}

export interface TxnIdRequest {
  readonly txnId?: string | undefined;
}

export interface ExplainRequest extends TxnIdRequest {
  /** True: do not ask other islands if this one does not know the id. */
  readonly txnLocal?: boolean | undefined;
  /** Between islands: return only this island's part of the transaction, without asking others. */
  readonly clusterId?: string | undefined;
}

export interface ResolveRequest extends TxnIdRequest {
  /** The outcome that `force` applies: `commit` or `rollback`. */
  readonly state?: string | undefined;
  /** If the outcome cannot be found out, or is a database's, apply `state` on this island alone. */
  readonly force?: boolean | undefined;
}

export interface ResolveResult extends TxnResult {
  /** The outcome was forced, and other islands or the database may have the opposite one. */
  readonly heuristic?: true | undefined;
}

export interface Transactions {
  /** Registers or decides a transaction. @throws txn_conflict, tc errors, the first apply error */
  decide(request: DecideRequest, call?: LockdCall): Promise<TxnResult>;
  /** Applies a decision to this store only. @throws txn_not_found, txn_pending, txn_conflict */
  apply(state: "commit" | "rollback", request: ApplyRequest, call?: LockdCall): Promise<TxnResult>;
  /** Finishes a transaction that is decided or has expired. @throws txn_not_found */
  replay(request: TxnIdRequest, call?: LockdCall): Promise<TxnResult>;
  /** Finds out the outcome and applies it. @throws txn_pending, tc_unavailable unless forced */
  resolve(request: ResolveRequest, call?: LockdCall): Promise<ResolveResult>;
  /** Lists recorded transactions in the order of their ids. */
  list(request: TxnListRequest, call?: LockdCall): Promise<TxnListResult>;
  /** Explains a transaction's state and participants, on all islands. @throws txn_not_found */
  explain(request: ExplainRequest, call?: LockdCall): Promise<TxnExplanation>;
}
