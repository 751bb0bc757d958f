/** What a caller waits for: a key, or any slot of a semaphore. */
export interface WaitTarget {
  /** The record name of the key, or of the semaphore's first slot. */
  readonly name: string;
  /** The number of slots; absent for a key. */
  readonly slots?: number | undefined;
}

export interface ListedWaiter extends WaitTarget {
  readonly owner: string;
  readonly sinceUnixMs: number;
}

/** A process publishes its waiters at least this often. */
export const republishMs = 1_000;

/** An older entry is ignored: its process is dead or frozen. */
export const entryValidMs = 2_500;

/**
 * Where the processes that share a store list their waiters, so that they can be shown, and served
 * in order. Exclusion never depends on the list, so no method throws, and nothing is durable.
 */
export interface WaiterRegistry {
  /** Replaces this process's list; an empty one removes it. */
  publish(waiters: readonly ListedWaiter[]): void;
  /**
   * The waiters of the other living processes by record name; undefined if they cannot be read.
   * Every acquire asks, so the result may be a few milliseconds old.
   */
  others(): ReadonlyMap<string, readonly ListedWaiter[]> | undefined;
  /** Wakes the process of a waiter that `others` has returned. Only a hint. */
  wake(waiter: ListedWaiter): void;
}

/** Opens a registry, which calls `woken` when another process wakes this one. */
export type OpenWaiterRegistry = (woken: () => void) => WaiterRegistry;
