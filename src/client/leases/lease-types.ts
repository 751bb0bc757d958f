/** The library's public types for leases, states and attachments. */
import type { AcquireBackoff } from "../../api/transport-call.ts";
import type { BodyInput, Call, CallOptions, OnceBody } from "../calls/call-types.ts";

export type { AcquireBackoff };

/** What to acquire, for whom, and how long to wait. */
export interface AcquireRequest {
  /** If absent or empty, the server generates a key. */
  key?: string | undefined;
  namespace?: string | undefined;
  /** Identity shown to others; not empty. */
  owner: string;
  /** Lease time, ms, > 0. */
  ttlMs: number;
  /** Wait for a held key: ms, "forever" (default) or "none" (one request; 0 means the same). */
  waitMs?: number | "forever" | "none" | undefined;
  /** Makes a semaphore: takes whichever of the keys `KEY/1` to `KEY/N` is free first. */
  slots?: number | undefined;
  ifNotExists?: boolean | undefined;
  txnId?: string | undefined;
  /**
   * Only with `txnId`. True: the transaction is local to this island, and never waits for another.
   * False: it may span islands. By default a known transaction stays what it is, and a new one may
   * span islands.
   */
  txnLocal?: boolean | undefined;
  /**
   * 16 to 128 unguessable, visible ASCII characters. Repeating the request within 30 s returns the
   * same lease, even in another process. By default each call generates one, so that a retry finds
   * a lease whose response was lost.
   */
  idempotencyKey?: string | undefined;
  /** Renews the lease after half of each TTL, until `release` is called. Default: false. */
  autoKeepAlive?: boolean | undefined;
  backoff?: Partial<AcquireBackoff> | undefined;
}

/** The options of a lease. By default the owner is `<host>-<pid>`, and `ttlMs` is 30 000. */
export type LeaseOptions = CallOptions & {
  [Name in Exclude<keyof AcquireRequest, "key">]?: AcquireRequest[Name] | undefined;
};

/** A key, alone or with the options of its lease. */
export type LeaseKey = string | (LeaseOptions & { key: string }) | AcquireRequest;

/** A function that runs under a lease. */
export type Work<T> = (lease: LeaseSession) => T | Promise<T>;

/** The options may stand before or after the function. */
export type LeaseWork<T> =
  | [key: LeaseKey, work: Work<T>, options?: LeaseOptions | AbortSignal | undefined]
  | [key: string, options: LeaseOptions, work: Work<T>];

/** The holder of a key. The fields are absent if the holder could not be found out. */
export interface Holder {
  readonly owner?: string | undefined;
  /** When the key is free, unless the lease is renewed. */
  readonly expiresAt?: Date | undefined;
}

/** Somebody else holds the key. */
export interface Busy {
  readonly acquired: false;
  readonly holder: Holder;
}

/** The conditions of a compare-and-swap. */
export interface CasOptions {
  /**
   * The expected etag; `ifVersion` is the expected version. Both default to what the session saw
   * last. `null` removes the condition.
   */
  ifEtag?: string | null | undefined;
  ifVersion?: number | null | undefined;
}

/** Conditions of an update. It fails unless the body has the expected size and hash, if given. */
export interface UpdateOptions extends CasOptions {
  expectedSha256?: string | undefined;
  expectedBytes?: number | undefined;
  queryHidden?: boolean | undefined;
}

/** Conditions of a mutation. `queryHidden` hides the key from queries. */
export interface MutateOptions extends CasOptions {
  queryHidden?: boolean | undefined;
}

/** Options of a mutation that is applied in this process. */
export interface MutateLocalOptions extends MutateOptions {
  /** Base directory for relative paths in file values; without it they are an error. */
  baseDir?: string | undefined;
  /** Opens the file of a file value; called up to twice for each. */
  openFile?: ((file: string) => AsyncIterable<Uint8Array>) | undefined;
  /** Unless conditions are given, expect the etag and version just read. Default: true. */
  useFetchedCas?: boolean | undefined;
}

/** The version, etag and size of the state that was staged. */
export interface UpdateResult {
  newVersion: number;
  newStateEtag: string;
  bytes: number;
  queryHidden?: boolean;
}

