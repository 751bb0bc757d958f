/**
 * The port for distributed transactions, with one part for each file that uses it. This folder
 * decides only local transactions. It stores a distributed one in the same records, and applies its
 * outcome in the same way, but leaves the decision to this port.
 *
 * `features/islands/engine/commit` implements the port by Paxos. `local-only.ts` implements it for
 * an engine without that feature, by refusing.
 */
import type { Caller } from "../../api/access.ts";
import type { View } from "../records/decision.ts";
import type {
  DurableDecision,
  Notify,
  OutcomeApplier,
  TxnStatus,
} from "./apply/outcome-applier.ts";
import type {
  DecisionRecorder,
  DecisionRequest,
  OutcomeRequest,
} from "./decide/decision-recorder.ts";
import type { TxnServices } from "./dependencies.ts";
import type { Participant, StoredTxn, TxnRecord } from "./txn-record.ts";
import type { ClusterRole, LeasedTxns, TxnScope } from "./txn-scope.ts";

export interface DistributedCommit {
  readonly joins: DistributedJoins;
  readonly outcomes: DistributedOutcomes;
  readonly recovery: DistributedRecovery;
  /** The leader's term, for log lines: 0 without a leader, undefined unless this is an island. */
  term(): number | undefined;
  /** Ends all calls to other islands; idempotent. */
  stop(): Promise<void>;
}

/** What an implementation builds on. */
export interface LocalLayers extends TxnServices {
  readonly leased: LeasedTxns;
  readonly scope: TxnScope;
  readonly recorder: DecisionRecorder;
  readonly applier: OutcomeApplier;
}

/** For `joining.ts`. A method that takes a `View` runs inside the change that joins. */
export interface DistributedJoins {
  roleOfStore(view: View): ClusterRole;
  /** @throws txn_conflict if another island has minted the id, and so commits its lease alone */
  refuseForeignId(view: View, txnId: string): void;
  /** Why nothing may join a distributed transaction any more; undefined while it is open. */
  closedError(view: View, txnId: string): Error | undefined;
  /** @throws unless this store may take part in the distributed transaction, or does already */
  checkTakesPart(view: View, txnId: string, stored: StoredTxn): void;
  /** The participants on other islands, as far as they are known here. */
  enlisted(txnId: string): readonly Participant[];
  /** Runs a change, and runs it again after enlisting if it has failed `requireEnlisted`. */
  withEnlistment<Result>(change: () => Promise<Result>): Promise<Result>;
  /** @throws unless the coordinator has allowed this caller to add these participants */
  requireEnlisted(record: TxnRecord & Pick<DecisionRequest, "caller">): void;
  /** Tells the coordinator of the deadline of a record that was just written. Never throws. */
  extendLater(record: TxnRecord): void;
}

/**
 * For `route/router.ts`. The outcome may be the opposite of the requested one. After a rejection it
 * is unknown, and all that is staged must be kept. All but `notify` throw the tc_* errors.
 */
export interface DistributedOutcomes {
  /** For a client. The decision is durable here, and may have yet to be applied. */
  decide(request: DecisionRequest): Promise<DurableDecision>;
  /** For a call that needs any outcome, to free a key or a message. Applies the outcome too. */
  resolve(request: OutcomeRequest): Promise<TxnStatus>;
  /** As `resolve`, after this store's deadline. The state is "pending" if another one is later. */
  expire(
    request: OutcomeRequest,
    apply: (decision: DurableDecision) => Promise<TxnStatus>,
  ): Promise<TxnStatus>;
  readonly notify: Notify;
}

/** For `recovery.ts`. */
export interface DistributedRecovery {
  /** True if the implementation ends undecided transactions by itself, and warns of them. */
  readonly hasResolver: boolean;
  /** Applies the voters' outcome, if it is new here. Does nothing for a local transaction. */
  catchUp(txnId: string, caller?: Caller): Promise<void>;
  /** The hashes of the islands for which no outcome waits any more. */
  removedIslands(): Promise<readonly string[]>;
  /** Records an outcome that an operator has forced on this store. */
  recordForced(request: OutcomeRequest): Promise<DurableDecision>;
}
