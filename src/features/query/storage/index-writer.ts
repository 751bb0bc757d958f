/** Brings an index file up to date, in a worker thread or, failing that, in the main thread. */

import { existsSync } from "node:fs";
import path from "node:path";
import type { MessagePort } from "node:worker_threads";
import type Database from "better-sqlite3";
import { orUndefined } from "../../../api/or-undefined.ts";
import { requireFreeSpace } from "../../../platform/files/file-systems.ts";
import { retryWhileBusy, storeFailureOf } from "../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../ports/store.ts";
import { streamOf } from "../../../storage/common/record-store.ts";
import { serveRequests, WorkerClient } from "../../../storage/common/worker-thread.ts";
import { ContentFiles } from "../../../storage/disk/content-files.ts";
import { diskSpaceOf, requireRoom } from "../../../storage/disk/reserve.ts";
import { blockingLimits, shrinkDatabase } from "../../../storage/disk/shrink.ts";
import { closeDatabase, hasLocks, locksLost } from "../../../storage/disk/watched-database.ts";
import type { OpenState } from "./document-terms.ts";
import {
  metaOf,
  openForWriting,
  setMeta,
  storeFileIdentity,
  UnusableIndexError,
} from "./index-database.ts";
import {
  deleteOlder,
  indexFile,
  indexNumbers,
  isCorruption,
  makeIndexDirectory,
} from "./index-files.ts";
import { freeBatch, type IndexWorkerData, type RequestTo } from "./index-messages.ts";
import { type IndexTables, inTransaction, isBloated, writeRecords } from "./index-tables.ts";
import { StoredPaths } from "./stored-paths.ts";
import type { BatchOutcome, RecordBatch } from "./term-store.ts";

/** Above the length at which the index checkpoints its WAL anyway. */
const walBytesMax = 96 * 1024 * 1024;

interface OpenIndex extends IndexTables {
  readonly number: number;
  readonly file: string;
}

export class IndexWriter {
  readonly #directory: string;
  readonly #openState: OpenState;
  readonly #busyMs: number;
  #open: OpenIndex | undefined;

  /** @param busyMs how long the thread may block while another writer is publishing */
  constructor(directory: string, openState: OpenState, busyMs: number) {
    this.#directory = directory;
    this.#openState = openState;
    this.#busyMs = busyMs;
  }

