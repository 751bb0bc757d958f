/**
 * An index in memory: the tables of the index file, in as many databases (shards) as it takes. Each
 * document is in one shard, and a lookup searches all of them. SQLite copies a database whole to
 * serialize it and lets it grow to 1 GiB at most, so small shards keep the pause and the extra
 * memory of a snapshot small, however large the index is.
 *
 * Writer and readers share one thread. The writer yields between documents, so a lookup may see
 * part of a batch. That is harmless: these documents are committed already.
 */

import type Database from "better-sqlite3";
import { keyOfRecordName, namespaceOfRecord } from "../../../engine/keys/key-record.ts";
import { byBytes } from "../../../platform/bytes/buffers.ts";
import { nextTurn } from "../../../platform/real-timers.ts";
import type { NamedObject } from "../../../ports/store.ts";
import type { OpenState } from "./document-terms.ts";
import { openInMemory } from "./index-database.ts";
import type { IndexLimits } from "./index-messages.ts";
import { IndexReader } from "./index-reader.ts";
import { type IndexTables, inTransaction, isBloated, writeRecords } from "./index-tables.ts";
import { StoredPaths } from "./stored-paths.ts";
import { type KeyLookup, type LookupResult, type RecordBatch, unpublished } from "./term-store.ts";

/** A shard whose documents have grown to this size is too close to SQLite's limit. */
const shardBytesMax = 768 * 1024 * 1024;

/** Records per transaction. Lookups wait during a commit, which takes longer the more it holds. */
const sliceRecords = 256;

/** The writer yields to lookups after working for this long. */
const writerSliceMs = 0.5;

interface NamespaceState {
  /**
   * The store's sequence number of the namespace's latest record. A count of publications would
   * go backwards whenever a process starts from an older snapshot; this is the same in all of them.
   */
  seq: number;
  updatedAtMs: number | undefined;
  /** About how much of the index belongs to the namespace. */
  bytes: number;
}

/** Everything but the shards. Stored as JSON in the header of a snapshot. */
export interface IndexSummary {
  readonly cursor?: string | undefined;
  /** True when the index has seen all records once. */
  readonly wasComplete?: boolean;
  readonly namespaces?: readonly (readonly [string, NamespaceState])[];
  /** Namespaces that are not indexed, for lack of memory. */
  readonly leftOut: readonly string[];
}

/** A batch ends early when the index exceeds `bytesMax`. */
interface ApplyOptions extends IndexLimits {
  readonly openState: OpenState;
  readonly signal: AbortSignal;
}

class Shard implements IndexTables {
  readonly db: Database.Database;
  readonly paths: StoredPaths;
  readonly reader: IndexReader;
  readonly #has: Database.Statement;
  readonly #bytes: Database.Statement;
  readonly #freeBytes: Database.Statement;

  constructor(image?: Buffer) {
    const db = openInMemory(image);
    this.db = db;
    this.paths = new StoredPaths(db);
    this.reader = new IndexReader(db, this.paths);
    this.#has = db.prepare(
      "SELECT 1 FROM namespaces JOIN docs ON ns = namespaces.id WHERE name = ? AND key = ?",
    );
    const bytesOf = (pages: string) =>
      db.prepare(`SELECT ${pages} * page_size FROM pragma_${pages}, pragma_page_size`).pluck();
    this.#bytes = bytesOf("page_count");
    this.#freeBytes = bytesOf("freelist_count");
  }

  has(record: string): boolean {
    return this.#has.get(namespaceOfRecord(record), keyOfRecordName(record)) !== undefined;
  }

  get bytes(): number {
    return this.#bytes.get() as number;
  }

  get usedBytes(): number {
    return this.bytes - (this.#freeBytes.get() as number);
  }
}

export class MemoryIndex {
  cursor: string | undefined;
  wasComplete: boolean;
  readonly leftOut: ReadonlySet<string>;
  readonly #namespaces: Map<string, NamespaceState>;
  readonly #shards: Shard[] = [];
  #transaction: Promise<unknown> = Promise.resolve();
  #sliceStartedMs = 0;
  #isClosed = false;

  constructor({ cursor, wasComplete = false, namespaces, leftOut }: IndexSummary) {
    this.cursor = cursor;
    this.wasComplete = wasComplete;
    this.leftOut = new Set(leftOut);
    this.#namespaces = new Map(namespaces);
  }

  /** Adds a copy of a serialized shard. */
  addShard(image: Buffer): void {
    this.#shards.push(new Shard(image));
  }

