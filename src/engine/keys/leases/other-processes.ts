/** Keeps this process's waiters in the waiter registry, and tells who waits in the others. */
import type { Clock, ScheduledCall } from "../../../ports/clock.ts";
import {
  entryValidMs,
  type ListedWaiter,
  republishMs,
  type WaiterRegistry,
  type WaitTarget,
} from "../../../ports/waiter-registry.ts";

/**
 * Changes are collected for this long before they are published, so that a busy key does not slow
 * down.
 */
const publishDelayMs = (waiters: number): number => 5 + waiters / 100;

export class OtherProcesses {
  readonly registry: WaiterRegistry;
  readonly #clock: Clock;
  readonly #ownWaiters: () => readonly ListedWaiter[];
  /** The callers that have been told a free slot, and have yet to take it; by that slot. */
  readonly #reserved = new Map<string, ListedWaiter & { readonly timer: ScheduledCall }>();
  #nextPublication: ScheduledCall | undefined;
  #isOutdated = false;
  #isListed = false;

  constructor(registry: WaiterRegistry, clock: Clock, ownWaiters: () => readonly ListedWaiter[]) {
    this.registry = registry;
    this.#clock = clock;
    this.#ownWaiters = ownWaiters;
  }

  /** Those who wait for the same thing, with the longest wait first. */
  waiters({ name, slots }: WaitTarget): readonly ListedWaiter[] {
    const all = this.registry.others()?.get(name) ?? [];
    return all.filter((one) => one.slots === slots).sort((a, b) => a.sinceUnixMs - b.sinceUnixMs);
  }

  /** Wakes the first waiter for a key that was freed, and the first for its semaphore. */
  wakeFirst(name: string, firstSlot: string): void {
    // They must not yield to a waiter of this process that has been served.
    this.flush();
    const others = this.registry.others();
    if (others === undefined || others.size === 0) return;
    const sizes = new Set(others.get(firstSlot)?.flatMap(({ slots }) => slots ?? []));
    // Several slots may be freed before the first waiter has left the registry.
    const forSlots = [...sizes].flatMap((slots) =>
      this.waiters({ name: firstSlot, slots }).slice(0, slots),
    );
    for (const one of [...this.waiters({ name }).slice(0, 1), ...forSlots]) this.registry.wake(one);
  }

  /** To be called when a waiter of this process has come or gone. */
  changed(waiters: number): void {
    if (this.#isOutdated) return;
    this.#isOutdated = true;
    this.#publishAfter(publishDelayMs(waiters));
  }

  /** Keeps a caller listed until it has tried its slot, or the next waiter would take that. */
  reserve(slot: string, { name, slots, owner, sinceUnixMs }: ListedWaiter): void {
    this.#reserved.get(slot)?.timer.cancel();
    const timer = this.#clock.schedule(entryValidMs, () => this.endReservation(slot));
    this.#reserved.set(slot, { name, slots, owner, sinceUnixMs, timer });
  }

  endReservation(slot: string): void {
    const reserved = this.#reserved.get(slot);
    if (reserved === undefined) return;
    this.#reserved.delete(slot);
    reserved.timer.cancel();
    this.#isOutdated = true;
    // The next waiter may have left a further free slot to this one.
    this.wakeFirst(reserved.name, reserved.name);
  }

  /** Publishes the changes that have been collected. */
  flush(): void {
    if (this.#isOutdated) this.#publish(this.#ownWaiters());
  }

  close(): void {
    for (const { timer } of this.#reserved.values()) timer.cancel();
    this.#reserved.clear();
    this.#publish([]);
  }

  #publishAfter(delayMs: number): void {
    this.#nextPublication?.cancel();
    this.#nextPublication = this.#clock.schedule(delayMs, () => this.#publish(this.#ownWaiters()));
  }

  #publish(queued: readonly ListedWaiter[]): void {
    const reserved = [...this.#reserved.values()].map(({ timer, ...waiter }) => waiter);
    const waiters = [...reserved, ...queued];
    if (this.#isListed || waiters.length > 0) this.registry.publish(waiters);
    this.#isOutdated = false;
    this.#isListed = waiters.length > 0;
    if (this.#isListed) this.#publishAfter(republishMs);
    else this.#nextPublication?.cancel();
  }
}
