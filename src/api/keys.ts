/** The requests and responses of the calls on one key: its lease, its state and its metadata. */
import type { BodyOut } from "./bodies.ts";
import type { Decimal } from "./call.ts";
import type { Exact } from "./exact-seconds.ts";

export interface KeyAddress {
  readonly namespace?: string | undefined;
  readonly key?: string | undefined;
}

/** Identifies a held lease by the values that acquire returned. */
export interface LeaseAddress extends KeyAddress {
  readonly leaseId?: string | undefined;
  readonly txnId?: string | undefined;
  readonly fencingToken?: Decimal | undefined;
}

export interface AcquireRequest extends KeyAddress, Exact {
  readonly owner?: string | undefined;
  /** The lease's TTL. <= 0 or absent: the default (30); above the maximum: clamped. */
  readonly ttlSeconds?: number | undefined;
  /**
   * How long to wait for a held key. -1: do not wait; 0 or absent: for ever; > 0: at most this
   * long; < -1: the server's limit.
   */
  readonly blockSeconds?: number | undefined;
  readonly ifNotExists?: boolean | undefined;
  /** Join the transaction with this id (an xid) instead of starting a new one. */
  readonly txnId?: string | undefined;
  /** See `DecideRequest.txnLocal`. */
  readonly txnLocal?: boolean | undefined;
  /**
   * 16 to 128 visible ASCII characters, unguessable. Repeating the request within 30 s returns the
   * lease of the first attempt. Go servers ignore it.
   */
  readonly idempotencyKey?: string | undefined;
  /**
   * Also return the current state, which saves a call. Only a hint: `state` stays undefined if the
   * state is too large to be stored inline, or if the server is old.
   */
  readonly returnState?: boolean | undefined;
}

export interface AcquireResult {
  readonly namespace: string;
  /** The key after trimming and prefix removal, before folding. */
  readonly key: string;
  /** True if the namespace has folded capitals of the key. */
  readonly folded?: boolean | undefined;
  readonly owner: string;
  readonly leaseId: string;
  readonly txnId: string;
  readonly expiresAtUnix: number;
  /** When the lease ends, if the request was `exact`. `expiresAtUnix` is this, rounded down. */
  readonly expiresAtMs?: number | undefined;
  /** Committed version; 0 for a new key. */
  readonly version: number;
  readonly stateEtag: string | undefined;
  readonly fencingToken: number;
  readonly correlationId: string;
  /** True when an earlier attempt of the same request was granted this lease. */
  readonly replayed?: boolean | undefined;
  /** The committed state, if `returnState` was set and honoured. */
  readonly state: StateResult | undefined;
}

export interface KeepAliveRequest extends LeaseAddress, Exact {
  readonly ttlSeconds?: number | undefined;
}

export interface KeepAliveResult {
  readonly expiresAtUnix: number;
  /** When the lease ends, if the request was `exact`. */
  readonly expiresAtMs?: number | undefined;
  readonly fencingToken: number;
  /** The version the holder sees; 0 if nothing was ever committed or staged. */
  readonly version: number;
  readonly stateEtag: string | undefined;
}

export interface ReleaseRequest extends LeaseAddress {
  readonly rollback?: boolean | undefined;
  /**
   * Commits the lease's transaction even if this key is unchanged. Go and pre-0.3.0 servers refuse
   * it.
   */
  readonly decide?: boolean | undefined;
}

export interface ReleaseResult {
  /** The caller no longer holds the lease. This does not imply that anything was committed. */
  readonly released: boolean;
  /** True if the lease had already ended, so that its staged changes were discarded. */
  readonly lost?: boolean | undefined;
}

export interface GetRequest extends LeaseAddress {
  /** Read the committed state without a lease; ignored if a lease id is given. */
  readonly public?: boolean | undefined;
}

/** A key's state. If it has none, `exists` is false, the version 0 and the etag empty. */
export interface StateResult {
  readonly exists: boolean;
  readonly version: number;
  /** Lower-case hex SHA-256 of the stored bytes. */
  readonly etag: string;
  readonly size: number;
  readonly body: BodyOut;
  /** The fencing token, if the state was read under a lease. */
  readonly fencingToken: number | undefined;
}

