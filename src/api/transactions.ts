/**
 * Everything changed under one transaction id commits or rolls back together. An "island" is one
 * store with its servers, named by its backend hash. A local transaction is decided by its island
 * alone, any other by votes (`islands.ts`).
 */
import type { CallerRights } from "./access.ts";
import type { Decimal, LockdCall } from "./call.ts";

export type TxnState = "pending" | "commit" | "rollback";

export interface TxnParticipant {
  readonly namespace?: string | undefined;
  /** A key, `q/<queue>/msg/<id>` or `q/<queue>/state/<id>`; taken verbatim. */
  readonly key?: string | undefined;
  /** Identifies the participant's store; absent: this store. */
  readonly backendHash?: string | undefined;
  /** Between servers: it is a message that the transaction enqueued, or a state that it changed. */
  readonly staged?: boolean | undefined;
}

export type { CallerRights };

export interface DecideRequest {
  /** The transaction's id, an xid. */
  readonly txnId?: string | undefined;
  /** `pending` (also `prepare`), `commit` or `rollback`; any case. */
  readonly state?: string | undefined;
  /** Added to the recorded participants. */
  readonly participants?: readonly TxnParticipant[] | undefined;
  /** Extends the deadline of a pending transaction; never shortens it. */
  readonly expiresAtUnix?: number | undefined;
  readonly tcTerm?: Decimal | undefined;
  /**
   * True: the transaction concerns this island alone, and a user's certificate may decide it.
   * False: it may span islands. Absent: as this island knows the id; an unknown one may span
   * islands. On a store that no server with `--self` has served, all are local.
   */
  readonly txnLocal?: boolean | undefined;
  /** "1" from a server to its leader, which does not pass the request on. */
  readonly forwarded?: string | undefined;
  /** With `forwarded`: the client whose rights the leader checks against all participants. */
  readonly onBehalfOf?: CallerRights | undefined;
  /** The request is refused by any store but an island of this cluster. */
  readonly clusterId?: string | undefined;
}

/** A decision made elsewhere, to be applied to this store only. */
export interface ApplyRequest extends DecideRequest {
  readonly targetBackendHash?: string | undefined;
}

export interface TxnResult {
  readonly txnId: string;
  /** The recorded state; differs from the requested one if an earlier decision stands. */
  readonly state: TxnState;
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
   * Pending beyond its deadline, decided with participants that have not applied it, or voted on by
   * this island, which has not heard the outcome.
   */
  readonly inDoubt: boolean;
  /** True if votes decide it, because it may span islands. */
  readonly shared?: true | undefined;
  /** These two: only of a shared one that is in doubt. In words, such as "a leader". */
  readonly waitsFor?: string | undefined;
  readonly inDoubtSinceUnix?: number | undefined;
}

/** How many participants have applied the decision, such as `2/3`. */
export function appliedText({ participants }: TxnSummary): string {
  return `${participants.filter(({ applied }) => applied).length}/${participants.length}`;
}

export interface TxnListRequest {
  readonly state?: string | undefined;
  readonly inDoubt?: boolean | undefined;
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

/** Where a shared transaction stands on one island. */
export interface TxnIslandState {
  readonly backendHash: string;
  /** `nothing`: it holds nothing of it; `unknown`: it has not answered, and `error` says why. */
  readonly state: TxnState | "nothing" | "unknown";
  readonly error: string | undefined;
}

/** The detailed state of one transaction. */
export interface TxnExplanation {
  readonly txnId: string;
  readonly state: TxnState;
  /** `recorded`: still in progress; `finished`: only its decision is kept. */
  readonly record: "recorded" | "finished";
  readonly participants: readonly TxnParticipantStory[];
  readonly createdAtUnix: number | undefined;
  readonly decidedAtUnix: number | undefined;
  /** The deadline of a pending transaction; otherwise, until when its decision is kept, or 0. */
  readonly expiresAtUnix: number;
  readonly tcTerm: number;
  /** Human-readable sentences: what happened and what remains to be done. */
  readonly story: readonly string[];
  readonly shared?: true | undefined;
  /** These two: only of a shared one, where there are other islands. In words; absent: nothing. */
  readonly waitsFor?: string | undefined;
  readonly islands?: readonly TxnIslandState[] | undefined;
  /** Of a shared one: the time of the backup, if this store was restored while it was under way. */
  readonly restoredFromUnix?: number | undefined;
}

export interface TxnIdRequest {
  readonly txnId?: string | undefined;
}

export interface ExplainRequest extends TxnIdRequest {
  /** True: if this island does not know the id, no other is asked. */
  readonly txnLocal?: boolean | undefined;
  /** Between islands: only this island's part of the shared transaction, without asking others. */
  readonly clusterId?: string | undefined;
}

export interface ResolveRequest extends TxnIdRequest {
  /** `commit` or `rollback`: what `force` does. */
  readonly state?: string | undefined;
  /** If nobody can tell the outcome, apply `state` on this island alone. */
  readonly force?: boolean | undefined;
}

export interface ResolveResult extends TxnResult {
  /** The state was forced, and other islands may end up with the opposite. */
  readonly heuristic?: true | undefined;
}

export interface Transactions {
  /** Registers or decides a transaction. @throws txn_conflict, tc errors, the first apply error */
  decide(request: DecideRequest, call?: LockdCall): Promise<TxnResult>;
  /** Applies a decision to this store only. @throws txn_not_found, txn_pending, txn_conflict */
  apply(state: "commit" | "rollback", request: ApplyRequest, call?: LockdCall): Promise<TxnResult>;
  /** Finishes a transaction that is decided or has expired. @throws txn_not_found */
  replay(request: TxnIdRequest, call?: LockdCall): Promise<TxnResult>;
  /** Asks for the outcome and follows it. @throws txn_pending, tc_unavailable unless forced */
  resolve(request: ResolveRequest, call?: LockdCall): Promise<ResolveResult>;
  /** Lists recorded transactions in the order of their ids. */
  list(request: TxnListRequest, call?: LockdCall): Promise<TxnListResult>;
  /** Explains a transaction's state and participants, on all islands. @throws txn_not_found */
  explain(request: ExplainRequest, call?: LockdCall): Promise<TxnExplanation>;
}
