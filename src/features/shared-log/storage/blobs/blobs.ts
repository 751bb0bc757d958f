/**
 * The blob port: objects that are created once and never changed. It is all that the shared log
 * needs of a bucket or a shared directory. Every adapter passes `test/conformance/blob-suite.ts`.
 *
 * Names are relative to the store's prefix, and made of `[a-z0-9-]` and `/`. No name is the folder
 * of another. Times are Unix milliseconds by the store's clock, which may report whole seconds
 * only. `at` is the time of the response.
 *
 * An adapter makes one attempt for each call, within a time limit of its own. A transient failure
 * is a StoreFailure "unavailable", and the log retries.
 */

/** A body too large to keep in memory. Each attempt to send it opens it anew. */
export interface LargeBody {
  readonly size: number;
  open(): AsyncIterable<Uint8Array>;
}

export type BlobBody = Uint8Array | LargeBody;

/**
 * What the service must still hold. A service that has {@link Blobs.confirm} checks it together
 * with the request, on the same server; any other ignores it.
 */
export interface Condition {
  /** An object that must exist, and a text that no other object of that name would contain. */
  readonly same?: { readonly name: string; readonly contains: string } | undefined;
  readonly present?: readonly string[] | undefined;
  readonly absent?: string | undefined;
}

/**
 * `made` is true only if the name was free and now holds the body, whole and durable. In every
 * other case the caller must find out with `get`: the request may have landed, or may land at any
 * later time.
 */
export type Created = { readonly made: true; readonly at: number } | NotCreated;

export interface NotCreated {
  readonly made: false;
  /** For logs and messages: a status, or what became of the connection. */
  readonly why: string;
  /** As in `StoreFailure`. */
  readonly retryAfterMs?: number | undefined;
  /** True if the condition did not hold. This request then never lands. */
  readonly isRefused?: boolean | undefined;
}

export interface ByteRange {
  readonly from: number;
  /** At least 1; may reach beyond the end. */
  readonly length: number;
}

export interface Blob {
  /** The caller may keep and change them. */
  readonly bytes: Buffer;
  /** The size of the whole object, also when only a range was read. */
  readonly size: number;
  /** When it was created. */
  readonly written: number;
}

export interface Got {
  readonly at: number;
  /** Undefined if the object did not exist at some moment after the call began. */
  readonly blob: Blob | undefined;
  /** Whether the condition held; undefined if none was checked. */
  readonly holds?: boolean | undefined;
}

export interface ListedBlob {
  readonly name: string;
  readonly written: number;
}

export interface BlobPage {
  readonly at: number;
  /** In any order. */
  readonly blobs: readonly ListedBlob[];
  /** Where the next page starts; undefined on the last. Opaque. */
  readonly next: string | undefined;
}

/** Consecutive frames, of which the last ones may not exist yet. */
export interface FrameRange {
  readonly from: number;
  readonly count: number;
  readonly check: Condition | undefined;
}

export interface Tail {
  readonly at: number;
  /** As `get` for each number. They end early at a limit of bytes, or after the last frame. */
  readonly frames: readonly Got[];
  /** True if another writer had the turn, or waited for it. */
  readonly isTurnTaken: boolean;
}

export interface TurnTimes {
  /** The service ends a turn in which its writer is silent for this long. */
  readonly silentMsMax: number;
  /** No turn begins in so many first milliseconds of each second, by the service's clock. */
  readonly gapMs: number;
}

/**
 * For a service at which writers can queue. Turns are only a hint: a writer without one may create
 * the next frame at any moment, and a turn may end unnoticed.
 */
export interface Turns {
  /** Reads frames in one request. @throws StoreFailure */
  tail(range: FrameRange, signal?: AbortSignal): Promise<Tail>;
  /**
   * Waits for the writers before this one, and then reads as `tail` does. The turn lasts until this
   * instance creates a frame, or calls `end`.
   * @throws StoreFailure, also if the wait is too long
   */
  take(range: FrameRange, times: TurnTimes, signal?: AbortSignal): Promise<Tail>;
  /** Does nothing without a turn, and never fails. */
  end(): Promise<void>;
}

/** Max names in one {@link Blobs.delete}. */
export const deleteNamesMax = 1000;

/** An aborted call ends at once: `create` with `made: false`, the others with the reason. */
export interface Blobs {
  /** The store's URL without options and secrets. */
  readonly label: string;
  /** Set if the environment chose the host: there, the same URL is another store. */
  readonly chosenEndpoint?: string | undefined;
  readonly turns?: Turns | undefined;
  /** How long the user lets a connection take. No limit on a first request may be shorter. */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Bodies are never empty.
   * @throws StoreFailure only when nothing was written and trying again is of no use: "read_only"
   * without permission, "full" without space, "failed" for a missing bucket and the like
   */
  create(name: string, body: BlobBody, signal?: AbortSignal, when?: Condition): Promise<Created>;
  /** A range begins inside the object. A missing bucket is a failure. @throws StoreFailure */
  get(name: string, range?: ByteRange, signal?: AbortSignal, check?: Condition): Promise<Got>;
  /**
   * Only for a service that fails over to replicas. It may show an object before that is durable,
   * and may lose its newest objects while they are in use. If this returns true, the condition
   * holds, and the objects that it names are as durable as one that `create` has made.
   * @throws StoreFailure
   */
  confirm?(condition: Condition, signal?: AbortSignal): Promise<boolean>;
  /**
   * Everything below a prefix that ends in `/`, at any depth. May lag by up to 10 minutes.
   * @param after the caller needs only the names above this one; a store may still list the others
   * @throws StoreFailure
   */
  list(prefix: string, next?: string, signal?: AbortSignal, after?: string): Promise<BlobPage>;
  /** Absent is success. May land at any later time. @throws StoreFailure */
  delete(names: readonly string[], signal?: AbortSignal): Promise<void>;
  /** Frees connections. Idle ones never keep the process alive. */
  close(): Promise<void>;
}

/**
 * Adapters ask for a whole object as this range, because the response then states the object's
 * size. A `Content-Length` says only how much a gateway has passed on.
 */
export const wholeRange: ByteRange = { from: 0, length: 2 ** 40 };

/** The object's size by a `Content-Range`; undefined unless `bytes` are all that `range` covers. */
export function sizeIfComplete(bytes: Buffer, range: ByteRange, contentRange = "") {
  const [, from, size] = /^bytes (\d+)-\d+\/(\d+)$/.exec(contentRange)?.map(Number) ?? [];
  if (from !== range.from || size === undefined) return undefined;
  return bytes.length === Math.min(range.length, size - from) ? size : undefined;
}

export function sizeOfBody(body: BlobBody): number {
  return body instanceof Uint8Array ? body.length : body.size;
}
