/** Jobs whose handlers, leases and transactions leave listeners on their signals. */
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { ConsumerContext, ConsumerGroup, LockdClient } from "../../src/index.ts";
import { startConsumers } from "../../src/index.ts";
import { sharedKey } from "./names.ts";

const queue = "listening";

export class ListeningWork {
  readonly #client: LockdClient;
  readonly #group: ConsumerGroup;
  /** Outlives all the work, as the shutdown signal of a program does. */
  readonly #shutdown = new AbortController();
  readonly #registry = new FinalizationRegistry(() => {
    this.#reachable -= 1;
  });
  readonly #onHandled: () => void;
  #reachable = 0;
  #jobs = 0;

  constructor(client: LockdClient, onHandled: () => void) {
    this.#client = client;
    this.#onHandled = onHandled;
    const handler = (context: ConsumerContext) => this.#handle(context);
    const consumer = { queue, handler, limitMs: 60_000, subscribe: { onCloseDelayMs: 100 } };
    this.#group = startConsumers(client, [consumer], this.#shutdown.signal);
  }

  /** Adds a job unless one is waiting. */
  async produce(): Promise<void> {
    if ((await this.#client.queueStats(queue)).pendingCandidates > 0) return;
    await this.#client.enqueue(queue, "job");
  }

  /** Ends the consumer. @returns how many finished pieces of work it had kept until then */
  async end(): Promise<number> {
    while (await this.#hasJobs()) await sleep(100);
    setFlagsFromString("--expose-gc");
    for (let round = 0; round < 5; round += 1) {
      runInNewContext("gc()");
      await sleep(100);
    }
    const kept = this.#reachable;
    await this.#group.drain();
    return kept;
  }

  async #hasJobs(): Promise<boolean> {
    for await (const one of this.#client.queues.list()) if (one.queue === queue) return true;
    return false;
  }

  async #handle(context: ConsumerContext): Promise<void> {
    const listen = async (work: { readonly signal: AbortSignal }): Promise<void> => {
      work.signal.addEventListener("abort", () => work);
      this.#reachable += 1;
      this.#registry.register(work, undefined);
    };
    const key = sharedKey(queue, this.#jobs++);
    const options = { signal: this.#shutdown.signal, ttlMs: 8_000 };
    await listen(context);
    await this.#client.withLease(key, listen, options);
    await this.#client.acquireForUpdate(key, listen, options);
    await this.#client.transaction(async (tx) => {
      await listen(tx);
      await listen(await tx.acquire(key));
    }, options);
    this.#onHandled();
  }
}
