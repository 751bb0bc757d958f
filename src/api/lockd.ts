/**
 * The one interface of lockd. Implemented twice: by the engine in this process
 * (`src/engine/engine.ts`) and over HTTP (`src/client/transports/http/http-lockd.ts`). Commands,
 * sessions, the server and most tests hold a `Lockd` and cannot tell which.
 *
 * Requests carry raw input: names as typed, numbers as values or decimal text. The engine validates
 * it, always in the same order, so that both implementations (the "carriers") give the same code
 * for the same mistake. Times are whole seconds unless `exact` is set. Every method rejects with a
 * `LockdError`; an aborted call rejects with the signal's reason.
 */

import type { Attachments } from "./attachments.ts";
import type { Backups } from "./backups.ts";
import type { Cluster } from "./cluster.ts";
import type { Exact } from "./exact-seconds.ts";
import type { Islands } from "./islands.ts";
import type { Observation } from "./observation.ts";
import type { Caller } from "./operations/operation.ts";
import type { Queries } from "./queries.ts";
import type { Queues, ServedQueues } from "./queues.ts";
import type { Transactions } from "./transactions.ts";

/** Input bytes. A stream is read once. */
export type BodyIn = Uint8Array | AsyncIterable<Uint8Array>;

/** Output bytes: a buffer if small, otherwise a stream that must be read or closed. */
export type BodyOut = Uint8Array | BodyOutStream;

export interface BodyOutStream extends AsyncIterable<Uint8Array> {
  /** Releases the source without reading the rest; idempotent. */
  close(): Promise<void>;
}

/** Options that every call accepts. */
export interface LockdCall {
  readonly signal?: AbortSignal | undefined;
  /**
   * Aborts only waiting; work that needs no wait still completes. Servers set it because a client
   * may half-close its connection and still read. Default: `signal`.
   */
  readonly waitSignal?: AbortSignal | undefined;
  /** 1 to 128 printable ASCII characters; generated when absent. */
  readonly correlationId?: string | undefined;
  /** Timeout of the whole call in milliseconds; honoured over HTTP. */
  readonly timeoutMs?: number | undefined;
  /** Set by a server with mTLS. Without one, everything is allowed and owners stay as given. */
  readonly caller?: Caller | undefined;
  /**
   * The longest payload, or page of payloads, that the caller's wire carries. A dequeue or a
   * subscription fails with `use_http` before it leases more.
   */
  readonly payloadBytesMax?: number | undefined;
  /** Set by a server, so that the engine can take a place back from a client that does not read. */
  readonly reader?: AnswerReader | undefined;
}

/** The client that a streamed answer goes to. */
export interface AnswerReader {
  /** How long the server has waited for the client to take more; 0 if it does not wait. */
  stalledMs(): number;
  /** Ends the answer in a way that the client cannot mistake for a complete one. */
  breakOff(): void;
}

/** A number, or its decimal text still to be checked (a header, a flag). */
export type Decimal = number | string;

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
  /** <= 0 or absent: the default (30); above the maximum: clamped. */
  readonly ttlSeconds?: number | undefined;
  /** -1: do not wait; 0 or absent: for ever; > 0: at most this long; < -1: the server's limit. */
  readonly blockSeconds?: number | undefined;
  readonly ifNotExists?: boolean | undefined;
  /** Join the transaction with this id (an xid) instead of starting a new one. */
  readonly txnId?: string | undefined;
  /** See `DecideRequest.txnLocal`. */
  readonly txnLocal?: boolean | undefined;
  /**
   * 16 to 128 visible ASCII characters, unguessable. Repeating the request within 30 s returns the
   * lease of the first attempt. Old servers ignore it.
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
  /** The key after trimming and prefix removal, before lower-casing. */
  readonly key: string;
  readonly owner: string;
  readonly leaseId: string;
  readonly txnId: string;
  readonly expiresAtUnix: number;
  /** Only for exact seconds: when the lease ends. `expiresAtUnix` is this, rounded down. */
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
  /** Only for exact seconds: when the lease ends. */
  readonly expiresAtMs?: number | undefined;
  readonly fencingToken: number;
  /** The version the holder sees; 0 if nothing was ever committed or staged. */
  readonly version: number;
  readonly stateEtag: string | undefined;
}

