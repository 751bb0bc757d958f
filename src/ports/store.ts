/**
 * The store port: ordered names, objects that are immutable or changed by compare-and-swap, and one
 * write verb. Every adapter passes `test/conformance/store-suite.ts`, its fault half included.
 *
 * Names are non-empty UTF-8 strings of at most {@link nameBytesMax} bytes, compared byte by byte.
 */
import { LockdError } from "../api/errors.ts";
import type { RecentWrites } from "./recent-writes.ts";
import type { LogOwner, SharedLog } from "./shared-log.ts";
import type { StoreEncryption } from "./store-encryption.ts";
import type { Addition, ReportsSpace } from "./store-space.ts";

/** Longest object name in bytes: namespace and key, plus room for a prefix and an id. */
export const nameBytesMax = 768;

/** Opaque version of an object: equal tags, equal content; never used twice for a name. */
export type VersionTag = string & { readonly __brand: "version-tag" };

/** An object as read: its bytes (do not modify) and the tag to use as a precondition. */
export interface StoredObject {
  readonly bytes: Uint8Array;
  readonly tag: VersionTag;
}

/** The prefix of the bytes that `unreadable` returns; no record has it. */
const unreadableMark = "\0unreadable:";

/**
 * The placeholder that a store returns for an object that it cannot read. The damage then shows
 * when the object is decoded, like any other damage, and does not fail the whole page of a scan.
 */
export function unreadable(damage: StoreFailure): Uint8Array {
  return Buffer.from(unreadableMark + damage.message);
}

/** @throws StoreFailure "corrupt", with the store's reason, for bytes made by `unreadable` */
export function refuseUnreadable(bytes: Uint8Array): void {
  if (bytes[0] !== 0) return;
  const text = Buffer.from(bytes).toString();
  if (!text.startsWith(unreadableMark)) return;
  throw new StoreFailure("corrupt", text.slice(unreadableMark.length));
}

/** What must hold for a step to take effect: anything, nothing there, or exactly this version. */
export type Precondition =
  | { readonly kind: "any" }
  | { readonly kind: "absent" }
  | { readonly kind: "tag"; readonly tag: VersionTag };

/** A precondition on the object of this name. */
export interface NamedPrecondition {
  readonly name: string;
  readonly when: Precondition;
}

/**
 * One change inside a {@link WriteBatch}. Deleting an absent object with precondition `any`
 * succeeds.
 */
export type BatchStep = NamedPrecondition & {
  /** A further precondition of the step, on an object that the batch does not write. */
  readonly dependsOn?: NamedPrecondition | undefined;
} & (Put | { readonly kind: "delete" });

/** True for a step that only requires an object to be absent, and so changes nothing. */
export function isCondition({ kind, when }: BatchStep): boolean {
  return kind === "delete" && when.kind === "absent";
}

interface Put {
  readonly kind: "put";
  readonly bytes: Uint8Array;
  /** Lets a store that is short of space refuse the batch as "full". */
  readonly adds?: Addition | undefined;
}

/**
 * Steps in the order in which they take effect, at most {@link batchStepsMax}. A batch is atomic on
 * every store, for concurrent readers and across crashes.
 */
export type WriteBatch = readonly BatchStep[];

/** Max steps in a batch: enough for the largest transaction that the engine writes at once. */
export const batchStepsMax = 256;

/**
 * Max bytes of all records in a batch; a batch of one step may have {@link recordBytesMax}.
 * Adapters take 128 bytes more for each step, which leaves room for encryption.
 */
export const batchBytesMax = 4 * 1024 * 1024;

/** Max bytes of one record: with its name and headers it fits into a segment of the journal. */
export const recordBytesMax = 8 * 1024 * 1024 - 4 * 1024;

/**
 * The result of a write batch.
 * - `applied`: every step is durable; `tags[i]` is the new tag of step i (undefined for deletes).
 * - `conflict`: step `step` did not meet its precondition, and nothing happened.
 * - `unknown`: the batch took effect as a whole or not at all, and the store cannot say which. The
 *   caller must read back and recognise its own write.
 */
export type ApplyResult =
  | { readonly kind: "applied"; readonly tags: readonly (VersionTag | undefined)[] }
  | { readonly kind: "conflict"; readonly step: number }
  | { readonly kind: "unknown"; readonly cause: unknown };

/** A body being read. Closing early frees the file or connection; iterating to the end does too. */
export interface BodyStream extends AsyncIterable<Uint8Array> {
  /**
   * The same chunks in a reused buffer: each is valid only until the next one is requested. Chunks
   * from iterating the stream itself belong to the reader.
   */
  lent?(): AsyncIterable<Uint8Array>;
  /** Frees the source; idempotent. */
  close(): Promise<void>;
}

/** A large object opened for reading. It stays readable when it is deleted meanwhile. */
export interface ObjectStream {
  readonly size: number;
  readonly body: BodyStream;
}

/** One page of {@link Store.list}. */
export interface NamePage {
  readonly names: readonly string[];
  /** True when more names follow the last one of this page. */
  readonly more: boolean;
}

