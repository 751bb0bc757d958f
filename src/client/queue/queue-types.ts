/** The library's public types for queues. Durations are milliseconds. */

import type { QueueActivity } from "../../api/queue-workers.ts";
import type * as protocol from "../../api/queues.ts";
import type { BodyInput, Call, OnceBody } from "../calls/call-types.ts";
import type { StateAccess } from "../leases/lease-types.ts";

/**
 * What a message carries. Text, bytes and streams are sent as they are, and `null` is empty. A
 * plain object or an array is sent as JSON, by default with the type `application/json`.
 */
export type Payload = BodyInput | object | null;

/** When and how often a message is delivered, and what it carries besides its payload. */
export interface EnqueueOptions {
  namespace?: string | undefined;
  /** Delay before the first delivery. */
  delayMs?: number | undefined;
  /** Lease time of a delivery, unless the consumer sets its own. */
  visibilityMs?: number | undefined;
  /** The message is deleted if not consumed within this time. Default: never. */
  ttlMs?: number | undefined;
  /** Failed deliveries after which the message becomes a dead letter. Default: 5. */
  maxAttempts?: number | undefined;
  attributes?: Record<string, unknown> | undefined;
  contentType?: string | undefined;
  /** Limit on all deliveries, including deferred and crashed ones; 0 for none. Default: 100. */
  maxDeliveries?: number | undefined;
  /** -100 to 100; among the messages that are due, higher ones are delivered first. */
  priority?: number | undefined;
  /** Messages of a group are delivered one at a time, in order. */
  group?: string | undefined;
  /**
   * A second enqueue with the same key within the window returns the first message. By default the
   * library generates a key for payloads that it can resend, so that it can safely retry an enqueue
   * whose response was lost. `false`: no key and no such retry.
   */
  dedupeKey?: string | false | undefined;
  /** How long the key is remembered. Default for a key that you set: 300 000. */
  dedupeWindowMs?: number | undefined;
  /**
   * While a message with this key waits or runs, an enqueue adds nothing and returns that message.
   * In a transaction, the commit decides, and the result describes the staged message.
   */
  unique?: string | undefined;
  /**
   * With `unique`: a waiting message takes the new payload and options, and its delay starts again.
   * A running one gets one successor, which waits for it.
   */
  replace?: boolean | undefined;
  /** The message appears when this transaction commits, and never when it is rolled back. */
  txnId?: string | undefined;
  /** As in `AcquireRequest`. */
  txnLocal?: boolean | undefined;
}

/** A message of `enqueueMany`: its payload, and the options in which it differs from the call. */
export interface NewMessage extends Omit<EnqueueOptions, "namespace" | "txnId" | "txnLocal"> {
  payload: Payload;
}

/** Fields that are the same as in the protocol. */
type CommonField =
  "namespace" | "queue" | "messageId" | "attempts" | "maxAttempts" | "payloadBytes";

/** The message that was stored. */
export interface EnqueueResult extends Pick<protocol.EnqueueResult, CommonField> {
  readonly notVisibleUntil: Date;
  readonly visibilityMs: number;
  readonly correlationId?: string;
  /** True when the message was there already under this dedupe key or unique key. */
  readonly duplicate: boolean;
  /** Only if nothing was added because of the unique key: whether its message took the payload. */
  readonly replaced?: boolean;
  /** The transaction whose commit lets the message appear. */
  readonly txnId?: string;
}

/** Who takes a message, for how long, and how long to wait for one. */
export interface DequeueOptions {
  namespace?: string | undefined;
  /** Identifies the consumer to others; not verified. */
  owner: string;
  /** Lease time of the delivery. */
  visibilityMs?: number | undefined;
  /** How long to wait for a message; "forever" by default, 0 means "none". */
  waitMs?: number | "forever" | "none" | undefined;
  /** Most messages to return, 1 to 64; `dequeueBatch` only. */
  pageSize?: number | undefined;
  /** Accepted for compatibility; has no effect. */
  startAfter?: string | undefined;
  /** Transaction the delivery is to take part in. */
  txnId?: string | undefined;
  /** As in `AcquireRequest`. */
  txnLocal?: boolean | undefined;
  /**
   * With `txnId`: roll the transaction back before anybody else can get the message. Otherwise a
   * late commit applies to everything except the message.
   */
  txnBound?: boolean | undefined;
  /**
   * Pause before a message that was closed unsettled, or whose handler failed, is delivered again;
   * 0: none. Default: as {@link QueueMessage.nack}.
   */
  onCloseDelayMs?: number | undefined;
}

