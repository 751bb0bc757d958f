import type { BundleOptions } from "../api/credentials.ts";
import type { Lockd } from "../api/lockd.ts";
import type { AcquireBackoff } from "../api/transport-call.ts";
import type { CommonOptions, ServerOptions } from "../platform/client-ports.ts";
import type { ObservationMethods } from "./observation/observation-types.ts";
import type { QueryMethods } from "./query/query-types.ts";
import type { QueueClient } from "./queue/queue-types.ts";
import type { TcApi } from "./txn/tc-calls.ts";
import type { TransactionMethods } from "./txn/txn-types.ts";

/** Common to every call. A plain AbortSignal may be passed instead. */
export interface CallOptions {
  /** Aborting cancels the request; the call rejects with `signal.reason`. */
  signal?: AbortSignal | undefined;
  /** Limit for the whole call including retries, ms. Replaces built-in limits. */
  timeoutMs?: number | undefined;
  /** 1 to 128 printable ASCII characters; anything else is a LockdConfigError. */
  correlationId?: string | undefined;
}
export type Call<T = unknown> = (T & CallOptions) | AbortSignal;
/** A call in another namespace than the client's. */
export type InNamespace = Call<{ namespace?: string | undefined }>;

export type BodySource =
  | string
  | Uint8Array
  | Blob
  | ReadableStream<Uint8Array>
  | NodeJS.ReadableStream
  | AsyncIterable<Uint8Array>;
/** A function is called once per attempt, so its body can be resent without buffering. */
export type BodyInput = BodySource | (() => BodySource | Promise<BodySource>);

/** Body that can be consumed once. Dispose to free the connection. */
export interface OnceBody extends AsyncDisposable {
  /** Length in bytes, if the server reported it. */
  readonly size?: number;
  stream(): ReadableStream<Uint8Array>;
  nodeStream(): NodeJS.ReadableStream;
  bytes(): Promise<Uint8Array>;
  text(): Promise<string>;
  json<T = unknown>(): Promise<T>;
  /** @returns bytes written */
  pipeTo(dst: WritableStream<Uint8Array> | NodeJS.WritableStream): Promise<number>;
  close(): Promise<void>;
}

export type { AcquireBackoff };

export interface AcquireRequest {
  /** If absent or empty, the server generates a key. */
  key?: string | undefined;
  namespace?: string | undefined;
  /** Identity shown to others; not empty. */
  owner: string;
  /** Lease time, ms, > 0. Older servers round it up to seconds. */
  ttlMs: number;
  /** Wait for a held key: ms, "forever" (default) or "none" (one request; 0 means the same). */
  waitMs?: number | "forever" | "none" | undefined;
  /** At most so many at a time: takes whichever of the keys `KEY/1` to `KEY/N` is free first. */
  slots?: number | undefined;
  ifNotExists?: boolean | undefined;
  txnId?: string | undefined;
  /**
   * With `txnId`. True: the transaction concerns this island alone, and never waits for another.
   * False: it may span islands. Default: as the island knows the id; a new one may span islands.
   */
  txnLocal?: boolean | undefined;
  /**
   * 16 to 128 unguessable, visible ASCII characters. Repeating the request within 30 s returns the
   * same lease, even in another process. Default: generated per call, so that the call's own
   * retries find a grant whose answer was lost.
   */
  idempotencyKey?: string | undefined;
  /** Renew the lease at half its time until `release` is called. Default: false. */
  autoKeepAlive?: boolean | undefined;
  backoff?: Partial<AcquireBackoff> | undefined;
}

/** The options of a lease. By default the owner is `<host>-<pid>`, and `ttlMs` is 30 000. */
export type LeaseOptions = CallOptions & {
  [Name in Exclude<keyof AcquireRequest, "key">]?: AcquireRequest[Name] | undefined;
};

/** A key, alone or with the options of its lease. */
export type LeaseKey = string | (LeaseOptions & { key: string }) | AcquireRequest;

/** What runs under a lease. */
export type Work<T> = (lease: LeaseSession) => T | Promise<T>;

/** The options may stand before or after the function. */
export type LeaseWork<T> =
  | [key: LeaseKey, work: Work<T>, options?: LeaseOptions | AbortSignal | undefined]
  | [key: string, options: LeaseOptions, work: Work<T>];

/** Who holds a key; empty if that could not be found out. */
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

export interface CasOptions {
  /** Expected etag (below: version). Default: the last one seen; null: no condition. */
  ifEtag?: string | null | undefined;
  ifVersion?: number | null | undefined;
}

export interface UpdateOptions extends CasOptions {
  expectedSha256?: string | undefined;
  expectedBytes?: number | undefined;
  queryHidden?: boolean | undefined;
}

export interface MutateOptions extends CasOptions {
  queryHidden?: boolean | undefined;
}

export interface MutateLocalOptions extends MutateOptions {
  /** Base directory for relative paths in file values; without it they are an error. */
  baseDir?: string | undefined;
  /** Opens the file of a file value; called up to twice for each. */
  openFile?: ((file: string) => AsyncIterable<Uint8Array>) | undefined;
  /** Unless conditions are given, expect the etag and version just read. Default: true. */
  useFetchedCas?: boolean | undefined;
}

