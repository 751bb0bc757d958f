/** A node's copy of the log's records. It is only a cache: losing it loses nothing. */
import { ownedBytes } from "../../../../platform/bytes/buffers.ts";
import type { LogCache } from "../../../../ports/shared-log.ts";
import {
  changesPrefix,
  listLimitMax,
  type StoreFailure,
  type VersionTag,
} from "../../../../ports/store.ts";
import type { JournalEntry } from "../../../../storage/common/entry-frame.ts";
import type { Records } from "../../../../storage/common/record-store.ts";
import { MemoryRecords } from "../../../../storage/memory/memory-records.ts";
import type { BlobBody } from "../blobs/blobs.ts";
import { encodeCheckpoint, recordsOf } from "./checkpoint.ts";
import { beforeFirstFrame, type LogPosition } from "./log-frame.ts";

/** The records as they were at one moment. */
export interface RecordsSnapshot extends Pick<Records, "get" | "scan"> {
  close(): void;
}

/** Records in the order of their names. */
export type RecordBlocks =
  AsyncIterable<readonly JournalEntry[]> | Iterable<readonly JournalEntry[]>;

export interface CheckpointBody {
  readonly number: number;
  readonly body: BlobBody;
  /** Frees the body. */
  close(): Promise<void>;
}

/**
 * Reads are synchronous, and each sees the state at `position`. A record's tag is the sequence
 * number of its entry.
 */
export interface Replica extends Records {
  /** The last frame that it holds; `beforeFirstFrame` if it is empty. */
  readonly position: LogPosition;
  /** Undefined while the records are only in memory. Each `replace` makes a new one. */
  readonly cache?: LogCache | undefined;
  /**
   * Called, with a failure "outdated", when the replica turns out to be damaged. It is then empty
   * until the next `replace`.
   */
  onLost?: ((reason: StoreFailure) => void) | undefined;
  tagOf(name: string): VersionTag | undefined;
  /** Approximate, for the advice to start a server: it may miss the latest frames. */
  hasMoreKeysThan(count: number): boolean;
  /**
   * Applies one committed frame and moves to its position. Never fails. The entries' bytes may be
   * views of a larger buffer, which nobody changes.
   */
  applyFrame(entries: readonly JournalEntry[], position: LogPosition): void;
  /**
   * Back-pressure: awaited before more frames are applied. Undefined if there is no need to wait.
   * @throws StoreFailure
   */
  waitForCapacity(): Promise<void> | undefined;
  /**
   * Replaces everything by the records of a checkpoint of `size` bytes. If that fails, the replica
   * is empty or as it was. `blocks` may be read a second time.
   */
  replace(
    checkpoint: { readonly position: LogPosition; readonly size: number },
    blocks: RecordBlocks,
  ): Promise<void>;
  /** Includes at least all frames applied before the call, and only whole frames. */
  snapshot(): Promise<RecordsSnapshot>;
  /** Includes frames as `snapshot` does. @throws the signal's reason */
  checkpoint(signal?: AbortSignal): Promise<CheckpointBody>;
  close(): Promise<void>;
}

const label = "the shared log";

export class MemoryReplica implements Replica {
  position = beforeFirstFrame;
  #records = new MemoryRecords(label);

  get: Replica["get"] = (name) => this.#records.get(name);
  getMany: Replica["getMany"] = (names) => this.#records.getMany(names);
  tagOf: Replica["tagOf"] = (name) => this.#records.get(name)?.tag;
  list: Replica["list"] = (prefix, options) => this.#records.list(prefix, options);
  scan: Replica["scan"] = (prefix, options) => this.#records.scan(prefix, options);
  changesSince: Replica["changesSince"] = (...args) => this.#records.changesSince(...args);
  hasMoreKeysThan: Replica["hasMoreKeysThan"] = (count) => this.#records.changes.size > count;

  applyFrame(entries: readonly JournalEntry[], position: LogPosition): void {
    // Copied, or one small record would keep its frame or a block of Node's pool in memory.
    for (const { name, bytes, seq } of entries) {
      this.#records.write({ name, seq, bytes: bytes && Buffer.from(ownedBytes([bytes]).buffer) });
    }
    this.position = position;
  }

  waitForCapacity(): undefined {}

  async replace(...[{ position }, blocks]: Parameters<Replica["replace"]>): Promise<void> {
    const records = new MemoryRecords(label);
    const tracked: JournalEntry[] = [];
    for await (const block of blocks) {
      for (const entry of block) {
        if (entry.name.startsWith(changesPrefix)) tracked.push(entry);
        else records.write(entry);
      }
    }
    // Changes are reported in the order of writing.
    for (const entry of tracked.sort((one, other) => one.seq - other.seq)) records.write(entry);
    records.sequence = position.seq;
    this.#records = records;
    this.position = position;
  }

  async snapshot(): Promise<RecordsSnapshot> {
    const records = new MemoryRecords(label, this.#records);
    return {
      get: (name) => records.get(name),
      scan: (prefix, options) => records.scan(prefix, options),
      close: () => {},
    };
  }

  async checkpoint(): Promise<CheckpointBody> {
    const records = recordsOf((after) => this.scan("", { after, limit: listLimitMax }));
    const body = Buffer.concat([...encodeCheckpoint(this.position, records)]);
    return { number: this.position.number, body, close: async () => {} };
  }

  async close(): Promise<void> {}
}
