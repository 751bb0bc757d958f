/** `startConsumers` and `runConsumers`: subscriptions with handlers, restarted after failures. */
import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import { anySignal, callOptions } from "../call-options.ts";
import type { Call } from "../call-types.ts";
import { type InternalClient, internalsOf } from "../client-base.ts";
import type { MessageTransactions } from "../database/message-transactions.ts";
import { checkArguments, checkOptions, invalidOption } from "../guard/argument-checks.ts";
import { atCaller } from "../guard/guard.ts";
import { call, consumerOptions } from "../guard/signatures.ts";
import type { LockdClient } from "../types.ts";
import { Consumer } from "./consumer.ts";
import type {
  ConsumerConfig,
  ConsumerEvent,
  ConsumerGroup,
  RestartPolicy,
} from "./consumer-types.ts";
import { GatheredAcks } from "./gathered-acks.ts";
import { type Message, receivedMessage } from "./message.ts";
import type { SubscribeOptions } from "./queue-types.ts";
import { isFatal, restartPauseMs, restartPolicy } from "./retry-pauses.ts";
import {
  handleMessage,
  messages,
  type SubscriptionConfig,
  subscriptionConfig,
} from "./subscription.ts";

/**
 * Starts consumers that run until they are stopped.
 *
 * @example
 *   await using group = startConsumers(client, [
 *     { queue: "jobs", workers: 4, handler: ({ message }) => work(message) },
 *   ]);
 *   await group.done;
 * @throws LockdConfigError when nothing, or something impossible, is to be consumed
 */
export function startConsumers<Handle = never>(
  client: LockdClient,
  configs: readonly ConsumerConfig<Handle>[],
  o?: Call<object>,
): ConsumerGroup {
  try {
    const inside = internalsOf(client, "startConsumers");
    const signature = { client: "any", consumers: "list", "options?": call } as const;
    checkArguments("startConsumers", Object.entries(signature), [client, configs, o]);
    return startGroup(inside, configs as unknown as ConsumerConfig[], o);
  } catch (error) {
    throw atCaller(error, startConsumers);
  }
}

function startGroup(
  inside: InternalClient,
  configs: readonly ConsumerConfig[],
  o: Call<object> | undefined,
): ConsumerGroup {
  const { signal } = callOptions(o);
  const abort = new AbortController();
  // Each message adds a listener, which is slow on a shared signal and on one of `AbortSignal.any`.
  setMaxListeners(0, abort.signal);
  const workerSignal = (): AbortSignal => {
    const own = new AbortController();
    abort.signal.addEventListener("abort", () => own.abort(abort.signal.reason));
    return own.signal;
  };
  const consumers = checkConfigs(configs).flatMap((config) => {
    const acks = new GatheredAcks(inside, abort.signal);
    return Array.from(
      { length: config.workers ?? 1 },
      () => new ConfiguredConsumer(inside, config, workerSignal(), acks),
    );
  });
  const halt = (): void => abort.abort(signal?.reason ?? new Error("consumers stopped"));
  if (signal?.aborted === true) halt();
  signal?.addEventListener("abort", halt, { once: true });
  // The first consumer that gives up stops the others, and `done` rejects with its error.
  let first: { readonly error: unknown } | undefined;
  const running = consumers.map((consumer) =>
    consumer.run().catch((error: unknown) => {
      first ??= { error };
      abort.abort(error);
    }),
  );
  const done = Promise.all(running).then(() => {
    forget();
    signal?.removeEventListener("abort", halt);
    if (first !== undefined) throw first.error;
  });
  // No unhandled rejection for callers that never await `done`.
  done.catch(() => {});
  const stop = async (): Promise<void> => {
    halt();
    await done.catch(() => {});
  };
  const forget = inside.atClose(stop);
  return { done, stop, [Symbol.asyncDispose]: stop };
}

/** As {@link startConsumers}; resolves when all have stopped. */
export async function runConsumers<Handle = never>(
  client: LockdClient,
  configs: readonly ConsumerConfig<Handle>[],
  o?: Call<object>,
): Promise<void> {
  try {
    await startConsumers(client, configs, o).done;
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
  }
  return configs;
}