export interface UpdateResult {
  newVersion: number;
  newStateEtag: string;
  bytes: number;
  queryHidden?: boolean;
}

export interface StateSnapshot extends OnceBody {
  readonly exists: boolean;
  readonly etag: string;
  readonly version: number;
}

export interface AttachmentInfo {
  /** UUIDv7; stays when the attachment is replaced under its name. */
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
  | { id: string; name?: string | undefined }
  | { id?: string | undefined; name: string };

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
  list(o?: Call): Promise<AttachmentInfo[]>;
  /** @throws LockdApiError with code attachment_not_found */
  retrieve(s: AttachmentSelector, o?: Call): Promise<AttachmentBody>;
  /** Opens one attachment at a time, closing each before the next. */
  retrieveAll(o?: Call): AsyncIterable<AttachmentBody>;
}

/** Attachments under a lease. What is opened here is closed when the session ends. */
export interface AttachmentStore extends AttachmentReader {
  /** Stages; visible to others after the commit. @throws LeaseLostError, LockdApiError */
  attach(a: AttachOptions, o?: Call): Promise<AttachResult>;
  delete(s: AttachmentSelector, o?: Call): Promise<{ deleted: boolean; version?: number }>;
  deleteAll(o?: Call): Promise<{ deleted: number; version?: number }>;
}

/** Methods shared by lease sessions and update contexts. */
export interface StateAccess {
  /** Reads the state, including staged changes. @throws LeaseLostError, LockdApiError */
  get(o?: Call): Promise<StateSnapshot>;
  /** null when there is no state. */
  getBytes(o?: Call): Promise<Uint8Array | null>;
  /** @throws StateNotFoundError when there is no state */
  load<T = unknown>(o?: Call): Promise<T>;
  loadOr<T>(fallback: T, o?: Call): Promise<T>;
  /** Stage a full JSON document. @throws ConflictError, LeaseLostError */
  update(body: BodyInput, o?: Call<UpdateOptions>): Promise<UpdateResult>;
  updateBytes(body: Uint8Array, o?: Call<UpdateOptions>): Promise<UpdateResult>;
  /** As `update`, but without buffering, and so without retries. */
  updateStream(body: BodyInput, o?: Call<UpdateOptions>): Promise<UpdateResult>;
  save(value: unknown, o?: Call<UpdateOptions>): Promise<UpdateResult>;
  /**
   * Changes the state on the server. Takes an array of LQL expressions, or one text with several.
   * An increment without conditions is never sent twice.
   * @throws LqlSyntaxError, ConflictError, LeaseLostError
   */
  mutate(lql: string | readonly string[], o?: Call<MutateOptions>): Promise<UpdateResult>;
  /** As `mutate`, but applied in this process, so values may come from files. No retries. */
  mutateLocal(lql: string | readonly string[], o?: Call<MutateLocalOptions>): Promise<UpdateResult>;
  updateMetadata(
    m: { queryHidden: boolean },
    o?: Call<{ ifVersion?: number | null | undefined }>,
  ): Promise<{ version: number; queryHidden?: boolean }>;
  remove(o?: Call<CasOptions>): Promise<{ removed: boolean; newVersion?: number }>;
  /**
   * Replace the state, commit and release, in one round trip where the server can. The session is
   * released afterwards; there is no rolling back. If it fails, the lease is no longer renewed.
   * @throws ConflictError, LeaseLostError
   */
  updateAndRelease(body: BodyInput, o?: Call<UpdateOptions>): Promise<UpdateResult>;
  /** As updateAndRelease, with an ordinary value. */
  saveAndRelease(value: unknown, o?: Call<UpdateOptions>): Promise<UpdateResult>;
}

export interface LeaseSession extends StateAccess, AsyncDisposable {
  readonly namespace: string;
  readonly key: string;
  readonly leaseId: string;
  readonly txnId: string;
  readonly owner: string;
  readonly expiresAt: Date;
  readonly version: number;
  readonly stateEtag: string;
  readonly fencingToken: number;
  readonly correlationId?: string;
  readonly endpoint: string;
  readonly released: boolean;
  /** Numbers as on the wire. */
  readonly raw: { readonly expiresAtUnix: number };
  /** Aborts when the lease is lost or about to be, its server drains, or the client closes. */
  readonly signal: AbortSignal;
  rollbackOnDispose: boolean;
  readonly attachments: AttachmentStore;
  /** Renews the lease, by default for its original `ttlMs`. @throws LeaseLostError */
  keepAlive(o?: Call<{ ttlMs?: number | undefined }>): Promise<Date>;
  /**
   * Commits (default) or rolls back. Renewals stop with this call: if it fails, call it again or
   * let the lease expire.
   * @throws LeaseLostError when staged work was lost
   */
  release(o?: Call<{ rollback?: boolean | undefined }>): Promise<void>;
  /** As `release`, limited to `closeTimeoutMs`. */
  close(): Promise<void>;
}