/** An object of a {@link Store.scan} page. */
export interface NamedObject extends StoredObject {
  readonly name: string;
}

/** One page of {@link Store.scan}. */
export interface ObjectPage {
  readonly objects: readonly NamedObject[];
  /** True when more objects follow the last one of this page. */
  readonly more: boolean;
}

/** One page of {@link Store.changesSince}. */
export interface ChangePage {
  /** Each changed object once, as it is now, oldest change first. */
  readonly objects: readonly NamedObject[];
  /** Where the next page starts. A reader that has processed this page never needs it again. */
  readonly cursor: string;
  /** True when more changes are known already. */
  readonly more: boolean;
}

/**
 * Only objects under this prefix are tracked by `changesSince`, so others do not pay for it. It is
 * the prefix of key records. Deletions are not reported.
 */
export const changesPrefix = "k/";

/**
 * Written with the store's mark. A disk store that gets an object of this name changes its format,
 * which also stops a lockd that does not read the mark.
 */
export const lockOutName = ".lockd/needs-0.4";

/** One page of {@link Store.listStreams}. */
export interface StreamPage {
  readonly names: readonly string[];
  /** Where the next page starts; undefined when this is the last. Opaque. */
  readonly next: string | undefined;
}

/** Max bytes in a page of a scan, unless its first object alone is larger. */
export const scanBytesMax = 4 * 1024 * 1024;

/** What an adapter can do; the engine is correct without any of these, only faster with them. */
export interface StoreCapabilities {
  /** No other process writes while this store is open: what was read or written may be cached. */
  readonly exclusive: boolean;
  /** `watch` exists and reports changes of other writers. */
  readonly watch: boolean;
  /** A conflict costs about as much as a read, so a write may be tried without reading first. */
  readonly cheapConflicts?: boolean;
}

/** A consistent view of the store at one moment, however long it is read. */
export interface Snapshot {
  /** As {@link Store.scan}. */
  scan(prefix: string, options: PageOptions): Promise<ObjectPage>;
  /** As {@link Store.getStream}, also of what was deleted since. */
  getStream(name: string): Promise<ObjectStream | undefined>;
  close(): Promise<void>;
}

/** Max names in one {@link Store.getMany}. */
export const getManyMax = 256;

/** Max entries in a page of a listing. */
export const listLimitMax = 1000;

/** Which page of a listing: strictly after `after`, 1 to {@link listLimitMax} entries. */
export interface PageOptions {
  readonly after?: string | undefined;
  readonly limit: number;
}

export interface Store extends RecentWrites, ReportsSpace {
  /** Short text for messages and logs, without secrets: `disk:///var/lib/lockd`. */
  readonly label: string;
  readonly capabilities: StoreCapabilities;
  /** Undefined for a plaintext store. */
  readonly encryption?: StoreEncryption | undefined;
  /** Present if the store is a log that several machines share. */
  readonly log?: SharedLog | undefined;

  /**
   * Reads an object whole; undefined when absent. Read-your-writes.
   * @throws StoreFailure
   */
  get(name: string, signal?: AbortSignal): Promise<StoredObject | undefined>;

  /**
   * Reads 1 to {@link getManyMax} objects whole, in the order of `names`; undefined for absent
   * ones. Equivalent to one `get` each, for little more than the cost of one; the objects need not
   * be a consistent snapshot.
   * @throws StoreFailure when one of them cannot be read
   */
  getMany(
    names: readonly string[],
    signal?: AbortSignal,
  ): Promise<readonly (StoredObject | undefined)[]>;

  /**
   * Opens a large object (one written by `putStream`); undefined when absent.
   * @throws StoreFailure
   */
  getStream(name: string, signal?: AbortSignal): Promise<ObjectStream | undefined>;

  /**
   * Applies a batch. Durable (synced, directory entries included) when it resolves with `applied`.
   * Nothing of the batch is visible to `get` before that, except after `unknown`.
   * @throws StoreFailure when certainly nothing of the batch took effect
   */
  apply(plan: WriteBatch): Promise<ApplyResult>;

