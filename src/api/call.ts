/** What all calls have in common, whichever operation they are. */
import type { Caller } from "./access.ts";

/** Options that every call accepts. */
export interface LockdCall {
  readonly signal?: AbortSignal | undefined;
  /**
   * Aborts only waiting; work that needs no wait still completes. Servers set it because a client
   * may half-close its connection and still read. Default: `signal`.
   */
  readonly waitSignal?: AbortSignal | undefined;
  /** 1 to 128 printable ASCII characters; generated when absent. */
  readonly correlationId?: string | undefined;
  /** Timeout of the whole call in milliseconds; honoured over HTTP. */
  readonly timeoutMs?: number | undefined;
  /** Set by a server with mTLS. Without one, everything is allowed and owners stay as given. */
  readonly caller?: Caller | undefined;
  /**
   * The longest payload, or page of payloads, that the caller's wire carries. A dequeue or a
   * subscription fails with `use_http` before it leases more.
   */
  readonly payloadBytesMax?: number | undefined;
  /** Set by a server, so that the engine can take a place back from a client that does not read. */
  readonly reader?: AnswerReader | undefined;
}

/** The client that a streamed answer goes to. */
export interface AnswerReader {
  /** How long the server has waited for the client to take more; 0 if it does not wait. */
  stalledMs(): number;
  /** Ends the answer in a way that the client cannot mistake for a complete one. */
  breakOff(): void;
}

/** A number, or its decimal text still to be checked (a header, a flag). */
export type Decimal = number | string;

/** The request of a call that has no fields. */
export type NoRequest = Readonly<Record<never, never>>;
