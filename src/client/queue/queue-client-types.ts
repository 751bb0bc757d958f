/** The library's calls for queues, as public types. Durations are milliseconds. */

import type * as protocol from "../../api/queues.ts";
import type { Call, CallOptions, InNamespace, OnceBody } from "../calls/call-types.ts";
import type {
  DeadLetter,
  DeadLetterChoice,
  DequeueOptions,
  EnqueueOptions,
  EnqueueResult,
  ExtendOptions,
  FinishedJob,
  HandlerOptions,
  MessageIds,
  NackOptions,
  NewMessage,
  Payload,
  QueuedMessage,
  QueueMessage,
  QueueStats,
  QueueSummary,
  QueueWatchEvent,
  StatefulMessage,
  SubscribeOptions,
} from "./queue-types.ts";

/** Whole queues, dead letters, and deliveries by their ids. Not every server supports all of it. */
export interface QueueAdmin {
  /** All queues with their counts, of one namespace or of all. */
  list(options?: InNamespace): AsyncIterable<QueueSummary>;
  /** The messages of a queue, oldest first, without taking them. */
  peek(queue: string, options?: InNamespace): AsyncIterable<QueuedMessage>;
  /**
   * One message with the first 256 KiB of its payload, without taking it.
   * @throws LockdApiError with code message_not_found
   */
  show(
    queue: string,
    messageId: string,
    options?: InNamespace,
  ): Promise<QueuedMessage & { readonly payload: Uint8Array }>;
  /** With `finished`, also finds a dead letter or a kept outcome; `state` tells them apart. */
  show(
    queue: string,
    messageId: string,
    options: Call<{ namespace?: string | undefined; finished: boolean }>,
  ): Promise<(QueuedMessage & { readonly payload: Uint8Array }) | FinishedJob>;
  /**
   * Waits until a job has finished, for ever unless `timeoutMs` or `signal` is given. The queue
   * must keep outcomes (`setKeep`). @returns the job's result; undefined if it has none
   * @throws LockdApiError with code job_dead, job_cancelled or outcome_not_found; LockdTimeoutError
   */
  wait<Result = unknown>(queue: string, messageId: string, options?: InNamespace): Promise<Result>;
  /**
   * Deletes a message. The signal of a handler that works on it aborts at the next renewal, and its
   * transaction is rolled back. @returns what the message was
   * @throws LockdApiError with code message_not_found, txn_conflict or txn_prepared
   */
  cancel(queue: string, messageId: string, options?: InNamespace): Promise<protocol.MessageState>;
  /**
   * Cancels the message that has this unique key, and its successor if it has one.
   * @returns their ids, and what the message was @throws as cancel
   */
  cancelUnique(
    queue: string,
    unique: string,
    options?: InNamespace,
  ): Promise<{ messageId: string; state: protocol.MessageState; successorId?: string }>;
  /**
   * Makes one delayed message due now, or all that wait for a retry. Their counts stay.
   * @returns how many; 0 for a message that is ready or in flight
   * @throws LockdApiError with code message_not_found, or at the end store_corrupt
   */
  retry(
    queue: string,
    choice: { messageId: string } | { all: true },
    options?: InNamespace,
  ): Promise<number>;
  /**
   * Deletes the ready and delayed messages for good. With `finished`, it deletes the outcomes that
   * the queue keeps instead, and no message. @returns how many @throws as redrive
   */
  purgeMessages(
    queue: string,
    options?: Call<{
      namespace?: string | undefined;
      dryRun?: boolean | undefined;
      finished?: boolean | undefined;
    }>,
  ): Promise<number>;
  /** Stops deliveries until `resume`. Producers can still send. */
  pause(queue: string, options?: InNamespace): Promise<void>;
  resume(queue: string, options?: InNamespace): Promise<void>;
  /** Limits the deliveries to all consumers together: `"100/m"`, `"5/10s"` or `"none"`. */
  setRate(queue: string, rate: string, options?: InNamespace): Promise<void>;
  /** Keeps the outcome of each job that finishes from now on: 1 s to 365 days, or "none". */
  setKeep(queue: string, keepMs: number | "none", options?: InNamespace): Promise<void>;
  /**
   * Oldest first.
   * @throws LockdApiError with code store_corrupt after the last one, if any were damaged
   */
  deadLetters(queue: string, options?: InNamespace): AsyncIterable<DeadLetter>;
  /** @throws LockdApiError with code message_not_found */
  deadLetter(
    queue: string,
    messageId: string,
    options?: InNamespace,
  ): Promise<DeadLetter & { readonly payload: OnceBody }>;
  /**
   * Moves dead letters back into the queue with fresh counters. @returns how many
   * @throws LockdApiError at the end, with code store_corrupt if any were damaged, or
   * unique_key_taken if any were skipped because their unique keys are taken
   */
  redrive(queue: string, choice: DeadLetterChoice, options?: InNamespace): Promise<number>;
  /** Deletes dead letters for good. @returns how many @throws as redrive */
  purge(queue: string, choice: DeadLetterChoice, options?: InNamespace): Promise<number>;
  /** Settles a delivery by its ids. */
  ack(
    ids: MessageIds,
    options?: Call<{ stateEtag?: string | undefined; result?: unknown }>,
  ): Promise<void>;
  nack(ids: MessageIds, options?: Call<NackOptions>): Promise<{ metaEtag: string }>;
  extend(
    ids: MessageIds,
    options?: Call<ExtendOptions>,
  ): Promise<{ leaseExpiresAt: Date; visibilityMs: number; metaEtag: string }>;
}

/** The client's methods for queues. */
export interface QueueClient {
  readonly queues: QueueAdmin;
  /** Durable when it resolves. */
  enqueue(queue: string, payload: Payload, options?: Call<EnqueueOptions>): Promise<EnqueueResult>;
  /**
   * Enqueues any number of messages in their order, up to 250 in one write. If it fails, the first
   * `error.enqueued` messages are stored, and no others unless `error.outcomeUnknown` is true.
   * @example await lockd.enqueueMany("mails", users.map((user) => ({ payload: user })));
   */
  enqueueMany(
    queue: string,
    messages: readonly NewMessage[],
    options?: Call<EnqueueOptions>,
  ): Promise<EnqueueResult[]>;
  /** null when no message arrived in time. */
  dequeue(queue: string, options: DequeueOptions & CallOptions): Promise<QueueMessage | null>;
  dequeueWithState(
    queue: string,
    options: DequeueOptions & CallOptions,
  ): Promise<StatefulMessage | null>;
  dequeueBatch(queue: string, options: DequeueOptions & CallOptions): Promise<QueueMessage[]>;
  /** Messages as they come; settle each one. Ends when the server ends the stream cleanly. */
  subscribe(queue: string, options: SubscribeOptions & CallOptions): AsyncIterable<QueueMessage>;
  /** Handles one message at a time, extending its lease; a message left unsettled is nacked. */
  subscribe(
    queue: string,
    options: SubscribeOptions & HandlerOptions & CallOptions,
    handler: (message: QueueMessage, signal: AbortSignal) => Promise<void>,
  ): Promise<void>;
  /** The current state, then every change; reconnects until you leave the loop or abort. */
  watch(queue: string, options?: InNamespace): AsyncIterable<QueueWatchEvent>;
  queueStats(queue: string, options?: InNamespace): Promise<QueueStats>;
}
