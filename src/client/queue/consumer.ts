import { BusySet } from "../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { pause } from "../../platform/pause.ts";
import { type RetryDecision, retry, retryAfter, retryAtOnce } from "../retry/retry.ts";

/** Milliseconds before a consumer that does not wait polls an empty queue again. */
export const idlePauseMs = 50;

/** A message that can be returned to its queue, together with whatever was taken with it. */
interface Returnable {
  giveBack(why: { readonly failed: boolean }): Promise<void>;
}

/** Where a consumer's messages come from, and what is done with them. */
export interface ConsumerOptions<M extends Returnable> {
  readonly clock: ClientClock;
  /** Once it aborts, no more messages are taken; those in progress are awaited. */
  readonly signal: AbortSignal;
  /** Messages in progress at once. Default: 1. */
  readonly parallel?: number;
  /** Opens a stream of messages. `waiting` aborts only while the next message is awaited. */
  readonly messages: (waiting: AbortSignal) => AsyncIterable<M>;
  /** Resolves when the message is settled; a rejection ends the stream. */
  readonly work: (message: M) => Promise<void>;
  /**
   * Called with the error that ended a stream and the number of consecutive failures. Returns the
   * milliseconds to wait before the next stream, or rejects to give up.
   */
  readonly failed: (error: unknown, failures: number) => Promise<number>;
}

/**
 * The loop behind `startConsumers` and `lockd work`: takes messages and works on them until it is
 * stopped. Stopping never aborts the stream while it waits for work to finish: a payload may still
 * be arriving, and its handler may yet succeed.
 */
export class Consumer<M extends Returnable> {
  readonly #options: ConsumerOptions<M>;
  readonly #inProgress = new BusySet<Promise<void>>();
  /** Streams that failed since the last message. */
  #failures = 0;
  #workFailed: { readonly error: unknown } | undefined;

  constructor(options: ConsumerOptions<M>) {
    this.#options = options;
  }

  /** Resolves once stopped and all work has ended. @throws what `failed` rejects with */
  async run(): Promise<void> {
    const { signal, clock } = this.#options;
    const policy = (error: unknown) => this.#afterFailure(error);
    try {
      while (!signal.aborted) {
        const hadMessages = await retry(() => this.#stream(), { clock, signal, policy });
        this.#failures = 0;
        // Pause after an empty stream, to avoid a busy loop.
        if (!hadMessages) await pause(clock, idlePauseMs, signal);
      }
    } catch (error) {
      if (!signal.aborted || error !== signal.reason) throw error;
    } finally {
      await Promise.all(this.#inProgress);
    }
  }

  /** The retry policy. It counts failures itself, because a handled message resets the count. */
  async #afterFailure(error: unknown): Promise<RetryDecision> {
    const { signal } = this.#options;
    signal.throwIfAborted();
    this.#failures += 1;
    const pauseMs = await this.#options.failed(error, this.#failures);
    signal.throwIfAborted();
    return pauseMs > 0 ? retryAfter(pauseMs) : retryAtOnce;
  }

  /** @returns whether the stream delivered any message */
  async #stream(): Promise<boolean> {
    const { signal, parallel = 1 } = this.#options;
    const waiting = new AbortController();
    const stream = this.#options.messages(waiting.signal)[Symbol.asyncIterator]();
    try {
      for (let hadMessages = false; ; hadMessages = true) {
        const next = await this.#next(stream, waiting);
        if (next.done === true) return hadMessages;
        if (signal.aborted) {
          await next.value.giveBack({ failed: false });
          return true;
        }
        const failures = this.#failures;
        this.#failures = 0;
        this.#begin(next.value);
        while (this.#inProgress.size >= parallel) await Promise.race(this.#inProgress);
        if (this.#workFailed !== undefined) {
          const { error } = this.#workFailed;
          this.#workFailed = undefined;
          this.#failures = failures;
          throw error;
        }
        if (signal.aborted) return true;
      }
    } finally {
      await stream.return?.();
    }
  }

  async #next(stream: AsyncIterator<M>, waiting: AbortController): Promise<IteratorResult<M>> {
    const { signal } = this.#options;
    const stop = (): void => waiting.abort(signal.reason);
    signal.addEventListener("abort", stop);
    if (signal.aborted) stop();
    try {
      return await stream.next();
    } finally {
      signal.removeEventListener("abort", stop);
    }
  }

  #begin(message: M): void {
    const working = this.#options
      .work(message)
      .catch((error: unknown) => {
        this.#workFailed ??= { error };
      })
      .finally(() => this.#inProgress.delete(working));
    this.#inProgress.add(working);
  }
}