/** What the handler of `acquireForUpdate` receives: the session and the state at acquire. */
export interface UpdateContext extends StateAccess {
  readonly session: LeaseSession;
  readonly state: StateSnapshot;
  /** Aborts with the caller's signal, a failed keepalive or a draining server. */
  readonly signal: AbortSignal;
  /** Counts from 1. */
  readonly attempt: number;
  keepAlive(o?: Call<{ ttlMs?: number | undefined }>): Promise<Date>;
}

export interface UpdateSession extends LeaseSession {
  readonly state: StateSnapshot;
}

/** What is known of a key without a lease. */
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
  readonly raw: { readonly expiresAtUnix?: number; readonly updatedAtUnix?: number };
}

export interface ReadOptions {
  namespace?: string | undefined;
  leaseId?: string | undefined;
  public?: boolean | undefined;
}

/** A lease obtained elsewhere. */
export interface LeaseIds {
  key: string;
  namespace?: string | undefined;
  leaseId: string;
  txnId?: string | undefined;
  fencingToken?: number | undefined;
}

export interface LockdClient
  extends QueueClient,
    QueryMethods,
    TransactionMethods,
    ObservationMethods,
    AsyncDisposable {
  readonly tc: TcApi;
  readonly namespace: string;
  useNamespace(ns: string): void;
  useLeaseId(id: string): void;
  clearLeaseId(id?: string): void;
  registerLeaseToken(leaseId: string, token: number): void;
  /**
   * Waits for the key, runs `work` once while the lease is renewed, releases it, and returns what
   * `work` returned. What it saved is committed, or discarded if it throws. `lease.signal` aborts
   * when the lease is lost and when your signal does; `timeoutMs` limits only the acquire.
   *
   * @example const rows = await lockd.withLease("reports/daily", (lease) => build(lease.signal));
   * @throws what `work` throws; LeaseLostError if the lease did not last until it returned
   */
  withLease<T>(...call: LeaseWork<T>): Promise<T>;
  /** As `withLease`, but does not wait unless `waitMs` says so, and a held key is no error. */
  tryWithLease<T>(...call: LeaseWork<T>): Promise<{ acquired: true; value: T } | Busy>;
  /** Waits for the key. The lease is yours to release, and is not renewed unless you say so. */
  acquire(key: string | AcquireRequest, o?: LeaseOptions): Promise<LeaseSession>;
  acquire(r: AcquireRequest, o?: Call): Promise<LeaseSession>;
  /** As `acquire`, but does not wait unless `waitMs` says so, and a held key is no error. */
  tryAcquire(
    key: LeaseKey,
    o?: LeaseOptions | AbortSignal,
  ): Promise<{ acquired: true; lease: LeaseSession } | Busy>;
  /**
   * Runs `handler` under a lease that is kept alive; commits what it staged when it resolves, and
   * rolls back when it throws.
   *
   * After a lost lease or a failing server it **may run the handler again**: nothing of the earlier
   * run was committed. Pass `{ retryHandler: false }` when the handler has effects elsewhere (a
   * payment, an e-mail). A handler that kept this process too busy to renew the lease is not run
   * again.
   */
  acquireForUpdate<T>(
    r: string | AcquireRequest,
    handler: (c: UpdateContext) => Promise<T>,
    o?: Call<LeaseOptions & { retryHandler?: boolean | undefined }>,
  ): Promise<T>;
  acquireForUpdate(r: AcquireRequest, o?: Call): Promise<UpdateSession>;
  get(key: string, o?: Call<ReadOptions>): Promise<StateSnapshot>;
  getBytes(key: string, o?: Call<ReadOptions>): Promise<Uint8Array | null>;
  load<T = unknown>(key: string, o?: Call<ReadOptions>): Promise<T>;
  loadOr<T>(key: string, fallback: T, o?: Call<ReadOptions>): Promise<T>;
  describe(key: string, o?: InNamespace): Promise<KeyDescription>;
  /** A session-shaped view on a lease obtained elsewhere; does not auto-release. */
  attachSession(s: LeaseIds): LeaseSession;
  /** The committed attachments of a key. */
  publicAttachments(key: string, o?: { namespace?: string | undefined }): AttachmentReader;
  close(o?: { releaseSessions?: boolean | undefined }): Promise<void>;
}

/** Structured events `client.<area>.<event>`; never state, tokens or key material. */
export interface ClientLogger {
  debug(event: string, fields?: Readonly<Record<string, unknown>>): void;
  warn(event: string, fields?: Readonly<Record<string, unknown>>): void;
}

/** Options of every client, whether it uses a server or a local store. */
export interface SessionOptions extends CommonOptions {
  /** Namespace of calls that name none. Default: `default`. */
  namespace?: string | undefined;
  /** Limit for the acquire and first read of `acquireForUpdate`, ms. Default: 900 000. */
  forUpdateTimeoutMs?: number | undefined;
  /** When a server drains, abort its sessions' signals and release them. Default: true. */
  drainAware?: boolean | undefined;
  logger?: ClientLogger | undefined;
}

export interface ClientOptions extends SessionOptions, ServerOptions, BundleOptions {
  /** Carries the calls instead of HTTP (an engine in this process); closed with the client. */
  transport?: Lockd | undefined;
}
