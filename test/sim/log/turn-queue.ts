/** The advisory lock on which the writers of a simulated database queue, as PostgreSQL keeps it. */
import type { TurnTimes } from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import type { Scheduler } from "../scheduler.ts";

/** PostgreSQL's `lock_timeout`, as the adapter sets it. */
const waitMsMax = 3_000;

/** One request for a turn. */
export interface Ticket {
  readonly times: TurnTimes;
  /** Set when the database has ended the session: nothing that is sent on it lands any more. */
  isCancelled?: boolean;
}

interface Waiter {
  readonly ticket: Ticket;
  begin(): void;
  refuse(): void;
}

export class TurnQueue {
  readonly counts = { turns: 0, "silent turns": 0, "waits in vain": 0 };
  readonly #scheduler: Scheduler;
  #holder: Ticket | undefined;
  #waiting: Waiter[] = [];

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isTaken(): boolean {
    return this.#holder !== undefined;
  }

  enqueue(waiter: Waiter): void {
    this.#waiting.push(waiter);
    this.#grantNext();
    if (!this.#waiting.includes(waiter)) return;
    this.#scheduler.after(waitMsMax, () => {
      if (!this.#waiting.includes(waiter)) return;
      this.#waiting = this.#waiting.filter((other) => other !== waiter);
      this.counts["waits in vain"] += 1;
      waiter.refuse();
    });
  }

  /** Does nothing if the turn has ended already. */
  release(ticket: Ticket): void {
    if (this.#holder !== ticket) return;
    this.#holder = undefined;
    this.#grantNext();
  }

  #grantNext(): void {
    const next = this.#holder === undefined ? this.#waiting.shift() : undefined;
    if (next === undefined) return;
    const { ticket } = next;
    this.#holder = ticket;
    this.counts.turns += 1;
    // As in the adapter, the writer sleeps through the gap while it has the lock.
    const gapLeftMs = Math.max(0, ticket.times.gapMs - (this.#scheduler.now % 1_000));
    this.#scheduler.after(gapLeftMs, () => {
      next.begin();
      this.#scheduler.after(ticket.times.silentMsMax, () => {
        if (this.#holder !== ticket) return;
        ticket.isCancelled = true;
        this.counts["silent turns"] += 1;
        this.release(ticket);
      });
    });
  }
}
