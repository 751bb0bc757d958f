/**
 * The index of a disk store: written by a worker thread, read on the querying thread. It is derived
 * from the records and can be rebuilt at any time, so losing it loses no data.
 */
import { existsSync } from "node:fs";
import { StoreFailure } from "../engine/ports/store.ts";
import { AskedThread, findProgram, openThread, type ThreadPort } from "../storage/asked-thread.ts";
import { codeOf } from "../storage/disk/sqlite-failure.ts";
import { isDamage } from "./index-files.ts";
import type { FoundKeys, IndexReader, KeyLookup, Publication } from "./index-reader.ts";
import type { IndexRequest } from "./index-service.ts";
import type { BatchOutcome, IndexWriter, RecordBatch } from "./index-writer.ts";

/** Heap of the worker in MiB: enough to index the largest batch, with headroom. */
const heapMegabytes = 256;

export const unpublished: Publication = { seq: 0, updatedAtMs: undefined };

/** Holds the terms of an index and its position in the store's change feed. */
export type TermStore = Pick<SqliteTermStore, keyof SqliteTermStore>;

export class SqliteTermStore {
  readonly #directory: string;
  readonly #damaged: () => void;
  readonly #thread: AskedThread<IndexRequest>;
  #open: ReturnType<typeof IndexReader.newest>;

  /** @param damaged called when the index file turns out to be damaged or deleted */
  constructor(directory: string, damaged: () => void) {
    this.#directory = directory;
    this.#damaged = damaged;
    this.#thread = new AskedThread(
      (died) => {
        const file = findProgram("index-worker", import.meta.url);
        if (file === undefined) return openHere(directory, died);
        return openThread(file, { data: { directory }, heapMegabytes }, died);
      },
      (reason) => new StoreFailure("unavailable", `the index's worker failed: ${reason}`),
    );
  }

  /** Position in the change feed; undefined when nothing has been indexed yet. */
  cursor(): Promise<string | undefined> {
    return this.#ask("cursor", []);
  }

  /**
   * Atomically replaces the terms of the batch's documents and advances the cursor. An unreadable
   * document becomes a candidate for every query.
   */
  apply(batch: RecordBatch): Promise<BatchOutcome> {
    // Pack the records into one buffer, which is transferred to the worker without another copy.
    const all = new Uint8Array(batch.records.reduce((sum, { bytes }) => sum + bytes.length, 0));
    let end = 0;
    const records = batch.records.map(({ name, tag, bytes }) => {
      const start = end;
      end += bytes.length;
      all.set(bytes, start);
      return { name, tag, bytes: all.subarray(start, end) };
    });
    return this.#ask("apply", [{ ...batch, records }], [all.buffer]);
  }

  /** Candidate keys after `after`, in byte order: a superset of the keys that match. */
  async find(lookup: KeyLookup): Promise<FoundKeys> {
    const found = await this.#read((reader) => reader.find(lookup));
    return found ?? { kind: "incomplete", publication: unpublished };
  }

  async status(namespace: string): Promise<Publication> {
    return (await this.#read(async (reader) => reader.status(namespace))) ?? unpublished;
  }

  /** Discards the index; used when it was built from another store. */
  async renew(): Promise<void> {
    await this.#ask("renew", []);
    this.#closeReader();
  }

  /** Claims the rebuild of a namespace until `untilMs`; false if it is already claimed. */
  claimRebuild(namespace: string, nowMs: number, untilMs: number): Promise<boolean> {
    return this.#ask("claimRebuild", [namespace, nowMs, untilMs]);
  }

  endRebuild(namespace: string): Promise<void> {
    return this.#ask("endRebuild", [namespace]);
  }

  async close(): Promise<void> {
    // Close the reader first: the last connection to close checkpoints the file.
    this.#closeReader();
    await this.#thread.stop({ method: "close", given: [] });
  }

  async #ask<M extends keyof IndexWriter>(
    method: M,
    given: Parameters<IndexWriter[M]>,
    transfer?: ArrayBuffer[],
  ): Promise<Awaited<ReturnType<IndexWriter[M]>>> {
    const answer = await this.#thread.ask({ method, given } as IndexRequest, transfer);
    return answer as Awaited<ReturnType<IndexWriter[M]>>;
  }

  /** Undefined when there is no complete index file. */
  async #read<T>(run: (reader: IndexReader) => Promise<T>): Promise<T | undefined> {
    try {
      // Imported lazily because it loads SQLite, which memory stores do not need.
      const { IndexReader } = await import("./index-reader.ts");
      const reader = this.#reader(IndexReader.newest);
      return reader === undefined ? undefined : await run(reader);
    } catch (error) {
      // Another process is opening or closing the file; do without the index for this call.
      if (codeOf(error).startsWith("SQLITE_BUSY")) return undefined;
      if (!isDamage(error)) throw error;
      this.#closeReader();
      this.#damaged();
      return undefined;
    }
  }

  #reader(newest: typeof IndexReader.newest): IndexReader | undefined {
    if (this.#open !== undefined && existsSync(this.#open.file)) return this.#open.reader;
    const wasOpen = this.#open !== undefined;
    this.#closeReader();
    this.#open = newest(this.#directory);
    if (wasOpen && this.#open === undefined) this.#damaged();
    return this.#open?.reader;
  }

  #closeReader(): void {
    this.#open?.reader.close();
    this.#open = undefined;
  }
}

/** Fallback for programs bundled into one file, which have no worker script to start. */
function openHere(directory: string, died: (reason: string) => void): ThreadPort {
  const { port1: here, port2: service } = new MessageChannel();
  import("./index-service.ts").then(
    ({ serveIndex }) => {
      // Never block this thread: it renews leases, and may itself hold the lock for another index.
      serveIndex(service, directory, 0);
      service.unref();
    },
    (error: unknown) => died(String(error)),
  );
  return Object.assign(here, { terminate: () => here.close() });
}