  /**
   * Writes a new immutable object from a stream; durable when it resolves with its size in bytes.
   * The name must never have been used. When the source throws or `signal` aborts, nothing is left.
   * A chunk of the source is valid until the next one is asked for; what is kept has to be copied.
   * @throws StoreFailure, or what the source threw
   */
  putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }>;

  /**
   * Deletes an object written by `putStream`; absent is success. May be lazy, never resurrects.
   * @throws StoreFailure
   */
  deleteStream(name: string): Promise<void>;

  /**
   * Names of objects written by `apply` that start with `prefix`, in byte order, strictly after
   * `after`; `limit` 1..listLimitMax. Names present during the whole listing appear exactly once.
   * @throws StoreFailure
   */
  list(prefix: string, options: PageOptions): Promise<NamePage>;

  /**
   * Like `list`, with the objects themselves; a page need not be a consistent snapshot. It ends
   * early at {@link scanBytesMax} bytes, but always includes its first object.
   * @throws StoreFailure
   */
  scan(prefix: string, options: PageOptions): Promise<ObjectPage>;

  /**
   * Objects under {@link changesPrefix} written after `cursor` (undefined: from the start) by any
   * writer, in the order in which they became visible, so that a reader of every page misses no
   * write. A page ends early at {@link scanBytesMax} bytes. A cursor stays valid for the life of
   * the store; one from elsewhere (a copy, an older state) is refused.
   * @throws StoreFailure "corrupt" when the cursor is not from this store
   */
  changesSince?(cursor: string | undefined, limit: number): Promise<ChangePage>;

  /**
   * Names of objects written by `putStream` that start with `prefix`, in an order of the adapter's
   * own; `after` is the `next` of the page before. Names present during the whole listing appear
   * exactly once. May be slow: it is for tidying up.
   * @throws StoreFailure
   */
  listStreams(prefix: string, options: PageOptions): Promise<StreamPage>;

  /**
   * A snapshot with every write acknowledged before the call, and only whole batches. Reads and
   * writes continue as usual; replaced data keeps its disk space until the snapshot is closed.
   * @throws StoreFailure
   */
  snapshot(): Promise<Snapshot>;

  /**
   * Calls `changed` (at most about 20 times a second) when something may have been written by
   * another process. Only a hint. Present when `capabilities.watch`.
   */
  watch?(changed: () => void): { close(): void };

  /** The failure after which this instance refuses all writes, if there has been one. */
  fatalFailure?(): StoreFailure | undefined;

  /** Stops background work, makes everything durable, frees files and locks; idempotent. */
  close(): Promise<void>;
}

/** Why a store call failed. In each case it certainly changed nothing. */
export type StoreFailureKind =
  /** No space, quota, or too many open files: reads still work. */
  | "full"
  /** A record or its name is longer than this store can hold. */
  | "too_large"
  /** The location is not writable (permissions, read-only mount). */
  | "read_only"
  /** Another process owns the store; `retryable` through that owner's socket only. */
  | "owned"
  /** Busy or unreachable for the moment; trying again may work. */
  | "unavailable"
  /** The device failed (EIO, failed fsync): this store instance refuses all further writes. */
  | "failed"
  /** The store's files were deleted, moved or replaced after this instance opened them. */
  | "replaced"
  /** Stored bytes are damaged or of an unknown version; the message names the object. */
  | "corrupt"
  /** The store was encrypted, or got other keys, after this instance opened it: open it again. */
  | "rekeyed"
  /** This instance has lost track of a shared log: open the store again. */
  | "outdated"
  /** This server no longer owns the store, or cannot confirm that it does. */
  | "passive"
  /** The instance was closed. */
  | "closed";

/** A store call that certainly changed nothing. */
export class StoreFailure extends Error {
  override readonly name = "StoreFailure";
  readonly kind: StoreFailureKind;
  /** Set if the service itself said that it is busy: the pause it asked for, or 0. */
  readonly retryAfterMs: number | undefined;
  /** The service does not accept the key or password, which the process has read at its start. */
  readonly refusesCredentials: boolean;

  constructor(
    kind: StoreFailureKind,
    message: string,
    options?: ErrorOptions & Partial<Pick<StoreFailure, "retryAfterMs" | "refusesCredentials">>,
  ) {
    super(message, options);
    this.kind = kind;
    this.retryAfterMs = options?.retryAfterMs;
    this.refusesCredentials = options?.refusesCredentials ?? false;
  }
}

/** The message for a write whose result was `unknown`: it names the store, and each cause once. */
export function unknownOutcomeText(store: string, ...causes: unknown[]): string {
  const errors = causes.filter((cause) => cause instanceof Error);
  const why = [...new Set(errors.map(({ message }) => message))].join("; then ");
  const text = `the outcome of a write could not be found out${why && `: ${why}`}`;
  return why.includes(store) ? text : `${store}: ${text}`;
}

/** A server owns the shared log, so others may neither read nor write it. */
export class LogOwned extends StoreFailure {
  readonly owner: LogOwner;
  /**
   * When the log becomes free unless the owner renews its lease, and the owner's last frame.
   * Undefined if the owner is known only from a checkpoint, and may have stopped long ago.
   */
  readonly seen: { readonly freeInMs: number; readonly frame: number } | undefined;

  constructor(label: string, owner: LogOwner, seen?: LogOwned["seen"]) {
    const others = owner.endpoints.filter((endpoint) => endpoint !== owner.node);
    const where = others.length === 0 ? "" : ` at ${others.join(", ")}`;
    super("owned", `${label} is owned by ${owner.node}${where}`);
    this.owner = owner;
    this.seen = seen;
  }
}

/** The failure of the store that an engine's error reports, if it does. */
export function storeFailureIn(error: unknown): StoreFailure | undefined {
  if (!(error instanceof LockdError) || !(error.cause instanceof Error)) return undefined;
  return error.cause.name === "StoreFailure" ? (error.cause as StoreFailure) : undefined;
}
