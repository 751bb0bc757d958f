/** What queues need from transactions. `../transactions/` implements it, one layer above. */
import type { Caller } from "../../api/operations/operation.ts";
import type { View, Write } from "../records/decision.ts";

/** A message, or its state, under the key that stands for it in a transaction. */
export interface ParticipantAddress {
  readonly namespace: string;
  readonly key: string;
  /** The message was enqueued in the transaction. */
  readonly staged?: true;
}

interface JoinRequest {
  readonly addresses: readonly ParticipantAddress[];
  /** The transaction stays open at least until then. */
  readonly expiresAtMs: number;
  /** If a delivery of the transaction expires, the transaction must roll back. */
  readonly sends?: true;
  /** Whether the call says that the transaction is a distributed one. */
  readonly shared?: boolean | undefined;
  /** The participants have joined before, and only extend the deadline. */
  readonly renewal?: boolean | undefined;
  readonly caller?: Caller | undefined;
}

/** How a staged message relates to the transaction that it names. */
type Membership =
  | { readonly kind: "member" }
  | { readonly kind: "rolled back" }
  | { readonly kind: "not a member" }
  /** The transaction committed, but the commit was never applied to this message. */
  | { readonly kind: "missed commit"; readonly decidedAtMs: number };

export interface MessageTransactions {
  readonly joining: {
    /** Wraps every change that calls `joinWrites`. */
    withEnlistment<Result>(change: () => Promise<Result>): Promise<Result>;
    /**
     * Checks that the caller may join the transaction. @throws namespace_forbidden, txn_conflict
     */
    admit(view: View, txnId: string, caller: Caller | undefined): void;
    /** Whether the transaction is a distributed one. */
    isDistributed(view: View, txnId: string, declared: boolean | undefined): boolean;
    /** The writes that add participants to the transaction. @throws txn_conflict */
    joinWrites(view: View, txnId: string, request: JoinRequest): readonly Write[];
    /** Like `joinWrites`, in a write batch of its own. */
    enlist(txnId: string, request: JoinRequest): Promise<void>;
    /**
     * The writes that make a batch conditional on the transaction staying undecided. Undefined if
     * the transaction must be resolved first.
     */
    undecidedGuard(view: View, txnId: string): readonly Write[] | undefined;
    /** @throws txn_conflict if the transaction is decided already */
    participants(txnId: string): Promise<readonly Omit<ParticipantAddress, "staged">[]>;
    membership(txnId: string, address: ParticipantAddress): Promise<Membership>;
  };
  readonly recovery: {
    /** Awaited before a dequeue, so that a message whose ack has committed is not redelivered. */
    beforeDequeue(): Promise<void> | undefined;
  };
  /** Decides the transaction of a delivery that is acked or nacked. @throws txn_conflict */
  settleDelivery(
    txnId: string,
    outcome: "commit" | "rollback",
    request: JoinRequest,
  ): Promise<void>;
  /**
   * Resolves the transaction of an expired delivery. Returns its record if it had been decided, and
   * "in doubt" if the message must not be redelivered yet.
   */
  resolveExpiredDelivery(txnId: string): Promise<object | "in doubt" | undefined>;
}
