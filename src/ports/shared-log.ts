/** What a store that is a shared log offers beyond the store port. */
import type { Clock } from "./clock.ts";

/** What a server says about itself when it claims a log. */
export interface LogClaim {
  /** A server that starts under the name of the owner takes over at once. */
  readonly node: string;
  /** Where others reach the server; empty for a command that needs the store to itself. */
  readonly endpoints: readonly string[];
  /** How long the server may write nothing before another may take the log over. */
  readonly leaseMs: number;
  /** Fingerprints of its CAs; empty without TLS. Commands leave it out. */
  readonly cas?: readonly string[] | undefined;
  /**
   * Identifies an address on which only one process at a time can listen. A server that starts with
   * the owner's takes over at once.
   */
  readonly listener?: string | undefined;
}

export interface LogOwner extends LogClaim {
  /** Identifies one run of one process. */
  readonly writer: string;
}

/** The log as one process knows it. */
export interface LogStatus {
  /** Number of the last frame. */
  readonly frame: number;
  /** Number of the newest checkpoint; 0 if there is none. */
  readonly checkpoint: number;
  readonly owner: LogOwner | undefined;
  /** When the owner's lease ends unless it is renewed, by the store's clock. */
  readonly ownedUntilMs: number | undefined;
  /** Time since this process last saw the end of the log. */
  readonly behindMs: number;
  /** Why a request is being retried just now. */
  readonly lastFailure?: string | undefined;
}

/** The files in which one process keeps its copy of the log's records. */
export interface LogCache {
  /** For what is derived from the records. It is deleted whenever the copy starts over. */
  readonly directory: string;
  /** Resolves when the files hold all that has been read so far. @throws StoreFailure */
  saved(): Promise<void>;
}

/** How processes wake each other's waiters. A notification can be lost, so waiters poll too. */
export interface Notifications {
  /** Tells the other processes of a durable write, in the background. Never fails. */
  notify(topic: string): void;
  /**
   * Calls `wake` when another process may have notified `topic`, and reads show its write. Wake-ups
   * that bring nothing delay the next ones, by at most `delayMsMax`.
   */
  subscribe(topic: string, wake: () => void, delayMsMax: number): Subscription;
}

export interface Subscription {
  /** The subscriber has got what it waited for, so its next wake-up comes without delay. */
  found(): void;
  /** While it is false, a wake-up is kept for later and costs no read. True at first. */
  setWaiting(isWaiting: boolean): void;
  close(): void;
}

/** @param isGivenUp the caller has stopped waiting, and will probably try again */
export type EndRenewal = (isGivenUp: boolean) => void;

export interface SharedLog {
  /** Undefined for an owner, and if the service has no notifications. */
  readonly notifications?: Notifications | undefined;
  /** Undefined if the records are only in memory. */
  readonly cache?: LogCache | undefined;
  /** The time that all users of the store agree on. It never goes back. */
  readonly clock: Clock;
  /**
   * Await this at the start of each external call. Afterwards the store, and all that an owner has
   * cached from it, reflects every write that was acknowledged to anybody before. Returns undefined
   * if that is so already.
   * @throws StoreFailure, as a rejection; "passive" for an owner, LogOwned for a command
   */
  catchUp(): Promise<void> | undefined;
  /**
   * For a call that will probably write without reading. If true, the call needs no `catchUp`: its
   * first read catches up, and a frame is committed only at the end of the log anyway. False while
   * other processes write.
   */
  deferCatchUp(): boolean;
  /**
   * Await this before a response that promises something although it wrote nothing, such as "that
   * message is already queued". A database can show another process's frame that a failover would
   * still lose. Afterwards all that was read is durable. Returns undefined if that is so already.
   * @throws StoreFailure, as a rejection; "outdated" if it is lost
   */
  confirm(): Promise<void> | undefined;
  /**
   * For a caller that chooses what to write, among things that other processes choose from too.
   * Resolves when this process has read their writes, and they wait for it. Batches that are
   * applied without further I/O get into the frame of that turn. Undefined if there is nothing to
   * wait for, as when writers take no turns just now. Never rejects.
   */
  turn?(): Promise<void> | undefined;
  /**
   * Call this at the start of a call that renews a lease, and the returned function when
   * that call ends. If the renewal is slow, other processes are asked to give way to it.
   * Undefined for an owner.
   */
  beginRenewal(): EndRenewal | undefined;
  /** The number of the last frame that this instance has written; 0 if there is none. */
  lastOwnFrame(): number;
  /**
   * Await this before the first grant. It runs `recover` if some process has noticed that the store
   * lost acknowledged frames, and none has recovered since. After a later loss this instance writes
   * nothing more. `ageMs` is at least the age of the last frame before this instance was opened.
   * It is counted by the store's clock, so a later call never gets a smaller one for that frame.
   * @throws StoreFailure, and what `recover` throws
   */
  afterLoss(recover: (ageMs: number) => Promise<void>): Promise<void>;
  /** Appends a frame, even an empty one. @throws StoreFailure, as a rejection */
  renew(): Promise<void>;
  /** Aborted, with a StoreFailure, when this instance can no longer be used. */
  readonly ended: AbortSignal;
  /** Ends this instance without waiting for its requests, whose outcomes then stay unknown. */
  abandon(): void;
  status(): LogStatus;
}
