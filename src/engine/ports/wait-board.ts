/** A caller that waits for a key. */
export interface PostedWaiter {
  /** The key's record name. */
  readonly name: string;
  readonly owner: string;
  readonly sinceUnixMs: number;
}

/** A post is repeated this often, and counts for a few times as long. */
export const repostMs = 1_000;

/**
 * Where the processes that share a store tell each other who waits in them. It only informs: no
 * grant depends on it, so no method rejects, and nothing on it is durable.
 */
export interface WaitBoard {
  /** Replaces this process's post; an empty list takes it down. One call at a time. */
  post(waiters: readonly PostedWaiter[]): Promise<void>;
  /** The waiters of the other living processes; undefined if they cannot be read. */
  others(): Promise<readonly PostedWaiter[] | undefined>;
}
