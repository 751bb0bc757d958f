/** What an adapter whose data outlives the process adds to the store port, for encryption. */
import type { Store } from "../engine/ports/store.ts";
import type { BlobSettings } from "./blobs/blob-settings.ts";
import type { LogPorts } from "./log/log-ports.ts";

/**
 * How a store is used: `shared` by several short-lived processes, or `exclusive` by one server
 * that owns it. A memory store is always exclusive.
 */
export type AccessMode = "shared" | "exclusive";

/** What only a shared log goes by. */
export interface LogOptions {
  readonly settings?: BlobSettings | undefined;
  /** Replace those of this machine. */
  readonly ports?: Partial<LogPorts> | undefined;
  /** Holds the local caches. The user's by default, and none if `ports` bring their own blobs. */
  readonly cacheDirectory?: string | undefined;
  /** Shared gear: fails at once if the newest checkpoint names an owner, to call it instead. */
  readonly stopsAtOwner?: boolean | undefined;
  /** True if the command has waited long for others, which shows that the store wants a server. */
  readonly isCrowded?: boolean | undefined;
  /** Shared gear: the user awaits `log.catchUp` before each call, so reads need no request each. */
  readonly catchesUp?: boolean | undefined;
}

export interface PersistentStoreOptions {
  readonly gear: AccessMode;
  readonly log?: LogOptions | undefined;
  /** Called with a stable event name for what an operator should know (copied directory, ...). */
  readonly onNotice?: (event: string, fields: Readonly<Record<string, string | number>>) => void;
  /**
   * Asked before a store is created: its key note, or undefined for a plaintext store. Of several
   * processes that create one store at once, one decides.
   */
  readonly foundingNote?: () => Promise<string | undefined>;
  /**
   * Exclusive gear only: first erases every trace of what was deleted or replaced, and whatever is
   * derived from the store's contents. A shared log can delete only what has outlived its keep
   * time, and tells in `oldestFrame` how far it got.
   */
  readonly erasesOldData?: boolean;
  /** Exclusive gear on a local disk: what its claim tells a standby, as `LogClaim.cas` does. */
  readonly cas?: readonly string[] | undefined;
  readonly node?: string | undefined;
}

/**
 * A store that keeps a key note: a short text, readable without a key, that marks it as encrypted
 * and names its keys. Once another process has changed the note, every read and write of records
 * and every `putStream` fails with "rekeyed", so nothing is written in plaintext or under a key
 * that is being retired.
 */
export interface PersistentStore extends Store {
  /** Undefined for a plaintext store. */
  readonly encryptionMetadata: string | undefined;
  /** Of a log opened with `erasesOldData`: nothing is left of the frames before this one. */
  readonly oldestFrame?: number | undefined;
  /** Durable when it resolves. @throws StoreFailure */
  replaceKeyNote(note: string): Promise<void>;
}
