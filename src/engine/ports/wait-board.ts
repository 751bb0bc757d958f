/** A caller that waits for a key. */
export interface PostedWaiter {
  /** The key's record name. */
  readonly name: string;
  readonly owner: string;
  readonly sinceUnixMs: number;
}

/** A process posts its waiters this often. A post stays valid for a few such intervals. */
export const repostMs = 1_000;

/**
 * Where the processes that share a store list their waiters, for `lockd status`. No grant depends
 * on the list, so no method rejects, and nothing is durable.
 */
export interface WaitBoard {
  /** Replaces this process's list; an empty one removes it. Calls must not overlap. */
  post(waiters: readonly PostedWaiter[]): Promise<void>;
  /** The waiters of the other living processes; undefined if they cannot be read. */
  others(): Promise<readonly PostedWaiter[] | undefined>;
}
