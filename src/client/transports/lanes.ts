import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";

/** Ends the wait of one call; true if the call has got a place. */
type Waiter = (hasPlace: boolean) => void;

interface Queue {
  readonly waiters: Set<Waiter>;
  /** Kept, because a new iterator would first have to skip all deleted entries. */
  readonly next: Iterator<Waiter, undefined>;
  /** True once a call has left the lane. */
  isMoving: boolean;
  /** Set by `preferNewest`. The stack also has calls that no longer wait. */
  reversal?: { readonly stack: Waiter[]; readonly untilMs: number } | undefined;
}

/** A signal, or a monotonic time. */
type WaitLimit = AbortSignal | number;

/** The calls whose wait ends with the same limit. They share one listener or timer. */
interface LimitGroup {
  readonly waiters: Set<Waiter>;
  readonly cancel: () => void;
}

/** Named lanes with a limited number of places. Calls wait for a place in their order. */
export class Lanes {
  readonly #clock: ClientClock;
  readonly #placesIn: (lane: string) => number;
  readonly #taken = new BusyMap<string, number>();
  readonly #queues = new Map<string, Queue>();
  readonly #groups = new Map<WaitLimit, LimitGroup>();

  /** @param placesIn may change its result at any time, which must be at least 1 */
  constructor(clock: ClientClock, placesIn: (lane: string) => number) {
    this.#clock = clock;
    this.#placesIn = placesIn;
  }

  /** Takes a place if one is free, and no call waits for it. */
  tryEnter(lane: string): boolean {
    const taken = this.takenIn(lane);
    const isFree = taken < this.#placesIn(lane) && !this.hasWaiters(lane);
    if (isFree) this.#taken.set(lane, taken + 1);
    return isFree;
  }

  /** Waits for a place in a full lane. False if the signal, the time or `dismiss` comes first. */
  wait(lane: string, signal: AbortSignal | undefined, untilMs: number): Promise<boolean> {
    const limits: WaitLimit[] = signal === undefined ? [] : [signal];
    if (untilMs < Infinity) limits.push(Math.ceil(untilMs));
    const { waiters, reversal } = this.#queueOf(lane);
    return new Promise((resolve) => {
      const waiter: Waiter = (hasPlace) => {
        waiters.delete(waiter);
        if (waiters.size === 0) this.#queues.delete(lane);
        for (const limit of limits) this.#leaveGroup(limit, waiter);
        resolve(hasPlace);
      };
      waiters.add(waiter);
      reversal?.stack.push(waiter);
      for (const limit of limits) this.#groupOf(limit).waiters.add(waiter);
    });
  }

  /** Frees a place, and hands all free places to the calls that are next. */
  leave(lane: string): void {
    const queue = this.#queues.get(lane);
    if (queue !== undefined) queue.isMoving = true;
    let taken = this.takenIn(lane) - 1;
    for (; this.hasWaiters(lane) && taken < this.#placesIn(lane); taken += 1) {
      if (queue !== undefined) this.#nextIn(queue)?.(true);
    }
    if (taken > 0) this.#taken.set(lane, taken);
    else this.#taken.delete(lane);
  }

  /** Serves the newest calls first, for `ms` or until none waits. That time is never extended. */
  preferNewest(lane: string, ms: number): void {
    const queue = this.#queues.get(lane);
    if (queue === undefined) return;
    queue.reversal ??= { stack: [...queue.waiters], untilMs: this.#clock.monotonicMs() + ms };
  }

  get isEmpty(): boolean {
    return this.#taken.size === 0;
  }

  takenIn(lane: string): number {
    return this.#taken.get(lane) ?? 0;
  }

  /** True if calls wait for the lane, and have seen another one leave it. */
  isMoving(lane: string): boolean {
    return this.#queues.get(lane)?.isMoving === true;
  }

  hasWaiters(lane: string): boolean {
    return this.#queues.has(lane);
  }

  /** Ends all waits. */
  dismiss(): void {
    for (const { waiters } of this.#queues.values()) for (const waiter of waiters) waiter(false);
  }

  #nextIn(queue: Queue): Waiter | undefined {
    const { reversal, waiters } = queue;
    if (reversal !== undefined && this.#clock.monotonicMs() < reversal.untilMs) {
      const at = reversal.stack.findLastIndex((waiter) => waiters.has(waiter));
      return reversal.stack.splice(at)[0];
    }
    queue.reversal = undefined;
    return queue.next.next().value;
  }

  #queueOf(lane: string): Queue {
    let queue = this.#queues.get(lane);
    if (queue === undefined) {
      const waiters = new Set<Waiter>();
      queue = { waiters, next: waiters.values(), isMoving: false };
      this.#queues.set(lane, queue);
    }
    return queue;
  }

  #groupOf(limit: WaitLimit): LimitGroup {
    let group = this.#groups.get(limit);
    if (group !== undefined) return group;
    const waiters = new Set<Waiter>();
    const end = (): void => {
      for (const waiter of waiters) waiter(false);
    };
    if (typeof limit === "number") {
      const timer = this.#clock.schedule(Math.max(0, limit - this.#clock.monotonicMs()), end);
      group = { waiters, cancel: () => timer.cancel() };
    } else {
      limit.addEventListener("abort", end);
      group = { waiters, cancel: () => limit.removeEventListener("abort", end) };
    }
    this.#groups.set(limit, group);
    return group;
  }

  #leaveGroup(limit: WaitLimit, waiter: Waiter): void {
    const group = this.#groups.get(limit);
    group?.waiters.delete(waiter);
    if (group?.waiters.size !== 0) return;
    group.cancel();
    this.#groups.delete(limit);
  }
}
