/** The library's public types for `defineQueue`. Durations are milliseconds. */
import type { Call, CallOptions } from "../calls/call-types.ts";
import type {
  ConsumerConfig,
  ConsumerContext,
  ConsumerGroup,
} from "../consumers/consumer-types.ts";
import type { EnqueueResult, NewMessage } from "../queue/queue-types.ts";
import type { TransactionCalls } from "../txn/txn-types.ts";
import type { Database, DatabaseTransaction, Transaction } from "../types.ts";

/** One reason why a schema refuses a value. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** What a schema makes of a value. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** The part of Standard Schema that lockd uses. The schemas of zod and valibot have it. */
export interface PayloadSchema<Output, Input = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** The options of one job. */
export type JobOptions = Omit<NewMessage, "payload" | "contentType">;

/** The options that several jobs can have in common. */
export type JobDefaults = Omit<JobOptions, "unique" | "dedupeKey">;

/** The options of `defineQueue`: a schema, and the defaults of the queue's jobs. */
export interface QueueOptions<Payload, Input = Payload> extends JobDefaults {
  namespace?: string | undefined;
  /**
   * A synchronous Standard Schema. It checks the JSON of each payload, at the producer and at the
   * worker. The input is stored with its defaults, and the handler gets the output.
   */
  schema?: PayloadSchema<Payload, Input> | PayloadSchema<Payload> | undefined;
}

/** Adds jobs to a typed queue. */
export interface JobProducer<Input> {
  /** @throws LockdConfigError with code invalid_payload, and then nothing is stored */
  readonly enqueue: (payload: Input, options?: Call<JobOptions>) => Promise<EnqueueResult>;
  /** As `client.enqueueMany`. If one payload is wrong, none is stored. */
  readonly enqueueMany: (
    jobs: readonly (JobOptions & { payload: Input })[],
    options?: Call<JobDefaults>,
  ) => Promise<EnqueueResult[]>;
}

/** Adds jobs to a typed queue through the outbox of a database. They get their ids later. */
export interface OutboxProducer<Input> {
  /** As `database.enqueue`. @throws LockdConfigError with code invalid_payload */
  readonly enqueue: (
    payload: Input,
    options?: JobOptions & Pick<CallOptions, "correlationId">,
  ) => Promise<void>;
}

/** What the handler of a typed queue receives. */
export type Job<
  Payload,
  Handle = never,
  InTransaction extends boolean = false,
> = ConsumerContext & {
  readonly payload: Payload;
} & ([Handle] extends [never]
    ? [InTransaction] extends [true]
      ? { readonly tx: Transaction }
      : unknown
    : { readonly tx: DatabaseTransaction<Handle> });

/** The options of `queue.work`, as in `startConsumers`. */
export interface WorkOptions<Handle = never, InTransaction extends boolean = false>
  extends Omit<
    ConsumerConfig<Handle>,
    "queue" | "namespace" | "handler" | "settle" | "transaction"
  > {
  /** Gives the handler a transaction, `tx`, whose commit acks the job. */
  transaction?: InTransaction | undefined;
  /** Stops the workers, as `group.stop()` does. */
  signal?: AbortSignal | undefined;
}

/** A queue with the types of its payloads and results. */
export interface Queue<Payload, Result = unknown, Input = Payload> extends JobProducer<Input> {
  readonly name: string;
  readonly namespace: string;
  /** Adds jobs in a transaction of lockd: they appear when it commits. */
  in(tx: TransactionCalls): JobProducer<Input>;
  /** Adds jobs in a transaction of PostgreSQL that your own code has begun. */
  in<Handle>(
    database: Database<Handle>,
    transaction: Parameters<Database<Handle>["enqueue"]>[0],
  ): OutboxProducer<Input>;
  /**
   * Starts workers. A job is done when the handler returns, and is tried again when it throws. A
   * job that the schema refuses is tried again too; one that is not JSON dies at once.
   */
  readonly work: <Handle = never, InTransaction extends boolean = false>(
    handler: (job: Job<Payload, Handle, InTransaction>) => Result | Promise<Result>,
    options?: WorkOptions<Handle, InTransaction>,
  ) => ConsumerGroup;
  /** As `queues.wait`: the job's result, if the queue keeps outcomes. */
  readonly wait: (messageId: string, options?: Call) => Promise<Result>;
}
