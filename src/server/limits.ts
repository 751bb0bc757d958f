/** Bounds that several parts of the server share. */

/** A body announced as at most this large is read whole before the engine is called. */
export const collectedBodyBytesMax = 64 * 1024;

/** Limit of a request's header block; clients rely on at least 64 KiB. */
export const headerBytesMax = 1024 * 1024;

/** Milliseconds for a header block to be complete once its first byte arrived. */
export const headersTimeoutMs = 10_000;

/** Limit of the JSON body of a queue call, and of the meta part of an enqueue. */
export const queueBodyBytesMax = 1024 * 1024;