/** Options of a stream of deliveries. */
export interface SubscribeOptions
  extends Omit<DequeueOptions, "pageSize" | "txnId" | "txnLocal" | "txnBound"> {
  /**
   * Messages that may be unsettled at once, 1 to 64; default 1. The leases of prefetched messages
   * are already running, so keep it below the visibility timeout divided by a handler's time.
   */
  prefetch?: number | undefined;
  withState?: boolean | undefined;
}

/** Options of a handler of messages. */
export interface HandlerOptions {
  /**
   * The longest time for one message. Then the handler's signal aborts with a `LockdTimeoutError`,
   * and the message is nacked when the handler ends, or after `closeTimeoutMs`. Default: no limit.
   */
  limitMs?: number | undefined;
}

/** The identity of one delivery. */
export interface MessageIds {
  readonly namespace?: string | undefined;
  readonly queue: string;
  readonly messageId: string;
  readonly leaseId: string;
  readonly fencingToken: number;
  readonly txnId?: string | undefined;
  /** Optional for ack only. */
  readonly metaEtag?: string | undefined;
  readonly stateLeaseId?: string | undefined;
  readonly stateFencingToken?: number | undefined;
}

/** A delivered message. Disposing of it before it is settled nacks it. */
export interface QueueMessage
  extends Pick<
      protocol.Delivery,
      CommonField | "failureAttempts" | "leaseId" | "fencingToken" | "metaEtag"
    >,
    AsyncDisposable {
  readonly notVisibleUntil: Date;
  readonly visibilityMs: number;
  readonly attributes: Record<string, unknown>;
  readonly contentType: string;
  readonly leaseExpiresAt: Date;
  /**
   * The ack commits the messages that were sent under this id, unless a key has joined it too.
   * "What joins an id" in `docs/reference/transactions.md` lists such limits; for all or nothing,
   * use `transaction()`.
   */
  readonly txnId?: string;
  readonly correlationId?: string;
  readonly cursor?: string;
  /** Read it before asking the same subscription for its next message. */
  readonly payload: OnceBody;
  readonly state?: QueueStateHandle;
  readonly settled: boolean;
  /**
   * Removes the message. `result` is any JSON value, and is kept if the queue keeps outcomes.
   * @throws MessageSettledError, LockdApiError when its lease is lost
   */
  ack(options?: Call<{ result?: unknown }>): Promise<void>;
  /**
   * Reports a failure, which counts against `maxAttempts`; `error` is any JSON value. The message
   * is redelivered after `delayMs` (0: at once). Default: 10 s after the first failure, then four
   * times longer each time up to 15 minutes, with jitter, so that an outage does not use up its
   * attempts. An `Error` is stored with its stack and causes. If it is a `PermanentError`, the
   * message becomes a dead letter at once.
   */
  nack(options?: Call<{ delayMs?: number | undefined; error?: unknown }>): Promise<void>;
  /** Puts the message back without counting a failure; redelivered at once by default. */
  defer(options?: Call<{ delayMs?: number | undefined }>): Promise<void>;
  /** Extends the lease. @returns its new expiry */
  extend(options?: Call<ExtendOptions>): Promise<Date>;
  /** Discards the rest of the payload; an unsettled message is nacked. */
  close(): Promise<void>;
}