  cursor(): string | undefined {
    return cursorOf(this.#use().db);
  }

  /** See `TermStore.apply`. A damaged file is replaced, and the caller starts over. */
  async apply(batch: RecordBatch): Promise<BatchOutcome> {
    try {
      // Removals must reach the index too, so it may use half of the reserve.
      const space = diskSpaceOf(this.#directory);
      if (batch.cursor !== batch.since || batch.force)
        requireRoom(this.#directory, space, 0, space.reserveBytes / 2);
      const index = this.#use();
      const outcome = await this.#applyTo(index, batch).finally(() => this.#requireLocks(index));
      if (outcome === "overtaken") return outcome;
      if (batch.complete) deleteOlder(this.#directory, index.number);
      if (isBloated([index.db])) this.renew();
      else if (batch.complete) this.#shrink(index);
      return outcome;
    } catch (error) {
      if (!isCorruption(error)) throw error;
      this.renew();
      return "overtaken";
    }
  }

  /** Starts a new, empty file and leaves the current one to its readers. */
  renew(): void {
    const newest = indexNumbers(this.#directory)[0] ?? 0;
    this.#close();
    this.#open = this.#openNumber(newest + 1);
  }

  claimRebuild(namespace: string, nowMs: number, untilMs: number): boolean {
    return this.#write((db) => {
      const row = db.prepare("SELECT until_ms FROM rebuilds WHERE ns = ?").get(namespace);
      if (row !== undefined && (row as { until_ms: number }).until_ms > nowMs) return false;
      db.prepare("INSERT OR REPLACE INTO rebuilds VALUES(?, ?)").run(namespace, untilMs);
      return true;
    });
  }

  endRebuild(namespace: string): void {
    this.#write((db) => db.prepare("DELETE FROM rebuilds WHERE ns = ?").run(namespace));
  }

  close(): void {
    const db = this.#open?.db;
    if (db !== undefined && hasLocks(db) && metaOf(db, "dirty") === 1) setMeta(db, "dirty", 0);
    this.#close();
  }

  /** A failure costs only space, and the next batch tries again. */
  #shrink(index: OpenIndex): void {
    const limits = { ...blockingLimits, walBytesMax };
    while (orUndefined(() => shrinkDatabase(index.db, limits)) === "more");
    this.#requireLocks(index);
  }

  #write<T>(run: (db: Database.Database) => T): T {
    const index = this.#use();
    try {
      return index.db.transaction(run).immediate(index.db);
    } finally {
      this.#requireLocks(index);
    }
  }

  /**
   * After a write. Without the locks another process may have written at the same time, which need
   * not show as damage, so the file is replaced. @throws `locksLost`; the request is then repeated
   */
  #requireLocks({ db, file, number }: OpenIndex): void {
    if (hasLocks(db)) return;
    this.renew();
    deleteOlder(this.#directory, number + 1);
    throw locksLost(file);
  }

  #close(): void {
    if (this.#open !== undefined) closeDatabase(this.#open.db);
    this.#open = undefined;
  }

  /** The newest usable file; reopens if the open one has been deleted, or has lost its locks. */
  #use(): OpenIndex {
    const open = this.#open;
    if (open !== undefined && existsSync(open.file) && hasLocks(open.db)) return open;
    this.#close();
    makeIndexDirectory(this.#directory);
    const newest = indexNumbers(this.#directory)[0] ?? 1;
    try {
      this.#open = this.#openNumber(newest);
    } catch (error) {
      if (!(error instanceof UnusableIndexError)) throw error;
      this.#open = this.#openNumber(newest + 1);
    }
    return this.#open;
  }

  #openNumber(number: number): OpenIndex {
    const file = indexFile(this.#directory, number);
    const db = openForWriting(file, storeFileIdentity(this.#directory), this.#busyMs);
    return { number, file, db, paths: new StoredPaths(db) };
  }

  async #applyTo(index: OpenIndex, batch: RecordBatch): Promise<BatchOutcome> {
    const { db } = index;
    const isApplied = await inTransaction(index, async () => {
      if (cursorOf(db) !== batch.since) return false;
      const { records, force, nowMs } = batch;
      const changed = await writeRecords(index, records, { force, openState: this.#openState });
      const publish = db.prepare(
        "UPDATE namespaces SET seq = seq + 1, updated_ms = ? WHERE name = ?",
      );
      for (const namespace of changed) publish.run(nowMs, namespace);
      setMeta(db, "cursor", batch.cursor);
      setMeta(db, "dirty", 1);
      if (batch.complete) setMeta(db, "ready", 1);
      return true;
    });
    return isApplied ? "applied" : "overtaken";
  }
}

function cursorOf(db: Database.Database): string | undefined {
  const cursor = metaOf(db, "cursor");
  return cursor === undefined ? undefined : String(cursor);
}

/** Free bytes that a batch may need for the WAL and the index file. */
const indexFreeBytes = 32 * 1024 * 1024;

/**
 * Serves the index of a store directory until the port closes. The thread may block for `busyMs`
 * while another writer is publishing; calls that find the index busy are retried regardless.
 */
export async function serveIndex(
  port: MessagePort,
  data: IndexWorkerData,
  busyMs: number,
): Promise<void> {
  const { directory, encryption } = data;
  const openRemoteState = data.states && remoteStates(data.states);
  if (encryption === undefined) return serveFile(port, directory, busyMs, openRemoteState);
  const { serveEncryptedIndex } = await import("./encrypted-index.ts");
  await serveEncryptedIndex(port, directory, encryption, openRemoteState);
}

/**
 * Reads large states through the main thread, which has the connection to the store. They arrive
 * decrypted.
 */
function remoteStates(port: MessagePort): OpenState {
  const thread = new WorkerClient<string>(
    () => Object.assign(port, { terminate: () => port.close() }),
    (reason) => new StoreFailure("unavailable", reason),
  );
  return async (name) => {
    const bytes = (await thread.call(name)) as Uint8Array | undefined;
    return bytes && streamOf([bytes]);
  };
}

function serveFile(
  port: MessagePort,
  directory: string,
  busyMs: number,
  openRemoteState?: OpenState,
): void {
  const content = new ContentFiles(directory);
  const writer = new IndexWriter(
    directory,
    openRemoteState ?? ((name) => content.read(name)),
    busyMs,
  );
  // Requests run one at a time: a batch keeps its transaction open while it reads large states.
  serveRequests(port, directory, async (request: RequestTo<IndexWriter>) => {
    const { method, given } = request;
    const call = writer[method] as (...given: readonly unknown[]) => unknown;
    try {
      return await retryWhileBusy(async () => {
        try {
          // Closing needs no disk space.
          if (method !== "close") requireFreeSpace(path.join(directory, "index"), indexFreeBytes);
          return await call.apply(writer, given);
        } catch (error) {
          throw storeFailureOf(error, `the index of ${directory}`, directory);
        }
      });
    } finally {
      if (method === "apply") freeBatch(given[0]);
    }
  });
}