/** @throws LockdConfigError */
function transactionsOf(
  client: InternalClient,
  { queue, database, settle }: ConsumerConfig,
): MessageTransactions<unknown> | undefined {
  if (database === undefined) return undefined;
  // The database's code is loaded only by programs that open one.
  const opened: { client?: InternalClient; messageTransactions(): MessageTransactions<unknown> } =
    Object(database);
  const consumer = `the consumer of "${queue}"`;
  if (opened.client?.shared !== client.shared) {
    throw invalidOption(`the database of ${consumer} must be await client.postgres(pool)`);
  }
  if (settle === "manual") throw invalidOption(`${consumer} settles by its database's commit`);
  return opened.messageTransactions();
}

/** An `onError` hook threw or returned an error: the consumer gives up with that as the cause. */
class StoppedByHook extends Error {
  override readonly name = "StoppedByHook";
}

/** One worker of a consumer: a subscription whose messages the handler gets one at a time. */
class ConfiguredConsumer {
  /** Workers created in this process; makes each owner name unique. */
  static #count = 0;
  readonly #client: InternalClient;
  readonly #config: ConsumerConfig;
  readonly #signal: AbortSignal;
  readonly #options: SubscriptionConfig;
  readonly #subscribeOptions: SubscribeOptions;
  readonly #policy: RestartPolicy;
  /** Set for a consumer with a database. */
  readonly #transactions: MessageTransactions<unknown> | undefined;
  readonly #acks: GatheredAcks;
  /** True if the subscription may be waiting for the ack of a message that never arrived. */
  #mustResubscribe = false;
  /** Subscriptions so far. */
  #attempt = 0;