/** The options of the extension of a message's lease. */
export interface ExtendOptions {
  /** The new lease time, counted from now. Default: the delivery's visibility timeout. */
  byMs?: number | undefined;
  /**
   * Up to 1 KiB of JSON, which is shown with the message until this delivery ends. If it cannot be
   * stored, the lease is extended without it, and the program gets a warning.
   */
  progress?: unknown;
}

/** A message's own document. Staged changes are saved by a nack or defer; an ack deletes it. */
export interface QueueStateHandle extends Omit<StateAccess, "updateAndRelease" | "saveAndRelease"> {
  readonly key: string;
  readonly leaseId: string;
  readonly fencingToken: number;
  readonly stateEtag: string;
}

/** A delivered message together with its own state. */
export interface StatefulMessage extends QueueMessage {
  readonly state: QueueStateHandle;
}

/** Says whether a queue has a message that is ready. */
export interface QueueWatchEvent
  extends Pick<protocol.QueueWatchEvent, "namespace" | "queue" | "available"> {
  readonly headMessageId?: string;
  readonly changedAt: Date;
  readonly correlationId?: string;
}

/** A queue's consumers and its first message. */
export interface QueueStats {
  readonly namespace: string;
  readonly queue: string;
  readonly waitingConsumers: number;
  readonly pendingCandidates: number;
  /** True when counting stopped early, so that `pendingCandidates` is a lower bound. */
  readonly pendingAtLeast?: true;
  readonly totalConsumers: number;
  readonly hasActiveWatcher: boolean;
  readonly available: boolean;
  readonly headMessageId?: string;
  readonly headEnqueuedAt?: Date;
  readonly headNotVisibleUntil?: Date;
  readonly headAgeMs?: number;
  readonly correlationId?: string;
}

/** The numbers of a queue's messages, by their state. */
export interface QueueSummary
  extends Omit<
    protocol.QueueSummary,
    "oldestAgeSeconds" | "lostPayloads" | "atLeast" | "keepSeconds" | keyof QueueActivity
  > {
  /** For how long the outcome of a finished job is kept. */
  readonly keepMs?: number;
  readonly oldestAgeMs?: number;
  /** Names the counts that are only lower bounds, because counting stopped early. */
  readonly atLeast?: NonNullable<protocol.QueueSummary["atLeast"]>;
}

/** A message that has used up its attempts. */
export interface DeadLetter
  extends Pick<
    protocol.DeadLetter,
    Exclude<CommonField, "namespace" | "queue"> | "failureAttempts"
  > {
  readonly enqueuedAt: Date;
  readonly diedAt: Date;
  readonly attributes: Record<string, unknown>;
  readonly contentType: string;
  readonly correlationId?: string;
  readonly lastError?: unknown;
  /** Its unique key. */
  readonly unique?: string;
}

/** A message in its queue, as seen without taking it. */
export interface QueuedMessage extends Omit<DeadLetter, "diedAt"> {
  readonly state: protocol.MessageState;
  /** It is delayed because its last delivery failed. */
  readonly retrying?: true;
  readonly priority: number;
  /** The end of its delay or delivery; the end of 9999 if a prepared transaction holds it. */
  readonly notVisibleUntil: Date;
  readonly group?: string;
  /** The consumer that holds it. */
  readonly owner?: string;
  /** The progress that this consumer has last reported. */
  readonly progress?: unknown;
}

/** A job that is done, cancelled or dead. */
export interface FinishedJob
  extends Omit<protocol.FinishedJob, "enqueuedAtUnix" | "finishedAtUnix"> {
  readonly enqueuedAt: Date;
  readonly finishedAt: Date;
}

/** One dead letter, or all of a queue. */
export type DeadLetterChoice = { messageId: string } | { all: true };

/** Why a message goes back to its queue, and when it is delivered again. */
export interface NackOptions {
  /** Pause before the next delivery; none by default. */
  delayMs?: number | undefined;
  /** Why it failed: any JSON value. */
  error?: unknown;
  /** "failure" (default) counts against `maxAttempts`, "defer" does not. */
  intent?: "failure" | "defer" | undefined;
}
