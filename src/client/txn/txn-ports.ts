/** Where islands and databases take part in the transactions of a client. */

import type { KeyAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import type { ExpectedParticipant, Transactions, TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { Message } from "../queue/message.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import type { SubscribeOptions } from "../queue/queue-types.ts";
import type { RecentFailures } from "../retry/recent-failures.ts";
import type { DecisionRequest, Island } from "./own-txn.ts";
import type { TransactionCalls } from "./txn-types.ts";

/** What takes one run of a transaction beyond its own store: the islands of one cluster. */
export interface DistributedRun {
  /** Milliseconds for all attempts of the commit together. */
  readonly commitMsMax: number;
  /** Enqueues that are still looking for their island. The commit waits for them. */
  readonly enqueueLookups: ReadonlySet<Promise<unknown>>;
  /**
   * Await this before anything of the transaction is sent to `lockd`.
   * @throws not_one_cluster unless it is an island of the same cluster as the others
   */
  admit(lockd: Lockd, call: TransportCall): Promise<Island>;
  /** The calls on the island of this name, which the first of them looks up. */
  onNamed(name: string, run: OpenRun): TransactionCalls;
  /**
   * Returns the recorded state, which differs from the requested one after an earlier decision.
   * @throws errors with `outcomeUnknown`, ForbiddenError if nothing could be decided
   */
  decide(decision: DecisionRequest): Promise<TxnState>;
}

/** A run of a transaction, as an island that is found by its name joins it. */
export interface OpenRun {
  /** @throws SessionClosedError once the commit or rollback has begun */
  assertOpen(operation: string): void;
  /** The calls of the transaction on the store of `client`. */
  partOf(client: QueueCalls): TransactionCalls;
}

/** A local transaction on one store, as it is handed to a database that decides it. */
export interface StoreTransaction {
  readonly txnId: string;
  readonly transactions: Pick<Transactions, "decide">;
  /** Absent when recovery finishes the transaction, for which no program waits. */
  readonly failures?: RecentFailures | undefined;
  /** Its keys, the unchanged ones too, and the messages that it has taken. */
  readonly participants?: readonly KeyAddress[];
  /** What the prepare must find in the store. */
  readonly expected?: readonly ExpectedParticipant[] | undefined;
  readonly call?: TransportCall;
}

/** Why a handler did not finish. `failed` is false if that is not the message's fault. */
export interface HandlerFailure {
  readonly failed: boolean;
  readonly error: unknown;
  /** When a message that has not `failed` comes again. Default: at once. */
  readonly delayMs?: number;
}

/** Runs the messages of one worker of a consumer in transactions, one for each message. */
export interface HandlerTransactions {
  /** The transaction of the latest message, which its handler is given. */
  readonly tx: { readonly signal: AbortSignal } | undefined;
  /** True after a failure that the next message would meet too, until that is over. */
  readonly mustPause: boolean;
  /** Dequeues one message at a time, each in a new transaction. */
  messages(queue: string, options: SubscribeOptions, signal: AbortSignal): AsyncGenerator<Message>;
  /**
   * Commits the message's transaction, or after a failure returns the message and rolls back.
   * @throws the reason if the commit fails
   */
  settle(message: Message, failure: HandlerFailure | undefined): Promise<void>;
}