  get bytes(): number {
    return this.#shards.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** True when the index should be replaced by a new one of the same documents. */
  get needsReplacing(): boolean {
    const isOvergrown = this.#shards.some(({ bytes }) => bytes > shardBytesMax);
    return isOvergrown || isBloated(this.#shards.map(({ db }) => db));
  }

  /** The largest namespaces that together take at least a third of the index. */
  largest(): string[] {
    const bySize = [...this.#namespaces].sort(([, one], [, other]) => other.bytes - one.bytes);
    let missing = bySize.reduce((sum, [, { bytes }]) => sum + bytes, 0) / 3;
    const names: string[] = [];
    for (const [name, { bytes }] of bySize) {
      if (missing <= 0) break;
      names.push(name);
      missing -= bytes;
    }
    return names;
  }

  /** False when the index became too large: the cursor stays, and it has to be replaced. */
  async apply(batch: RecordBatch, options: ApplyOptions): Promise<boolean> {
    const byShard = new Map<Shard | undefined, NamedObject[]>();
    for await (const record of this.#yielding(batch.records, options.signal)) {
      if (this.leftOut.has(namespaceOfRecord(record.name))) continue;
      const shard = this.#shards.find((one) => one.has(record.name));
      if (byShard.get(shard)?.push(record) === undefined) byShard.set(shard, [record]);
    }
    for (const [own, records] of byShard) {
      for (let at = 0; at < records.length; at += sliceRecords) {
        const shard = own ?? this.#shardWithSpace(options.partBytes);
        await this.#write(
          shard,
          { ...batch, records: records.slice(at, at + sliceRecords) },
          options,
        );
        if (this.bytes > options.bytesMax || shard.bytes > shardBytesMax) return false;
        await new Promise<void>((resolve) => nextTurn(resolve));
      }
    }
    for (const { name, tag } of batch.records) {
      const state = this.#stateOf(namespaceOfRecord(name));
      state.seq = Math.max(state.seq, Number(tag));
    }
    this.cursor = batch.cursor;
    this.wasComplete ||= batch.complete;
    return true;
  }

  async find(lookup: KeyLookup): Promise<LookupResult> {
    const publication = this.status(lookup.namespace);
    if (this.leftOut.has(lookup.namespace)) return { kind: "incomplete", publication };
    const all = new Set<string>();
    let more = false;
    for (const { reader } of this.#shards) {
      const found = await reader.find(lookup);
      for (const key of found.keys) all.add(key);
      more ||= found.more;
    }
    const keys = [...all].sort(byBytes).slice(0, lookup.limit);
    return { kind: "keys", keys, more: more || all.size > keys.length, publication };
  }

  status(namespace: string): LookupResult["publication"] {
    const { seq, updatedAtMs } = this.#namespaces.get(namespace) ?? unpublished;
    return { seq, updatedAtMs };
  }

  /**
   * The summary as it is now, and each shard as it is when it is read. Shards may thus be ahead of
   * the cursor, which does no harm: applying a change twice has no effect.
   */
  serialize(): { readonly summary: IndexSummary; readonly images: AsyncIterable<Buffer> } {
    const { cursor, wasComplete } = this;
    const namespaces = structuredClone([...this.#namespaces]);
    const summary = { cursor, wasComplete, namespaces, leftOut: [...this.leftOut] };
    return { summary, images: this.#images([...this.#shards]) };
  }

  close(): void {
    this.#isClosed = true;
    for (const { db } of this.#shards) db.close();
  }

  async *#images(shards: readonly Shard[]): AsyncGenerator<Buffer> {
    for (const { db } of shards) {
      while (db.inTransaction) await this.#transaction;
      yield db.serialize();
    }
  }

  async #write(
    shard: Shard,
    slice: RecordBatch,
    { openState, signal }: ApplyOptions,
  ): Promise<void> {
    const { records, force, nowMs } = slice;
    const bytesBefore = shard.usedBytes;
    const transaction = inTransaction(shard, () =>
      writeRecords(shard, this.#yielding(records, signal), { force, openState }),
    );
    this.#transaction = transaction.catch(() => {});
    for (const namespace of await transaction) this.#stateOf(namespace).updatedAtMs = nowMs;
    const share = (shard.usedBytes - bytesBefore) / records.length;
    for (const { name } of records) this.#stateOf(namespaceOfRecord(name)).bytes += share;
  }

  async *#yielding(
    records: readonly NamedObject[],
    signal: AbortSignal,
  ): AsyncGenerator<NamedObject> {
    for (const record of records) {
      if (performance.now() - this.#sliceStartedMs > writerSliceMs) {
        await new Promise<void>((resolve) => nextTurn(resolve));
        this.#sliceStartedMs = performance.now();
      }
      signal.throwIfAborted();
      yield record;
    }
  }

  #shardWithSpace(partBytes: number): Shard {
    const shard = this.#shards.find(({ usedBytes }) => usedBytes < partBytes) ?? new Shard();
    if (!this.#shards.includes(shard)) this.#shards.push(shard);
    return shard;
  }

  #stateOf(namespace: string): NamespaceState {
    const state = this.#namespaces.get(namespace) ?? { ...unpublished, bytes: 0 };
    this.#namespaces.set(namespace, state);
    return state;
  }
}
