/** The consumers that wait for one queue, first come first served. */
import type { Clock, ScheduledCall } from "../ports/clock.ts";

/** How long a consumer waits for a message, and the signal that cancels the wait. */
export interface WaitOptions {
  /** Milliseconds; 0: do not wait; undefined: wait forever. */
  readonly waitMs: number | undefined;
  readonly signal: AbortSignal | undefined;
}

interface Waiter {
  /** The lowest is served first. A consumer whose candidate was undeliverable keeps its ticket. */
  readonly ticket: number;
  /** Ends the wait with a candidate, or with undefined on timeout. */
  serve(messageId: string | undefined): void;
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

  ticket(): number {
    this.#tickets += 1;
    return this.#tickets;
  }

  /**
   * Waits for a candidate message; undefined on timeout.
   * @throws the reason of an aborted signal, the error given to `failAll`
   */
  wait(ticket: number, { waitMs, signal }: WaitOptions): Promise<string | undefined> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      let deadline: ScheduledCall | undefined;
      const leave = (): void => {
        deadline?.cancel();
        signal?.removeEventListener("abort", onAbort);
        const at = this.#waiters.indexOf(waiter);
        if (at !== -1) this.#waiters.splice(at, 1);
        this.#onLeave();
      };
      const waiter: Waiter = {
        ticket,
        serve(messageId) {
          leave();
          resolve(messageId);
        },
        fail(error) {
          leave();
          reject(error);
        },
      };
      const onAbort = (): void => waiter.fail(signal?.reason);
      signal?.addEventListener("abort", onAbort, { once: true });
      if (waitMs !== undefined) {
        deadline = this.#clock.schedule(waitMs, () => waiter.serve(undefined));
      }
      const behind = this.#waiters.findIndex((other) => other.ticket > ticket);
      this.#waiters.splice(behind === -1 ? this.#waiters.length : behind, 0, waiter);
    });
  }

  /** Hands a candidate to the first waiting consumer, which must exist. */
  serve(messageId: string): void {
    this.#waiters[0]?.serve(messageId);
  }

  failAll(error: () => unknown): void {
    for (const waiter of [...this.#waiters]) waiter.fail(error());
  }
}
