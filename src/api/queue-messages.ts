/** The requests and results of a message's way through a queue: enqueue, delivery, settlement. */

import type { BodyOut } from "./bodies.ts";
import type { Decimal } from "./call.ts";
import type { Exact } from "./exact-seconds.ts";
import type { ExpectedChanges } from "./keys.ts";
import type { ExpectedParticipant } from "./transactions.ts";

export interface QueueAddress {
  readonly namespace?: string | undefined;
  readonly queue?: string | undefined;
}

export interface EnqueueRequest extends QueueAddress, Exact {
  readonly delaySeconds?: number | undefined;
  /** Lease time of a delivery, unless the consumer sets one; <= 0 or absent: the server's. */
  readonly visibilityTimeoutSeconds?: number | undefined;
  /** How long the message may stay in the queue; <= 0 or absent: for ever. */
  readonly ttlSeconds?: number | undefined;
  /** Failures after which the message becomes a dead letter; <= 0 or absent: 5. */
  readonly maxAttempts?: number | undefined;
  readonly attributes?: Readonly<Record<string, unknown>> | undefined;
  readonly payloadContentType?: string | undefined;
  /** Maximum number of deliveries, however they end; <= 0 or absent: no limit. */
  readonly maxDeliveries?: number | undefined;
  /** -100 to 100; among ready messages, higher priorities come first. Default 0. */
  readonly priority?: number | undefined;
  /** Messages of one group are delivered one at a time, strictly in order. */
  readonly group?: string | undefined;
  /** A second enqueue with the same key within the window returns the first message. */
  readonly dedupeKey?: string | undefined;
  /** Seconds for which the dedupe key is remembered; default 300. */
  readonly dedupeWindowSeconds?: number | undefined;
  /**
   * Names the message where it comes from, such as a row of an outbox. For an hour,
   * another enqueue into the queue with this id is a duplicate, whatever became of the first. It is
   * independent of the dedupe key, and not allowed in a transaction.
   */
  readonly sourceId?: string | undefined;
  /** While a message with this key waits or runs, an enqueue adds nothing and returns that one. */
  readonly unique?: string | undefined;
  /**
   * With `unique`: a waiting message takes this payload and these options. A running one gets a
   * successor, which waits for it.
   */
  readonly replace?: boolean | undefined;
  /** Id (an xid) of a transaction; the message appears when that commits. */
  readonly txnId?: string | undefined;
  /** See `DecideRequest.txnLocal`. */
  readonly txnLocal?: boolean | undefined;
}

/** Fields common to live messages and dead letters. */
export interface CountedMessage {
  readonly messageId: string;
  /** Deliveries so far, including the current one. */
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly failureAttempts: number;
  readonly payloadBytes: number;
  readonly correlationId: string;
}

interface LiveMessage extends CountedMessage {
  readonly namespace: string;
  readonly queue: string;
  readonly notVisibleUntilUnix: number;
  readonly visibilityTimeoutSeconds: number;
}

interface ExactVisibility {
  /** The lease time of the delivery, if the request was `exact`. */
  readonly visibilityMs?: number | undefined;
  /** When the delivery's lease ends, if the request was `exact`. */
  readonly leaseExpiresAtMs?: number | undefined;
}

export interface EnqueueResult extends LiveMessage {
  /**
   * True if the dedupe key or source id was seen before, or the unique key is taken; `messageId` is
   * then the earlier message's.
   */
  readonly duplicate: boolean;
  /** Only if nothing was added because of the unique key: whether its message took the payload. */
  readonly replaced?: boolean | undefined;
  /** The transaction that must commit before the message appears; absent: already enqueued. */
  readonly txnId?: string | undefined;
}

export type EnqueueManyResult = { readonly messages: readonly EnqueueResult[] };

export interface DequeueRequest extends QueueAddress, Exact {
  readonly owner?: string | undefined;
  readonly txnId?: string | undefined;
  /** See `DecideRequest.txnLocal`. */
  readonly txnLocal?: boolean | undefined;
  /**
   * Binds the transaction to the delivery: if the message's lease expires, the transaction is
   * rolled back before the message is redelivered, and a later commit returns `rollback`. A
   * transaction that enqueues messages is always bound.
   */
  readonly txnBound?: boolean | undefined;
  readonly visibilityTimeoutSeconds?: number | undefined;
  /** How long to wait for a message. < 0: do not wait; 0 or absent: for ever; > 0: at most this. */
  readonly waitSeconds?: number | undefined;
  /** Messages per response, or unsettled messages of a subscription; 1 to 64. */
  readonly pageSize?: number | undefined;
  readonly startAfter?: string | undefined;
  /** Deliver each message together with the lease of its workflow state. */
  readonly withState?: boolean | undefined;
}