/** A state as it was read. Its body can be consumed once. */
export interface StateSnapshot extends OnceBody {
  readonly exists: boolean;
  readonly etag: string;
  readonly version: number;
}

/** An attachment's name, size and hash. */
export interface AttachmentInfo {
  /** A UUIDv7. Replacing the attachment under the same name keeps the id. */
  id: string;
  name: string;
  /** Bytes. */
  size: number;
  /** Lower-case hex SHA-256 of the bytes. */
  sha256?: string;
  contentType?: string;
  createdAt?: Date;
  updatedAt?: Date;
}

/** If both id and name are given, both must match. */
export type AttachmentSelector =
  { id: string; name?: string | undefined } | { id?: string | undefined; name: string };

/** An attachment to stage. */
export interface AttachOptions {
  /** Unique within the key; any text of at most 1024 bytes of UTF-8. */
  name: string;
  /** Streamed without buffering; retried on another endpoint only if it can be read again. */
  body: BodyInput;
  /** `application/octet-stream` by default. */
  contentType?: string | undefined;
  /** Size limit in bytes; 0 for none. Default: 1 TiB. */
  maxBytes?: number | undefined;
  /** Keep an attachment that exists under this name; the result says `noop`. */
  preventOverwrite?: boolean | undefined;
}

/** The attachment that is now staged, and the key's version. */
export interface AttachResult {
  attachment: AttachmentInfo;
  /** True when `preventOverwrite` kept what was there. */
  noop: boolean;
  version: number;
}

/** An attachment opened for reading. Reading rejects with `truncated` if it is short or corrupt. */
export type AttachmentBody = OnceBody & { readonly info: AttachmentInfo };

/** Read access to the attachments of a key. */
export interface AttachmentReader {
  list(options?: Call): Promise<AttachmentInfo[]>;
  /** @throws LockdApiError with code attachment_not_found */
  retrieve(selector: AttachmentSelector, options?: Call): Promise<AttachmentBody>;
  /** Opens one attachment at a time, closing each before the next. */
  retrieveAll(options?: Call): AsyncIterable<AttachmentBody>;
}

/** Attachments under a lease. Bodies that are still open when the session ends are closed. */
export interface AttachmentStore extends AttachmentReader {
  /** Stages; visible to others after the commit. @throws LeaseLostError, LockdApiError */
  attach(attachment: AttachOptions, options?: Call): Promise<AttachResult>;
  delete(
    selector: AttachmentSelector,
    options?: Call,
  ): Promise<{ deleted: boolean; version?: number }>;
  deleteAll(options?: Call): Promise<{ deleted: number; version?: number }>;
}