  /** @throws LockdConfigError */
  constructor(
    client: InternalClient,
    config: ConsumerConfig,
    signal: AbortSignal,
    acks: GatheredAcks,
  ) {
    this.#acks = acks;
    this.#client = client;
    this.#config = config;
    this.#signal = signal;
    this.#policy = restartPolicy(config.restart);
    const { namespace, withState, limitMs } = config;
    const owner = config.subscribe?.owner ?? this.#owner();
    this.#subscribeOptions = { ...config.subscribe, namespace, withState, owner };
    this.#options = subscriptionConfig(client, config.queue, {
      ...this.#subscribeOptions,
      limitMs,
    });
    this.#transactions = transactionsOf(client, config);
  }

  /** Resolves once stopped. @throws the error that made the worker give up */
  run(): Promise<void> {
    const consumer = new Consumer({
      clock: this.#client.options.clock,
      signal: this.#signal,
      messages: (waiting) => this.#subscribe(waiting),
      work: (message) => this.#work(message),
      failed: (error, failures) => this.#recover(error, failures),
    });
    return consumer.run();
  }

  async *#subscribe(signal: AbortSignal): AsyncGenerator<Message> {
    this.#attempt += 1;
    await this.#config.onStart?.(this.#event());
    let failed = false;
    try {
      yield* this.#transactions?.messages(this.#config.queue, this.#subscribeOptions, signal) ??
        this.#messages(signal);
    } catch (error) {
      failed = !signal.aborted;
      if (failed) throw error;
    } finally {
      if (!failed) await this.#config.onStop?.(this.#event());
    }
  }

  async *#messages(signal: AbortSignal): AsyncGenerator<Message> {
    do {
      this.#mustResubscribe = false;
      for await (const message of messages(this.#client, { ...this.#options, call: { signal } })) {
        yield message;
        if (this.#mustResubscribe) break;
      }
    } while (this.#mustResubscribe);
  }

  /** Handles a message of the subscription, and then those that the acks bring. */
  async #work(first: Message): Promise<void> {
    let message = await this.#handle(first);
    while (message !== undefined && !this.#signal.aborted) message = await this.#handle(message);
    await message?.giveBack({ failed: false });
  }

  /** @returns the next message, if the ack has brought it */
  async #ack(message: Message): Promise<Message | undefined> {
    const { request, onCloseDelayMs } = this.#options;
    if (!this.#signal.aborted && !request.withState && this.#acks.isAvailable) {
      try {
        const delivery = await message.ackThrough(this.#acks.ack);
        const info = delivery && { delivery, endpoint: message.endpoint, onCloseDelayMs };
        return info && receivedMessage(this.#client, info, request);
      } catch {
        // An ack of its own finds out what has become of this message.
        this.#mustResubscribe = message.mayBeAcked;
      }
    }
    await message.ackSurely(this.#signal.aborted ? this.#client.options.closeTimeoutMs : undefined);
    return undefined;
  }

  /** @returns as `#ack` */
  async #handle(message: Message): Promise<Message | undefined> {
    const client = this.#client;
    const { logger } = client.options;
    const { handler, settle } = this.#config;
    const manual = settle === "manual";
    const { state, attempts: attempt } = message;
    const transactions = this.#transactions;
    const tx = transactions?.tx;
    let inTransaction: AbortSignal | undefined;
    const limits = { stopped: this.#signal, limitMs: this.#options.limitMs, abandonsAtStop: true };
    const handled = await handleMessage(client, message, limits, async (signal) => {
      const context = {
        get signal() {
          if (tx === undefined) return signal();
          inTransaction ??= anySignal(signal(), tx.signal);
          return inTransaction;
        },
        message,
        client,
        logger,
        name: this.#name,
        attempt,
        ...(state && { state }),
        ...(tx && { tx }),
      };
      await handler(context);
    });
    let failure = handled.kind === "done" ? undefined : { error: handled.error };
    const failed = handled.kind !== "stopped" && !this.#signal.aborted;
    let next: Message | undefined;
    try {
      if (transactions !== undefined) {
        await transactions.settle(message, failure && { failed, ...failure });
      } else {
        if (handled.kind === "done" && !manual && !message.settled) {
          next = await this.#ack(message);
        }
        await message.giveBack({ failed, ...failure });
      }
    } catch (error) {
      const { queue, messageId } = message;
      const fields = { queue, messageId, error: String(error) };
      logger.warn("client.consumer.settle_failed", fields);
      failure ??= { error };
    }
    if (failure === undefined || failure.error === this.#signal.reason) return next;
    if (manual && handled.kind === "failed") throw failure.error;
    if (transactions?.mustPause === true) throw failure.error;
    // A handler's failure concerns its own message only: the stream goes on.
    await this.#report(0, failure.error, 0);
    return next;
  }

  /** Returns the pause before the next subscription. @throws to give up */
  async #recover(error: unknown, failures: number): Promise<number> {
    if (error instanceof StoppedByHook) throw error.cause;
    const { maxFailures } = this.#policy;
    const last = isFatal(error) || (maxFailures > 0 && failures > maxFailures);
    const { random } = this.#client.options;
    const pauseMs = last ? 0 : restartPauseMs(this.#policy, random, { failures, error });
    await this.#report(this.#attempt, error, pauseMs).catch(({ cause }: StoppedByHook) => {
      throw cause;
    });
    if (last) throw error;
    return pauseMs;
  }

  /** @throws StoppedByHook */
  async #report(attempt: number, error: unknown, restartInMs: number): Promise<void> {
    try {
      const failure = { ...this.#event(), attempt, error, restartInMs };
      const result: unknown = await this.#config.onError?.(failure);
      if (result instanceof Error) throw result;
    } catch (cause) {
      throw new StoppedByHook("onError said stop", { cause });
    }
  }

  get #name(): string {
    return this.#config.name ?? this.#config.queue;
  }

  /** Letters, digits, dots, dashes and underscores; other characters become dashes. */
  #owner(): string {
    ConfiguredConsumer.#count += 1;
    const name = this.#name.slice(0, nameLengthMax);
    const parts = ["consumer", name, hostname(), process.pid, ConfiguredConsumer.#count];
    return parts.map((part) => String(part).replace(/[^A-Za-z0-9._-]+/g, "-")).join("-");
  }

  #event(): ConsumerEvent {
    const { queue, withState = false } = this.#config;
    return { name: this.#name, queue, withState, attempt: this.#attempt };
  }
}

/** Characters of a consumer's name that go into its owner name, whose length servers limit. */
const nameLengthMax = 200;
