/**
 * The interface and the options of the stores whose data outlives the process: disk and shared log.
 */

import type { BlobSettings } from "./blob-settings.ts";
import type { Store } from "./store.ts";

/**
 * How a store is used: by several processes without a server (`shared`, the multi-process mode),
 * or by one server that owns it (`exclusive`). A memory store is always exclusive.
 */
export type AccessMode = "multi-process" | "exclusive";

/** What a user can set for a shared log. Other stores ignore it. */
export interface LogOptions {
  readonly settings?: BlobSettings | undefined;
}

export interface PersistentStoreOptions {
  readonly accessMode: AccessMode;
  /** Called with a stable event name for what an operator should know (copied directory, ...). */
  readonly onNotice?: (event: string, fields: Readonly<Record<string, string | number>>) => void;
  /**
   * Called before a store is created: its encryption metadata, or undefined for a plaintext store.
   * If several processes create one store at once, one of them decides.
   */
  readonly initialMetadata?: () => Promise<string | undefined>;
  /**
   * Exclusive mode only: first erases every trace of what was deleted or replaced, and whatever is
   * derived from the store's contents. A shared log can delete only what has outlived its retention
   * time, and reports in `oldestFrame` how far it got.
   */
  readonly erasesOldData?: boolean;
  /**
   * Exclusive mode on a local disk: the CAs and the name in the owner's claim, as in `LogClaim`.
   */
  readonly cas?: readonly string[] | undefined;
  readonly node?: string | undefined;
}

/**
 * A store that can hold encryption metadata: a short text, readable without a key, that marks it as
 * encrypted and names its keys. Once another process has changed the metadata, every read and write
 * of records and every `putStream` fails with "rekeyed". So nothing is written in plaintext, or
 * under a key that is being retired.
 */
export interface PersistentStore extends Store {
  /** Undefined for a plaintext store. */
  readonly encryptionMetadata: string | undefined;
  /** Of a log opened with `erasesOldData`: nothing is left of the frames before this one. */
  readonly oldestFrame?: number | undefined;
  /** Durable when it resolves. @throws StoreFailure */
  replaceMetadata(metadata: string): Promise<void>;
}
