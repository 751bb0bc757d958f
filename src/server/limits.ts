/** Bounds that several parts of the server share. */

/** A body announced as at most this large is read whole before the engine is called. */
export const collectedBodyBytesMax = 64 * 1024;

/** Limit of a request's header block; clients rely on at least 64 KiB. */
export const headerBytesMax = 1024 * 1024;

/** Limit of header lines: enough for 64 KiB of the shortest useful headers. */
export const headerLinesMax = 16 * 1024;

/** How long an idle connection is kept: longer than the 10 minutes of Google's load balancer. */
export const idleConnectionMs = 11 * 60_000;

/** Time that a client gets to read our last bytes before the connection is cut. */
export const lingerMs = 1_000;

/** Milliseconds for a header block to be complete once its first byte arrived. */
export const headersTimeoutMs = 10_000;

/** Limit of a JSON body whose call names no other, and of the meta part of an enqueue. */
export const bodyBytesMaxDefault = 1024 * 1024;

/** Limit of the nesting of a JSON body; the deepest selector has about 2,000 levels. */
export const bodyDepthMax = 10_000;

/** Limit of values and field names in a JSON body; a mutate has 10,000, a page of votes 25,000. */
export const bodyValuesMax = 50_000;

/** Limit of the characters of any text field, or of an item of a list of texts. */
export const textLengthMax = 4_096;

/** Limit of the items of any list field. */
export const listItemsMax = 10_000;
