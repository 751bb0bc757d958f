/** The requests of `Queues.enqueueMany` and `Queues.ackMany`, and the limits of one call. */

/** Bytes. Payloads up to this size live inside the message record: one write, no second object. */
export const inlinePayloadBytesMax = 8 * 1024;

/** The records that a batch may take, so that it fits into one atomic write. */
export const batchRecordsMax = 250;

/** Milliseconds for which a server remembers the key that makes an enqueue repeatable. */
export const repeatWindowMs = 120_000;

/** The last part of that window, in which clients repeat no more: a request may be under way. */
export const repeatMarginMs = 30_000;

/** Milliseconds for which a server remembers a dedupe key, unless the request names a window. */
export const dedupeWindowMsDefault = 300_000;

/** Milliseconds for which a server remembers the source id of a message. */
export const sourceWindowMs = 3_600_000;

/**
 * A message takes one record, and its group, dedupe key and source id one more each. A unique key
 * may also change two earlier messages, and a replace what belongs to one of them.
 */
export function recordsOf(message: MessageOptions): number {
  const { group, dedupeKey, sourceId, unique, replace } = message;
  const forUnique = (unique ? 3 : 0) + (replace ? 2 : 0);
  return 1 + (group ? 1 : 0) + (dedupeKey ? 1 : 0) + (sourceId ? 1 : 0) + forUnique;
}

/** The options of `EnqueueRequest`, with durations in milliseconds. */
export interface MessageOptions {
  readonly payloadContentType?: string | undefined;
  readonly attributes?: Readonly<Record<string, unknown>> | undefined;
  readonly delayMs?: number | undefined;
  readonly visibilityMs?: number | undefined;
  readonly ttlMs?: number | undefined;
  readonly maxAttempts?: number | undefined;
  readonly maxDeliveries?: number | undefined;
  readonly priority?: number | undefined;
  readonly group?: string | undefined;
  readonly dedupeKey?: string | undefined;
  readonly dedupeWindowMs?: number | undefined;
  readonly sourceId?: string | undefined;
  readonly unique?: string | undefined;
  readonly replace?: boolean | undefined;
}

/** A payload with the options of `EnqueueRequest`; durations are milliseconds. */
export interface BatchMessage extends MessageOptions {
  /** At most 8 KiB. The caller must not change the bytes afterwards. */
  readonly payload: Uint8Array;
  /** Default: that of the call. */
  readonly correlationId?: string | undefined;
}

/**
 * An enqueue as the client and the engine hold it. Only the request for one message has seconds.
 */
export type Enqueue = MessageOptions &
  Pick<MessageBatch, "namespace" | "queue" | "txnId" | "txnLocal">;

export interface MessageBatch {
  readonly namespace?: string | undefined;
  readonly queue?: string | undefined;
  readonly messages: readonly BatchMessage[];
  /**
   * For two minutes, a repeat with this key adds nothing and gets the same response, and
   * other messages with this key are refused.
   */
  readonly idempotencyKey?: string | undefined;
  /** The messages appear when this transaction commits. */
  readonly txnId?: string | undefined;
  /** See `DecideRequest.txnLocal`. */
  readonly txnLocal?: boolean | undefined;
}

/** The acks of one batch. With their states and their next messages, they fit into one write. */
export const ackBatchMax = 64;

/** Bytes of payloads in the response to a batch of acks. */
export const nextPayloadBytesMax = 64 * 1024;

/** A delivery outside a transaction, by the values that it came with. */
export interface BatchAck {
  readonly messageId: string;
  readonly leaseId: string;
  readonly fencingToken: number;
  /**
   * Asks for the next delivery of the same subscription in the response, in place of its stream.
   * Only a subscription with a page size of 1, without state, at this server can get one.
   */
  readonly next?: boolean | undefined;
  /** See `AckRequest.result`. */
  readonly result?: unknown;
}

export interface AckBatch extends Pick<MessageBatch, "namespace" | "queue"> {
  readonly messages: readonly BatchAck[];
}
