/**
 * The library's public types for `startConsumers` and `runConsumers`. Durations are milliseconds.
 */

import type { ClientLogger } from "../calls/client-options.ts";
import type {
  HandlerOptions,
  QueueMessage,
  QueueStateHandle,
  SubscribeOptions,
} from "../queue/queue-types.ts";
import type { RestartPolicy } from "../queue/retry-pauses.ts";
import type { Database, DatabaseTransaction, LockdClient, Transaction } from "../types.ts";

export type { RestartPolicy };

/** What a consumer's handler receives for each message. */
export interface ConsumerContext {
  readonly message: QueueMessage;
  /** Only with `withState`. */
  readonly state?: QueueStateHandle;
  readonly client: LockdClient;
  readonly logger: ClientLogger;
  readonly name: string;
  /** Aborts at `stop()`, at the timeout of a drain, at `limitMs`, and when the lease is lost. */
  readonly signal: AbortSignal;
  /** Deliveries of this message so far. */
  readonly attempt: number;
  /**
   * Reports how far the job is, as up to 1 KiB of JSON. The latest value is sent at most once a
   * second, and is shown with the message until this delivery ends. Never throws.
   */
  readonly progress: (value: unknown) => void;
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
  /**
   * The message that failed; absent if the subscription did. It is settled already. A payload of
   * up to 8 KiB can be read again.
   */
  readonly message?: QueueMessage;
  /** Milliseconds until the next try; 0 if it is immediate or there is none. */
  readonly restartInMs: number;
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
  /** With `true`, this is a `TransactionalConsumerConfig`. */
  transaction?: false | undefined;
  /** What it returns is the job's result, if the queue keeps outcomes. */
  handler: (context: ConsumerContext & TransactionContext<Handle>) => unknown;
  /**
   * "auto" (default): ack when the handler resolves, nack with its error when it throws, unless it
   * settled itself. "manual": the handler settles; what it leaves is nacked, and a throw ends the
   * subscription. `retryDelayMs` says when a message is tried again.
   */
  settle?: "auto" | "manual" | undefined;
  /**
   * The pause before a failed message is delivered again, or a function of its failures so far (1
   * at the first). It overrides `subscribe.onCloseDelayMs`, and applies to a `nack` without
   * `delayMs`. If the function fails, `onError` hears of it and the default pause applies.
   */
  retryDelayMs?: number | ((failures: number) => number) | undefined;
  /** Parallel subscriptions. Default: 1. */
  workers?: number | undefined;
  subscribe?: Partial<Omit<SubscribeOptions, "namespace" | "withState" | "startAfter">> | undefined;
  restart?: Partial<RestartPolicy> | undefined;
  onStart?: ((event: ConsumerEvent) => Promise<void> | void) | undefined;
  onStop?: ((event: ConsumerEvent) => Promise<void> | void) | undefined;
  /**
   * Throwing or returning an Error stops the whole group, whose `done` rejects with it. Without
   * `onError`, the first failed message of a queue gives a process warning.
   */
  onError?: ((event: ConsumerFailure) => unknown) | undefined;
}

/** A consumer whose handler gets a transaction without a database. */
export interface TransactionalConsumerConfig
  extends Omit<ConsumerConfig, "transaction" | "handler" | "settle" | "database"> {
  /**
   * Runs the handler in a transaction, `tx`: the message is acked exactly when the handler's keys
   * and messages commit. If the handler throws, they are rolled back, and the failure counts.
   */
  transaction: true;
  /** What it returns is the job's result, if the queue keeps outcomes. */
  handler: (context: ConsumerContext & { readonly tx: Transaction }) => unknown;
}

/** The options of `group.drain`. */
export interface DrainOptions {
  /** How long handlers may go on; 0 aborts them at once, `Infinity` never. Default: 30 000. */
  timeoutMs?: number | undefined;
}

/** Consumers that run until they are drained or stopped. `await using` stops them. */
export interface ConsumerGroup extends AsyncDisposable {
  /** Resolves when all have stopped; rejects with the failure of the first that gave up. */
  readonly done: Promise<void>;
  /**
   * Stops taking messages, lets the handlers finish, and resolves when all workers have ended.
   * After `timeoutMs` it aborts the handlers that are left. Their messages come again however they
   * end, not counted as a failure. Rejects only for a wrong option.
   */
  drain(options?: DrainOptions): Promise<void>;
  /**
   * Stops taking messages and aborts the handlers' signals at once. A handler that resolves within
   * `closeTimeoutMs` is acked, so one that gives up must throw. Otherwise its message goes back at
   * once, not counted as a failure.
   */
  stop(): Promise<void>;
}