/** The lease of a message's workflow state, key `q/<queue>/state/<messageId>`. */
export interface DeliveredState {
  readonly etag: string;
  readonly leaseId: string;
  readonly leaseExpiresAtUnix: number;
  readonly fencingToken: number;
  readonly txnId: string;
}

/** A message that is leased to a consumer. */
export interface Delivery extends LiveMessage, ExactVisibility {
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly payloadContentType: string;
  readonly leaseId: string;
  readonly leaseExpiresAtUnix: number;
  readonly fencingToken: number;
  readonly txnId: string;
  readonly metaEtag: string;
  readonly state: DeliveredState | undefined;
  /** Set if the queue keeps outcomes, so that a result is worth sending. */
  readonly keepsResult?: true | undefined;
  /** Read or close it before requesting the next delivery of the same stream. */
  readonly payload: BodyOut;
}

/** A stream of deliveries; ends on a server drain, or on an empty queue if it does not wait. */
export interface DeliveryStream extends AsyncIterable<Delivery> {
  /** Stops the stream; messages already handed out stay leased. Idempotent. */
  close(): Promise<void>;
}

/** Identifies a delivery by the values that it came with. */
export interface MessageAddress extends QueueAddress {
  readonly messageId?: string | undefined;
  readonly leaseId?: string | undefined;
  readonly fencingToken?: Decimal | undefined;
  /** The delivery's transaction; may be omitted. */
  readonly txnId?: string | undefined;
  readonly metaEtag?: string | undefined;
  readonly stateLeaseId?: string | undefined;
  readonly stateFencingToken?: Decimal | undefined;
}

/** What a consumer says about the result of its job. */
export interface GivenResult {
  /** Up to 64 KiB of JSON, kept if the queue keeps outcomes. */
  readonly result?: unknown;
  /** In place of `result`: why the consumer could not send it. The outcome keeps this reason. */
  readonly droppedResult?: string | undefined;
}

export interface AckRequest extends MessageAddress, GivenResult {
  /** The ack rolls its local transaction back if the store has lost any of these. */
  readonly expected?: readonly ExpectedParticipant[] | undefined;
  readonly stateEtag?: string | undefined;
}

export interface AckResult {
  readonly acked: true;
  /** The result was too large, or the store had no room for it. The job is done without one. */
  readonly resultDropped?: true | undefined;
  readonly correlationId: string;
}

export interface AckManyResult {
  /** The next deliveries, each with the position of the ack that asked for it. */
  readonly next: readonly { readonly index: number; readonly delivery: Delivery }[];
  /** The store had no room for the results. The jobs are done without them. */
  readonly resultsDropped?: true | undefined;
}

export interface NackRequest
  extends Omit<AckRequest, keyof GivenResult | "expected">,
    ExpectedChanges,
    Exact {
  readonly delaySeconds?: number | undefined;
  /**
   * `failure` (default) counts towards `maxAttempts`, `defer` does not. `permanent` is a failure
   * that makes a dead letter at once. `unseen` undoes a delivery that no handler has seen. The last
   * two ignore the delay.
   */
  readonly intent?: string | undefined;
  /** Any JSON value; not allowed with `defer` or `unseen`. */
  readonly lastError?: unknown;
}

export interface NackResult {
  readonly requeued: true;
  /** The message's TTL ends before its next attempt. */
  readonly expiresFirst?: true | undefined;
  readonly metaEtag: string;
  readonly correlationId: string;
}

/** A result is for a delivery that the commit of its transaction will ack. */
export interface ExtendRequest extends MessageAddress, GivenResult, Exact {
  /** Seconds from now; <= 0 or absent: the delivery's visibility timeout. */
  readonly extendBySeconds?: number | undefined;
  /** Up to 1 KiB of JSON, which is shown with the message until this delivery ends. */
  readonly progress?: unknown;
}

export interface ExtendResult extends ExactVisibility {
  readonly leaseExpiresAtUnix: number;
  readonly visibilityTimeoutSeconds: number;
  readonly metaEtag: string;
  readonly stateLeaseExpiresAtUnix: number | undefined;
  /** The store had no room for the result. The lease is extended without one. */
  readonly resultDropped?: true | undefined;
  /** Why the progress was not stored. The lease is extended all the same. */
  readonly droppedProgress?: string | undefined;
  readonly correlationId: string;
}
