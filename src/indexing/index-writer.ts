/** Brings an index file up to date; runs in a thread of its own. */
import { existsSync } from "node:fs";
import type Database from "better-sqlite3";
import type { NamedObject } from "../engine/ports/store.ts";
import { keyOfRecordName, namespaceOfRecord } from "../engine/record/key-record.ts";
import { publishedState } from "../engine/record/record-codec.ts";
import { unlessDamaged } from "../engine/store-failure.ts";
import { DocumentRows } from "./document-rows.ts";
import { beyondLimits, type OpenState, stateTerms } from "./document-terms.ts";
import { metaOf, openForWriting, placeOfStore, UnusableIndex } from "./index-database.ts";
import {
  deleteOlder,
  indexFile,
  indexNumbers,
  isDamage,
  makeIndexDirectory,
} from "./index-files.ts";
import { StoredPaths } from "./stored-paths.ts";

/** The file is rebuilt when its orphaned trigram entries exceed this minimum plus ratio * docs. */
const deadTextsMin = 50_000;
const deadTextsRatio = 2;

/** A page of records, and the range of the store's change feed that it covers. */
export interface RecordBatch {
  readonly records: readonly NamedObject[];
  /** The cursor the records were read at; undefined: from the beginning. */
  readonly since: string | undefined;
  /** The cursor after the records; equals `since` when they do not come from the change feed. */
  readonly cursor: string;
  /** Wall time, reported as the time of the last publication. */
  readonly nowMs: number;
  /** True when the change feed had nothing after these records. */
  readonly complete: boolean;
  /** Reindexes every document, even if it appears unchanged. */
  readonly force: boolean;
}

/** `overtaken`: the index is no longer at `since`; reread its cursor and continue from there. */
export type BatchOutcome = "applied" | "overtaken";

interface OpenIndex {
  readonly number: number;
  readonly file: string;
  readonly db: Database.Database;
  readonly paths: StoredPaths;
}

/** A namespace, and what a batch changes in it. */
interface ChangedNamespace {
  readonly id: number;
  readonly root: number;
  added: number;
  isChanged: boolean;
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

  /** See `SqliteTermStore.apply`. A damaged file is replaced, and the caller starts over. */
  async apply(batch: RecordBatch): Promise<BatchOutcome> {
    try {
      return await this.#applyTo(this.#use(), batch);
    } catch (error) {
      if (!isDamage(error)) throw error;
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
      if (!(error instanceof UnusableIndex)) throw error;
      this.#open = this.#openNumber(newest + 1);
    }
    return this.#open;
  }

  #openNumber(number: number): OpenIndex {
    const file = indexFile(this.#directory, number);
    const db = openForWriting(file, placeOfStore(this.#directory), this.#busyMs);
    return { number, file, db, paths: new StoredPaths(db) };
  }

  async #applyTo(index: OpenIndex, batch: RecordBatch): Promise<BatchOutcome> {
    const { db, paths, number } = index;
    db.exec("BEGIN IMMEDIATE");
    let isFull = false;
    try {
      if (cursorOf(db) !== batch.since) {
        db.exec("ROLLBACK");
        return "overtaken";
      }
      isFull = await this.#writeBatch(index, batch);
      setMeta(db, "cursor", batch.cursor);
      setMeta(db, "dirty", 1);
      if (batch.complete) setMeta(db, "ready", 1);
      db.exec("COMMIT");
    } catch (error) {
      if (db.inTransaction) db.exec("ROLLBACK");
      paths.forget();
      throw error;
    }
    if (batch.complete) deleteOlder(this.#directory, number);
    if (isFull) this.renew();
    return "applied";
  }

  /** Returns true when the file holds enough orphaned entries to be replaced. */
  async #writeBatch({ db, paths }: OpenIndex, batch: RecordBatch): Promise<boolean> {
    const { records, nowMs, force } = batch;
    const rows = new DocumentRows(db, Number(metaOf(db, "texts") ?? 0));
    const namespaces = new Map<string, ChangedNamespace>();
    for (const { name, bytes } of records) {
      const namespace = namespaceOfRecord(name);
      const into = namespaces.get(namespace) ?? openNamespace(db, paths, namespace);
      namespaces.set(namespace, into);
      const key = keyOfRecordName(name);
      const row = rows.find(into.id, key);
      const read = unlessDamaged(() => publishedState(name, bytes));
      const state = "value" in read ? read.value?.state : undefined;
      // A damaged record must not keep others out of the index; reading its key reports it.
      const stamp = "value" in read ? state?.etag : "damaged";
      if (row?.stamp === stamp && !force) continue;
      into.isChanged = true;
      if (stamp === undefined) {
        if (row === undefined) continue;
        rows.remove(row);
        into.added -= 1;
        continue;
      }
      const where = { root: into.root, paths };
      const terms = state ? await stateTerms(state, this.#openState, where) : beyondLimits;
      rows.write({ ns: into.id, key, stamp }, row, terms);
      if (row === undefined) into.added += 1;
    }
    const publish = db.prepare(
      "UPDATE namespaces SET seq = seq + 1, updated_ms = ?, docs = docs + ? WHERE id = ?",
    );
    for (const { id, added, isChanged } of namespaces.values()) {
      if (isChanged) publish.run(nowMs, added, id);
    }
    setMeta(db, "texts", rows.texts);
    const live = db.prepare("SELECT sum(docs) AS docs FROM namespaces").get() as { docs: number };
    return rows.texts > deadTextsMin + (1 + deadTextsRatio) * (live.docs ?? 0);
  }
}

function openNamespace(db: Database.Database, paths: StoredPaths, name: string): ChangedNamespace {
  const find = db.prepare("SELECT id, root FROM namespaces WHERE name = ?");
  const found = find.get(name) as { readonly id: number; readonly root: number } | undefined;
  if (found !== undefined) return { ...found, added: 0, isChanged: false };
  const root = paths.root(name);
  const insert = db.prepare(
    "INSERT INTO namespaces(name, root, seq, updated_ms, docs) VALUES(?, ?, 0, 0, 0)",
  );
  return { id: Number(insert.run(name, root).lastInsertRowid), root, added: 0, isChanged: false };
}

function cursorOf(db: Database.Database): string | undefined {
  const cursor = metaOf(db, "cursor");
  return cursor === undefined ? undefined : String(cursor);
}

function setMeta(db: Database.Database, key: string, value: string | number): void {
  db.prepare("INSERT OR REPLACE INTO meta(key, value) VALUES(?, ?)").run(key, value);
}
