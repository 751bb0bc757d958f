/** Keeps this process's waiters on the wait board, and answers who waits in the others. */
import type { Clock, ScheduledCall } from "../../../ports/clock.ts";
import {
  type PostedWaiter,
  repostMs,
  type WaitBoard,
  type WaitTarget,
} from "../../../ports/waiter-registry.ts";

/** Changes are collected for this long before a post, so that a busy key does not slow down. */
const postDelayMs = (waiters: number): number => 5 + waiters / 100;

export class OtherProcesses {
  readonly board: WaitBoard;
  readonly #clock: Clock;
  readonly #ownWaiters: () => readonly PostedWaiter[];
  #nextPost: ScheduledCall | undefined;
  #isOutdated = false;
  #isListed = false;

  constructor(board: WaitBoard, clock: Clock, ownWaiters: () => readonly PostedWaiter[]) {
    this.board = board;
    this.#clock = clock;
    this.#ownWaiters = ownWaiters;
  }

  /** Those who wait for the same thing, with the longest wait first. */
  waiters({ name, slots }: WaitTarget): readonly PostedWaiter[] {
    const all = this.board.others()?.get(name) ?? [];
    return all.filter((one) => one.slots === slots).sort((a, b) => a.sinceUnixMs - b.sinceUnixMs);
  }

  /** Wakes the first waiter for a key that was freed, and the first for its semaphore. */
  wakeFirst(name: string, firstSlot: string): void {
    // They must not yield to a waiter of this process that has been served.
    this.flush();
    const others = this.board.others();
    if (others === undefined || others.size === 0) return;
    const sizes = new Set(others.get(firstSlot)?.flatMap(({ slots }) => slots ?? []));
    // Several slots may be freed before the first waiter has left the board.
    const forSlots = [...sizes].flatMap((slots) =>
      this.waiters({ name: firstSlot, slots }).slice(0, slots),
    );
    for (const one of [...this.waiters({ name }).slice(0, 1), ...forSlots]) this.board.wake(one);
  }

  /** To be called when a waiter of this process has come or gone. */
  changed(waiters: number): void {
    if (this.#isOutdated) return;
    this.#isOutdated = true;
    this.#postAfter(postDelayMs(waiters));
  }

  /** Posts the changes that have been collected. */
  flush(): void {
    if (this.#isOutdated) this.#post(this.#ownWaiters());
  }

  close(): void {
    this.#post([]);
  }

  #postAfter(delayMs: number): void {
    this.#nextPost?.cancel();
    this.#nextPost = this.#clock.schedule(delayMs, () => this.#post(this.#ownWaiters()));
  }

  #post(waiters: readonly PostedWaiter[]): void {
    if (this.#isListed || waiters.length > 0) this.board.post(waiters);
    this.#isOutdated = false;
    this.#isListed = waiters.length > 0;
    if (this.#isListed) this.#postAfter(repostMs);
    else this.#nextPost?.cancel();
  }
}