/** Methods shared by lease sessions and update contexts. */
export interface StateAccess {
  /** Reads the state, including staged changes. @throws LeaseLostError, LockdApiError */
  get(options?: Call): Promise<StateSnapshot>;
  /** null when there is no state. */
  getBytes(options?: Call): Promise<Uint8Array | null>;
  /** @throws StateNotFoundError when there is no state */
  load<T = unknown>(options?: Call): Promise<T>;
  loadOr<T>(fallback: T, options?: Call): Promise<T>;
  /** Stage a full JSON document. @throws ConflictError, LeaseLostError */
  update(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult>;
  updateBytes(body: Uint8Array, options?: Call<UpdateOptions>): Promise<UpdateResult>;
  /** As `update`, but without buffering, and so without retries. */
  updateStream(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult>;
  save(value: unknown, options?: Call<UpdateOptions>): Promise<UpdateResult>;
  /**
   * Changes the state on the server. Takes an array of LQL expressions, or one text with several.
   * An increment without conditions is never sent twice.
   * @throws LqlSyntaxError, ConflictError, LeaseLostError
   */
  mutate(lql: string | readonly string[], options?: Call<MutateOptions>): Promise<UpdateResult>;
  /** As `mutate`, but applied in this process, so values may come from files. No retries. */
  mutateLocal(
    lql: string | readonly string[],
    options?: Call<MutateLocalOptions>,
  ): Promise<UpdateResult>;
  updateMetadata(
    metadata: { queryHidden: boolean },
    options?: Call<{ ifVersion?: number | null | undefined }>,
  ): Promise<{ version: number; queryHidden?: boolean }>;
  remove(options?: Call<CasOptions>): Promise<{ removed: boolean; newVersion?: number }>;
  /**
   * Replaces the state, commits and releases, in one round trip. After a failure the lease is no
   * longer renewed.
   * @throws ConflictError, LeaseLostError
   */
  updateAndRelease(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult>;
  /**
   * As updateAndRelease, with an ordinary value. At the end of `withLease` it saves one of the
   * three calls and durable writes. It commits at once, so a later exception does not roll it back.
   */
  saveAndRelease(value: unknown, options?: Call<UpdateOptions>): Promise<UpdateResult>;
}

/**
 * A held lease. `await using` releases it and **commits, even after an exception**, unless
 * `rollbackOnDispose` is set.
 */
export interface LeaseSession extends StateAccess, AsyncDisposable {
  readonly namespace: string;
  readonly key: string;
  readonly leaseId: string;
  /**
   * What joins this id is committed with the key's changes, but not by a plain release of the
   * unchanged key. "What joins an id" in `docs/reference/transactions.md` lists such limits;
   * for all or nothing, use `transaction()`.
   */
  readonly txnId: string;
  readonly owner: string;
  readonly expiresAt: Date;
  readonly version: number;
  readonly stateEtag: string;
  readonly fencingToken: number;
  readonly correlationId?: string;
  readonly endpoint: string;
  readonly released: boolean;
  /** The protocol's own values, in Unix seconds. */
  readonly raw: { readonly expiresAtUnix: number };
  /** Aborts when the lease is or may be lost, a drain is announced, or the client closes. */
  readonly signal: AbortSignal;
  /** `await using` and `close({ releaseSessions: true })` discard the changes. Default: false. */
  rollbackOnDispose: boolean;
  readonly attachments: AttachmentStore;
  /** Renews the lease, by default for its original `ttlMs`. @throws LeaseLostError */
  keepAlive(options?: Call<{ ttlMs?: number | undefined }>): Promise<Date>;
  /**
   * Commits (default) or rolls back. Renewals stop with this call: if it fails, call it again or
   * let the lease expire.
   * @throws LeaseLostError when staged work was lost
   */
  release(options?: Call<{ rollback?: boolean | undefined }>): Promise<void>;
  /** As `release`, limited to `closeTimeoutMs`. */
  close(): Promise<void>;
}

/** What the handler of `acquireForUpdate` receives: the session and the state at acquire. */
export interface UpdateContext extends StateAccess {
  readonly session: LeaseSession;
  /** Arrives with the lease: read it with `await state.json()` if `state.exists`. */
  readonly state: StateSnapshot;
  /** Aborts with the caller's signal, a failed keepalive or an announced drain. */
  readonly signal: AbortSignal;
  /** Counts from 1. */
  readonly attempt: number;
  keepAlive(options?: Call<{ ttlMs?: number | undefined }>): Promise<Date>;
}

/** A session together with the state at the time of the acquire. */
export interface UpdateSession extends LeaseSession {
  readonly state: StateSnapshot;
}

/**
 * What `describe` reports about a key. It needs no lease. `owner`, `leaseId` and `expiresAt` stay
 * after the lease has expired, until the next acquire or sweep. `expiresAt` is rounded down to a
 * second.
 */
export interface KeyDescription {
  readonly namespace: string;
  readonly key: string;
  readonly owner?: string;
  readonly leaseId?: string;
  readonly expiresAt?: Date;
  readonly version: number;
  readonly stateEtag: string;
  readonly updatedAt?: Date;
  readonly queryHidden?: boolean;
  /** The database that the holder's prepared transaction waits for. */
  readonly decider?: string;
  readonly raw: { readonly expiresAtUnix?: number; readonly updatedAtUnix?: number };
}

/** A read sees the committed state. With `leaseId` it sees what that lease has staged. */
export interface ReadOptions {
  namespace?: string | undefined;
  leaseId?: string | undefined;
  public?: boolean | undefined;
}

/** Identifies a lease that another client or process acquired. */
export interface LeaseIds {
  key: string;
  namespace?: string | undefined;
  leaseId: string;
  txnId?: string | undefined;
  fencingToken?: number | undefined;
}