export interface CasConditions {
  readonly ifVersion?: Decimal | undefined;
  readonly ifStateEtag?: string | undefined;
}

/** Options common to update and mutate. */
interface ChangeRequest extends LeaseAddress, CasConditions {
  /** Hides the key from queries, or unhides it, in the same write; a boolean or its text. */
  readonly queryHidden?: boolean | string | undefined;
  /** Commit and release in the same call. Go servers ignore it; check `released`. */
  readonly release?: "commit" | undefined;
}

export interface UpdateRequest extends ChangeRequest {
  /** SHA-256 (hex) of the body as sent, before compaction. */
  readonly expectedSha256?: string | undefined;
  /** Length of the body as sent, before compaction. */
  readonly expectedBytes?: Decimal | undefined;
}

export interface KeyMetadata {
  /** True if the key is hidden from queries, otherwise absent. */
  readonly queryHidden?: true;
}

export interface UpdateResult {
  readonly newVersion: number;
  readonly newStateEtag: string;
  /** Stored (compacted) length. */
  readonly bytes: number;
  readonly metadata: KeyMetadata;
  readonly fencingToken: number;
  /** True when the same call also committed and released. */
  readonly released: boolean;
}

export interface MutateRequest extends ChangeRequest {
  /** LQL mutations, one per element, applied in order; blank ones are ignored. */
  readonly mutations: readonly string[];
}

/** The cost of a mutate. lockd uses no temporary files for it, so the last three are always 0. */
export interface MutateCounters {
  readonly candidatesSeen: number;
  readonly candidatesWritten: number;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly bytesCaptured: number;
  readonly spillCount: number;
  readonly spillBytes: number;
}

export interface MutateResult extends UpdateResult {
  readonly counters: MutateCounters;
}

export interface RemoveRequest extends LeaseAddress, CasConditions {}

export interface RemoveResult {
  readonly removed: boolean;
  /** Staged version, or the committed one when nothing was removed. */
  readonly newVersion: number;
  readonly fencingToken: number;
}

export interface UpdateMetadataRequest extends LeaseAddress {
  readonly ifVersion?: Decimal | undefined;
  readonly queryHidden?: boolean | string | undefined;
}

export interface UpdateMetadataResult {
  readonly namespace: string;
  readonly key: string;
  readonly version: number;
  readonly metadata: KeyMetadata;
  readonly fencingToken: number;
}

export interface DescribeResult {
  readonly namespace: string;
  /** The key as requested. */
  readonly key: string;
  readonly owner: string | undefined;
  readonly leaseId: string | undefined;
  readonly expiresAtUnix: number | undefined;
  readonly version: number;
  readonly stateEtag: string | undefined;
  /** Undefined for a key that was never acquired. */
  readonly updatedAtUnix: number | undefined;
  readonly metadata: KeyMetadata;
  /** The database that the holder's prepared transaction waits for. The key is held until then. */
  readonly decider?: string | undefined;
}

/** A caller that waits for a key. */
export interface KeyWaiter {
  readonly owner: string;
  readonly sinceUnixMs: number;
}

/** Who holds a key and who waits for it. */
export interface StatusResult extends DescribeResult {
  readonly held: boolean;
  readonly acquiredAtUnix: number | undefined;
  /** Token of the current lease, or the last one issued; 0 for a key never acquired. */
  readonly fencingToken: number;
  readonly txnId: string | undefined;
  /** Milliseconds until the lease expires, by the engine's clock; undefined if the key is free. */
  readonly remainingMs: number | undefined;
  /**
   * The number of waiters at the server, or in all processes that share a directory; undefined if
   * unknown.
   */
  readonly waiters: number | undefined;
  /** The 20 waiters who have waited longest, in that order; absent if there are none. */
  readonly waiting?: readonly KeyWaiter[] | undefined;
  /** True when uncommitted changes are staged. */
  readonly staged: boolean;
  /** The lease has expired, but the key stays locked until its transaction's outcome is known. */
  readonly inDoubt?: true | undefined;
}
