import { checkArguments, checkOptions, invalidOption } from "../arguments/argument-checks.ts";
import { atCaller } from "../arguments/checked-calls.ts";
import { withoutNulls } from "../arguments/copies.ts";
import { callOptions } from "../calls/call-options.ts";
import type { Call } from "../calls/call-types.ts";
import { checkedNamespace } from "../calls/client-options.ts";
import { backoffOptions, call, type OptionKinds } from "../calls/signatures.ts";
import { type InternalClient, internalsOf } from "../client.ts";
import { consumeOptions } from "../queue/queue-signatures.ts";
import type { LockdClient } from "../types.ts";
import { BatchedAcks } from "./batched-acks.ts";
import type {
  ConsumerConfig,
  ConsumerGroup,
  TransactionalConsumerConfig,
} from "./consumer-types.ts";
import { ConsumerWorker } from "./consumer-worker.ts";
import { GroupSignals } from "./group-signals.ts";
import { warnOfEnd } from "./group-warnings.ts";
import { checkRetryDelay } from "./job-failures.ts";

const consumerOptions = {
  queue: "text",
  name: "text",
  namespace: "text",
  withState: "flag",
  handler: "function",
  settle: "text",
  database: "any",
  transaction: "flag",
  workers: "number",
  retryDelayMs: "any",
  limitMs: "ms",
  subscribe: { ...consumeOptions, prefetch: "number" },
  restart: { ...backoffOptions, immediateRetries: "number", maxFailures: "number" },
  onStart: "function",
  onStop: "function",
  onError: "function",
} as const satisfies OptionKinds<ConsumerConfig>;

/**
 * Starts consumers that run until they are stopped. For JSON payloads, `defineQueue` adds types.
 *
 * @example
 *   const group = startConsumers(client, [
 *     { queue: "jobs", workers: 4, handler: ({ message }) => work(message) },
 *   ]);
 *   for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => group.drain());
 *   await group.done;
 * @throws LockdConfigError when nothing, or something impossible, is to be consumed
 */
export function startConsumers<Handle = never>(
  client: LockdClient,
  configs: readonly (ConsumerConfig<Handle> | TransactionalConsumerConfig)[],
  options?: Call<object>,
): ConsumerGroup {
  try {
    const inside = internalsOf(client, "startConsumers");
    const signature = { client: "any", consumers: "list", "options?": call } as const;
    checkArguments("startConsumers", Object.entries(signature), [client, configs, options]);
    const all = configs.map((config) => withoutNulls(config, consumerOptions));
    return startGroup(
      inside,
      all as unknown as ConsumerConfig[],
      withoutNulls(options ?? undefined),
    );
  } catch (error) {
    throw atCaller(error, startConsumers);
  }
}

function startGroup(
  inside: InternalClient,
  configs: readonly ConsumerConfig[],
  given: Call<object> | undefined,
): ConsumerGroup {
  const { signal } = callOptions(given);
  const signals = new GroupSignals();
  const consumers = checkConfigs(configs).flatMap((config) => {
    const acks = new BatchedAcks(inside, signals.ending);
    return Array.from(
      { length: config.workers ?? 1 },
      () => new ConsumerWorker(inside, config, signals.forWorker(), acks),
    );
  });
  const halt = (): void => signals.stop(signal?.reason ?? new Error("consumers stopped"));
  if (signal?.aborted === true) halt();
  signal?.addEventListener("abort", halt, { once: true });
  // The first consumer that gives up stops the others, and `done` rejects with its error.
  let first: { readonly error: unknown } | undefined;
  const start = new Error("the consumers were started");
  Error.captureStackTrace(start, startConsumers);
  const running = consumers.map((consumer) =>
    consumer.run(start).catch((error: unknown) => {
      if (first === undefined) warnOfEnd(inside, consumer.name, error);
      first ??= { error };
      signals.stop(error);
    }),
  );
  const done = Promise.all(running).then(() => {
    forget();
    signal?.removeEventListener("abort", halt);
    if (first !== undefined) throw first.error;
  });
  // No unhandled rejection for callers that never await `done`.
  const ended = done.catch(() => {});
  const stop = async (): Promise<void> => {
    halt();
    await ended;
  };
  const drain: ConsumerGroup["drain"] = (options) =>
    signals.drain(inside.options.clock, ended, options);
  const forget = inside.atClose(stop);
  return { done, drain, stop, [Symbol.asyncDispose]: stop };
}

/** As {@link startConsumers}; resolves when all have stopped. */
export async function runConsumers<Handle = never>(
  client: LockdClient,
  configs: readonly (ConsumerConfig<Handle> | TransactionalConsumerConfig)[],
  options?: Call<object>,
): Promise<void> {
  try {
    await startConsumers(client, configs, options).done;
  } catch (error) {
    throw atCaller(error, runConsumers);
  }
}

function checkConfigs(configs: readonly ConsumerConfig[]): readonly ConsumerConfig[] {
  if (configs.length === 0) throw invalidOption("name at least one queue to consume");
  for (const config of configs) {
    const { queue, handler, workers = 1, settle = "auto" } = config ?? {};
    if (typeof config === "object") checkOptions("a consumer", consumerOptions, { ...config });
    if (typeof queue !== "string" || queue.trim() === "")
      throw invalidOption("a consumer needs a queue");
    if (typeof handler !== "function")
      throw invalidOption(`the consumer of "${queue}" needs a handler`);
    if (!Number.isInteger(workers) || workers < 1) {
      throw invalidOption(`the consumer of "${queue}" needs 1 or more workers`);
    }
    if (settle !== "auto" && settle !== "manual") {
      throw invalidOption(`settle of the consumer of "${queue}" must be "auto" or "manual"`);
    }
    if (typeof config.namespace === "string") checkedNamespace(config.namespace);
    checkRetryDelay(config);
  }
  return configs;
}
