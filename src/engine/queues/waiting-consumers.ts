/** The consumers that wait for one queue, first come first served. */
import type { Delivery } from "../../api/queues.ts";
import type { Clock, ScheduledCall } from "../../ports/clock.ts";
import { type CheckedDequeue, isPlainConsumer } from "./requests.ts";

/** How long a consumer waits for a message, and the signal that cancels the wait. */
export interface WaitOptions {
  /** Milliseconds; 0: do not wait; undefined: wait forever. */
  readonly waitMs: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** True if lockd has chosen `waitMs`, not the caller; see `unasked` of the clock. */
  readonly isUnasked?: boolean;
}

/** What ends a wait: the id of a candidate, or a delivery that an enqueue is about to write. */
export type Assignment = string | { readonly delivery: Promise<Delivery | undefined> };

/** What a consumer accepts. */
interface Demand {
  readonly request: CheckedDequeue;
  readonly payloadBytesMax: number;
}

/** A consumer that waits for the write of one enqueue. */
export interface ReservedConsumer extends Pick<Demand, "request"> {
  /** Must be called. With undefined, the consumer goes on waiting in its old position. */
  deliver(delivery: Delivery | undefined): void;
}

interface Waiter {
  readonly demand: Demand;
  /** The lowest is served first. A consumer whose candidate was undeliverable keeps its ticket. */
  readonly ticket: number;
  /** Ends the wait with an assignment, or with undefined on timeout. */
  serve(assignment: Assignment | undefined): void;
  fail(error: unknown): void;
}

export class WaitingConsumers {
  readonly #clock: Clock;
  readonly #onLeave: () => void;
  readonly #waiters: Waiter[] = [];
  #tickets = 0;

  /** `onLeave` is called whenever a consumer stops waiting, served or not. */
  constructor(clock: Clock, onLeave: () => void) {
    this.#clock = clock;
    this.#onLeave = onLeave;
  }

  get length(): number {
    return this.#waiters.length;
  }

  owners(): readonly string[] {
    return this.#waiters.map(({ demand }) => demand.request.owner);
  }

  ticket(): number {
    this.#tickets += 1;
    return this.#tickets;
  }

  /**
   * Waits for an assignment; undefined on timeout.
   * @throws the reason of an aborted signal, the error given to `failAll`
   */
  wait(
    ticket: number,
    { waitMs, signal, isUnasked }: WaitOptions,
    demand: Demand,
  ): Promise<Assignment | undefined> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      let deadline: ScheduledCall | undefined;
      const leave = (): void => {
        deadline?.cancel();
        signal?.removeEventListener("abort", onAbort);
        this.#remove(waiter);
        this.#onLeave();
      };
      const waiter: Waiter = {
        ticket,
        demand,
        serve(assignment) {
          leave();
          resolve(assignment);
        },
        fail(error) {
          leave();
          reject(error);
        },
      };
      const onAbort = (): void => waiter.fail(signal?.reason);
      signal?.addEventListener("abort", onAbort, { once: true });
      if (waitMs !== undefined) {
        deadline = this.#clock.schedule(waitMs, () => waiter.serve(undefined), isUnasked);
      }
      this.#insert(waiter);
    });
  }

  /**
   * Lets a consumer wait without a timer or a signal, until it is served or the returned function
   * is called. It is for short waits: the queue's timer does not learn of it.
   */
  join(demand: Demand, served: (assignment: Assignment | undefined) => void): () => void {
    const leave = (): void => this.#remove(waiter);
    const serve = (assignment: Assignment | undefined): void => {
      leave();
      served(assignment);
    };
    const waiter: Waiter = { ticket: this.ticket(), demand, serve, fail: leave };
    this.#insert(waiter);
    return leave;
  }

  #insert(waiter: Waiter): void {
    const ahead = this.#waiters.findLastIndex(({ ticket }) => ticket <= waiter.ticket);
    this.#waiters.splice(ahead + 1, 0, waiter);
  }

  #remove(waiter: Waiter): void {
    const at = this.#waiters.indexOf(waiter);
    if (at !== -1) this.#waiters.splice(at, 1);
  }

  /** Hands a candidate to the first waiting consumer, which must exist. */
  serve(messageId: string): void {
    this.#waiters[0]?.serve(messageId);
  }

  /** Reserves the first waiting consumer, if an enqueue can deliver such a payload to it. */
  reserve(payloadBytes: number): ReservedConsumer | undefined {
    const [waiter] = this.#waiters;
    if (waiter === undefined) return undefined;
    const { request, payloadBytesMax } = waiter.demand;
    if (!isPlainConsumer(request) || payloadBytes > payloadBytesMax) return undefined;
    const { promise: delivery, resolve: deliver } = Promise.withResolvers<Delivery | undefined>();
    waiter.serve({ delivery });
    return { request, deliver };
  }

  failAll(error: () => unknown): void {
    for (const waiter of [...this.#waiters]) waiter.fail(error());
  }
}
