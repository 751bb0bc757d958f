/** A node's copy of what the log says. It is only a cache: losing it loses nothing. */
import type { LogCache } from "../../engine/ports/shared-log.ts";
import type {
  ChangePage,
  NamePage,
  ObjectPage,
  PageOptions,
  StoredObject,
  StoreFailure,
  VersionTag,
} from "../../engine/ports/store.ts";
import type { BlobBody } from "../blobs/blobs.ts";
import type { JournalEntry } from "../frames/entry-frame.ts";
import type { LogMark } from "./log-frame.ts";

/** The records as they were at one moment. */
export interface StillRecords {
  get(name: string): StoredObject | undefined;
  scan(prefix: string, options: PageOptions): ObjectPage;
  close(): void;
}

/** Records in the order of their names. */
export type RecordBlocks =
  | AsyncIterable<readonly JournalEntry[]>
  | Iterable<readonly JournalEntry[]>;

export interface MadeCheckpoint {
  readonly number: number;
  readonly body: BlobBody;
  /** Frees the body. */
  close(): Promise<void>;
}

/** Reads are synchronous, and each sees the state after `mark`. A tag is its entry's sequence. */
export interface Replica {
  /** The last frame that it holds; `beforeFirstFrame` if it is empty. */
  readonly mark: LogMark;
  /** Undefined while the records are only in memory. Another one after each `replace`. */
  readonly cache?: LogCache | undefined;
  /**
   * Called, with a failure "outdated", when the replica turns out to be damaged. It is empty from
   * then on, and of use again after `replace`.
   */
  onLost?: ((reason: StoreFailure) => void) | undefined;
  get(name: string): StoredObject | undefined;
  getMany(names: readonly string[]): readonly (StoredObject | undefined)[];
  tagOf(name: string): VersionTag | undefined;
  list(prefix: string, options: PageOptions): NamePage;
  scan(prefix: string, options: PageOptions): ObjectPage;
  changesSince(cursor: string | undefined, limit: number): ChangePage;
  /** For advice only: it may miss the latest frames. */
  hasMoreKeysThan(count: number): boolean;
  /**
   * Takes over one frame that counts, together with its mark. Never fails. The entries' bytes may
   * be views of a larger buffer, which nobody changes.
   */
  take(entries: readonly JournalEntry[], mark: LogMark): void;
  /** Awaited before more frames are taken. Undefined while there is room. @throws StoreFailure */
  room(): Promise<void> | undefined;
  /**
   * Replaces everything by the records of a checkpoint of `size` bytes. If that fails, the replica
   * is empty or as it was. `blocks` may be read a second time.
   */
  replace(
    checkpoint: { readonly mark: LogMark; readonly size: number },
    blocks: RecordBlocks,
  ): Promise<void>;
  /** Holds at least all frames taken before the call, and only whole ones. */
  still(): Promise<StillRecords>;
  /** Likewise. @throws the signal's reason, if it aborts while that takes long */
  checkpoint(signal?: AbortSignal): Promise<MadeCheckpoint>;
  close(): Promise<void>;
}