export interface ReleaseRequest extends LeaseAddress {
  readonly rollback?: boolean | undefined;
  /** Commits the lease's transaction even if this key is unchanged. Older servers refuse it. */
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
  /** Commit and release in the same call. Old servers ignore it; check `released`. */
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

/** The cost of a mutate. This engine never spills, so it reports 0 for the last three. */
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
  /** undefined for a key that was never acquired. */
  readonly updatedAtUnix: number | undefined;
  readonly metadata: KeyMetadata;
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
  /** Callers waiting at the server, or in any process on a directory; undefined if unknown. */
  readonly waiters: number | undefined;
  /** The 20 of them who have waited longest, in that order; absent if there are none. */
  readonly waiting?: readonly KeyWaiter[] | undefined;
  /** True when uncommitted changes are staged. */
  readonly staged: boolean;
  /** The lease has expired, and keeps the key until the outcome of its transaction is known. */
  readonly inDoubt?: true | undefined;
}

export interface Lockd {
  /** Overview and change stream; never writes. */
  readonly observation: Observation;
  /** Files stored with the state of a key. */
  readonly attachments: Attachments;
  /** Queues on the same store. */
  readonly queues: Queues;
  /** Search by document content, and the search settings of namespaces. */
  readonly queries: Queries;
  /** Atomic commit or rollback of several keys and messages. */
  readonly transactions: Transactions;
  /** Members, leader and registry of the servers of all islands. */
  readonly cluster: Cluster;
  /** The votes by which islands agree. */
  readonly islands: Islands;
  /** Backup and restore. */
  readonly backups: Backups;
  /**
   * Takes the exclusive lease of a key.
   * @throws waiting, already_exists, shutdown_draining, idempotency_conflict
   */
  acquire(request: AcquireRequest, call?: LockdCall): Promise<AcquireResult>;
  /** Renews a lease. @throws lease_required, lease_expired, fencing_mismatch */
  keepAlive(request: KeepAliveRequest, call?: LockdCall): Promise<KeepAliveResult>;
  /** Ends a lease, committing (default) or discarding what it staged. Idempotent. */
  release(request: ReleaseRequest, call?: LockdCall): Promise<ReleaseResult>;
  /** Reads a state: staged changes included with a lease, the committed one with `public`. */
  get(request: GetRequest, call?: LockdCall): Promise<StateResult>;
  /** Stages a whole JSON state. @throws version_conflict, etag_mismatch, lease errors */
  update(request: UpdateRequest, body: BodyIn, call?: LockdCall): Promise<UpdateResult>;
  /**
   * Stages changes to parts of the state; all of them apply or none. Not idempotent if one of them
   * is an increment or decrement.
   * @throws invalid_mutations, invalid_body, document_too_large, version_conflict, etag_mismatch
   */
  mutate(request: MutateRequest, call?: LockdCall): Promise<MutateResult>;
  /** Stages the removal of the state. */
  remove(request: RemoveRequest, call?: LockdCall): Promise<RemoveResult>;
  /** Stages a change of the key's metadata. */
  updateMetadata(request: UpdateMetadataRequest, call?: LockdCall): Promise<UpdateMetadataResult>;
  /** Describes a key; needs no lease and has no side effects. */
  describe(request: KeyAddress, call?: LockdCall): Promise<DescribeResult>;
  /** Holder, token, time left and waiters of a key. */
  status(request: KeyAddress, call?: LockdCall): Promise<StatusResult>;
  /** Closes the store or connections that this object owns; idempotent. Releases no leases. */
  close(): Promise<void>;
}

/**
 * A `Lockd` with the extra methods that a server needs. A chunk of an input stream is valid only
 * until the next one is requested, so implementations must copy what they keep.
 */
export interface ServedLockd extends Lockd {
  readonly queues: ServedQueues;
  /** The limit of a state, and of the body of a mutate. */
  readonly jsonBytesMax: number;
  /**
   * Makes every acquire, waiting ones included, fail with `shutdown_draining`; the retry hint of
   * those errors counts down from `graceMs`. All other calls keep working. Idempotent.
   */
  beginDrain(graceMs: number): void;
  /** Number of active leases that were granted or renewed through this object. */
  liveLeases(): number;
}
