/**
 * The index of a disk store: written by a worker thread, read on the querying thread. It is derived
 * from the records and can be rebuilt at any time, so losing it loses no data.
 */
import { existsSync } from "node:fs";
import { codeOf } from "../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../ports/store.ts";
import type { OpenState } from "./document-terms.ts";
import { isCorruption } from "./index-files.ts";
import { packBatch } from "./index-messages.ts";
import type { IndexReader } from "./index-reader.ts";
import { IndexThread } from "./index-thread.ts";
import type { IndexWriter } from "./index-writer.ts";
import {
  type BatchOutcome,
  type KeyLookup,
  type LookupResult,
  type Publication,
  type RecordBatch,
  type TermStore,
  unpublished,
} from "./term-store.ts";

export class SqliteTermStore implements TermStore {
  readonly #directory: string;
  readonly #onDamage: () => void;
  readonly #thread: IndexThread<IndexWriter>;
  #newest: typeof IndexReader.newest | undefined;
  #open: ReturnType<typeof IndexReader.newest>;

  /**
   * @param onDamage called when the index file turns out to be damaged or deleted
   * @param openState for large states that are not files in the directory
   */
  constructor(directory: string, onDamage: () => void, openState?: OpenState) {
    this.#directory = directory;
    this.#onDamage = onDamage;
    this.#thread = new IndexThread({ directory }, openState);
  }

  cursor(): Promise<string | undefined> {
    // This closes a reader that has lost its locks, which the writer would have to wait for.
    this.#open?.reader.hasLocks();
    return this.#thread.call("cursor", []);
  }

  /** The cursor of the file that lookups read, if there is one. It starts no thread. */
  readableCursor(): Promise<string | undefined> {
    return this.#read(async (reader) => reader.cursor());
  }

  apply(batch: RecordBatch): Promise<BatchOutcome> {
    const { packed, buffer } = packBatch(batch);
    return this.#thread.call("apply", [packed], [buffer]);
  }

  async find(lookup: KeyLookup): Promise<LookupResult> {
    const found = await this.#read((reader) => reader.find(lookup));
    return found ?? { kind: "incomplete", publication: unpublished };
  }

  async status(namespace: string): Promise<Publication> {
    return (await this.#read(async (reader) => reader.status(namespace))) ?? unpublished;
  }

  async renew(): Promise<void> {
    await this.#thread.call("renew", []);
    this.#closeReader();
  }

  claimRebuild(namespace: string, nowMs: number, untilMs: number): Promise<boolean> {
    return this.#thread.call("claimRebuild", [namespace, nowMs, untilMs]);
  }

  endRebuild(namespace: string): Promise<void> {
    return this.#thread.call("endRebuild", [namespace]);
  }

  async close(): Promise<void> {
    // Close the reader first: the last connection to close checkpoints the file.
    this.#closeReader();
    await this.#thread.stop();
  }

  /** Undefined when there is no complete index file. */
  async #read<T>(run: (reader: IndexReader) => Promise<T>): Promise<T | undefined> {
    let reader: IndexReader | undefined;
    try {
      // Imported lazily because it loads SQLite, which memory stores do not need.
      this.#newest ??= (await import("./index-reader.ts")).IndexReader.newest;
      reader = this.#reader(this.#newest);
      const result = reader && (await run(reader));
      return reader?.hasLocks() === true ? result : undefined;
    } catch (error) {
      // The file locks are lost, and the writer's thread may not have noticed that yet.
      if (reader?.hasLocks() === false) return undefined;
      if (error instanceof StoreFailure && error.kind === "unavailable") return undefined;
      // Another process is opening or closing the file; do without the index for this call.
      if (codeOf(error).startsWith("SQLITE_BUSY")) return undefined;
      if (!isCorruption(error)) throw error;
      this.#closeReader();
      this.#onDamage();
      return undefined;
    }
  }

  #reader(newest: typeof IndexReader.newest): IndexReader | undefined {
    if (this.#open?.reader.hasLocks() === false) this.#open = undefined;
    if (this.#open !== undefined && existsSync(this.#open.file)) return this.#open.reader;
    const wasOpen = this.#open !== undefined;
    this.#closeReader();
    this.#open = newest(this.#directory);
    if (wasOpen && this.#open === undefined) this.#onDamage();
    return this.#open?.reader;
  }

  #closeReader(): void {
    this.#open?.reader.close();
    this.#open = undefined;
  }
}
