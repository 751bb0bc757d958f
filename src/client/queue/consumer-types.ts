/**
 * The library's public types for `startConsumers` and `runConsumers`. Durations are milliseconds.
 */
import type { ClientLogger, Database, DatabaseTransaction, LockdClient } from "../types.ts";
import type {
  HandlerOptions,
  QueueMessage,
  QueueStateHandle,
  SubscribeOptions,
} from "./queue-types.ts";

/** What a consumer's handler receives for each message. */
export interface ConsumerContext {
  readonly message: QueueMessage;
  /** Only with `withState`. */
  readonly state?: QueueStateHandle;
  readonly client: LockdClient;
  readonly logger: ClientLogger;
  readonly name: string;
  /** Aborts when the group stops, at `limitMs`, and when the message's lease is lost. */
  readonly signal: AbortSignal;
  /** Deliveries of this message so far. */
  readonly attempt: number;
}

/** What a handler also receives if its consumer has a database. */
type TransactionContext<Handle> = [Handle] extends [never]
  ? unknown
  : { readonly tx: DatabaseTransaction<Handle> };

/** Identifies the consumer in `onStart`, `onStop` and `onError`. */
export interface ConsumerEvent {
  readonly name: string;
  readonly queue: string;
  readonly withState: boolean;
  /** Subscriptions of this worker so far; 0 for the failure of a handler. */
  readonly attempt: number;
}

/** What `onError` receives. */
export interface ConsumerFailure extends ConsumerEvent {
  readonly error: unknown;
  /** Milliseconds until the next try; 0 if it is immediate or there is none. */
  readonly restartInMs: number;
}

/** The backoff with which a consumer reopens its subscription after failures. */
export interface RestartPolicy {
  /** Consecutive failures that are retried without a pause. Default: 3. */
  immediateRetries: number;
  /** First pause after those. Default: 250. */
  baseMs: number;
  /** Factor by which each pause grows. Default: 2. */
  multiplier: number;
  /** Longest pause. Default: 300 000. */
  maxMs: number;
  /** Most that is randomly added to or taken from a pause. Default: 0. */
  jitterMs: number;
  /** Consecutive failures to tolerate before giving up; 0 (default) for no limit. */
  maxFailures: number;
}

/** One queue, its handler, and how many workers run it. */
export interface ConsumerConfig<Handle = never> extends HandlerOptions {
  queue: string;
  /** Label in logs, events and owner names. Default: the queue's name. */
  name?: string | undefined;
  namespace?: string | undefined;
  withState?: boolean | undefined;
  /**
   * Runs the handler in a transaction, `tx`, with this database of the same client: the message is
   * acked exactly when the handler's SQL, keys and messages commit. If the handler throws, they are
   * rolled back and the message is nacked. A serialization failure or a deadlock counts no
   * failure. Nor does an outage of the database, during which the worker pauses as `restart` says.
   */
  database?: Database<Handle> | undefined;
  handler: (context: ConsumerContext & TransactionContext<Handle>) => Promise<void> | void;
  /**
   * "auto" (default): ack when the handler resolves, nack with its error when it throws, unless it
   * settled itself. "manual": the handler settles; what it leaves is nacked, and a throw ends the
   * subscription. `subscribe.onCloseDelayMs` says when a message is tried again.
   */
  settle?: "auto" | "manual" | undefined;
  /** Parallel subscriptions. Default: 1. */
  workers?: number | undefined;
  subscribe?: Partial<Omit<SubscribeOptions, "namespace" | "withState" | "startAfter">> | undefined;
  restart?: Partial<RestartPolicy> | undefined;
  onStart?: ((event: ConsumerEvent) => Promise<void> | void) | undefined;
  onStop?: ((event: ConsumerEvent) => Promise<void> | void) | undefined;
  /** Throwing or returning an Error stops the whole group, whose `done` rejects with it. */
  onError?: ((event: ConsumerFailure) => unknown) | undefined;
}

/** Consumers that run until they are stopped. */
export interface ConsumerGroup extends AsyncDisposable {
  /** Resolves when all have stopped; rejects with the failure of the first that gave up. */
  readonly done: Promise<void>;
  /**
   * Stops taking messages and aborts the handlers' signals. A handler that resolves within
   * `closeTimeoutMs` is acked; otherwise its message goes back at once, not counted as a failure.
   */
  stop(): Promise<void>;
}
