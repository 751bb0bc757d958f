/** Brings an index file up to date; runs in a thread of its own. */

import { existsSync } from "node:fs";
import type Database from "better-sqlite3";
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
import { type IndexTables, inTransaction, isBloated, writeRecords } from "./index-tables.ts";
import { StoredPaths } from "./stored-paths.ts";
import type { BatchOutcome, RecordBatch } from "./term-store.ts";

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
      return await this.#applyTo(this.#use(), batch);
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
    const { db } = this.#use();
    return db
      .transaction(() => {
        const row = db.prepare("SELECT until_ms FROM rebuilds WHERE ns = ?").get(namespace);
        if (row !== undefined && (row as { until_ms: number }).until_ms > nowMs) return false;
        db.prepare("INSERT OR REPLACE INTO rebuilds VALUES(?, ?)").run(namespace, untilMs);
        return true;
      })
      .immediate();
  }

  endRebuild(namespace: string): void {
    this.#use().db.prepare("DELETE FROM rebuilds WHERE ns = ?").run(namespace);
  }

  close(): void {
    const db = this.#open?.db;
    if (db !== undefined && metaOf(db, "dirty") === 1) setMeta(db, "dirty", 0);
    this.#close();
  }

  #close(): void {
    this.#open?.db.close();
    this.#open = undefined;
  }

  /** The newest usable file; reopens if the open one has been deleted. */
  #use(): OpenIndex {
    if (this.#open !== undefined && existsSync(this.#open.file)) return this.#open;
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
    const { db, number } = index;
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
    if (!isApplied) return "overtaken";
    if (batch.complete) deleteOlder(this.#directory, number);
    if (isBloated([db])) this.renew();
    return "applied";
  }
}

function cursorOf(db: Database.Database): string | undefined {
  const cursor = metaOf(db, "cursor");
  return cursor === undefined ? undefined : String(cursor);
}
