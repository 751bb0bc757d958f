/**
 * The rows of a disk store: one SQLite file, WAL, `synchronous=FULL`. Every call is synchronous and
 * never waits for a lock, so that it does not block the event loop: a busy database is a failure
 * "unavailable", and the caller retries.
 */

import type Database from "better-sqlite3";
import { freeBytesMin } from "../../platform/files/file-systems.ts";
import { onFile } from "../../platform/files/sqlite-failure.ts";
import {
  type ApplyResult,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type StoredObject,
  StoreFailure,
  type VersionTag,
  type WriteBatch,
} from "../../ports/store.ts";
import { type JournalEntry, tagOf } from "../common/entry-frame.ts";
import { scanPage } from "../common/record-store.ts";
import { notedUntil, notedUntilKey, notedWrites, notedWritesMax } from "./recent-rows.ts";
import { knownAbsent, writeBatches, writeRows } from "./row-writes.ts";
import { CommitOutcomeUnknown, type ConnectionOptions, RowsConnection } from "./rows-connection.ts";
import {
  changeToEncrypted,
  changeToRetired,
  checkVersion,
  encryptionMetaKey,
  type Format,
  pageParameters,
  type Statements,
  successorKey,
} from "./rows-schema.ts";
import { type Pages, pagesOf, type ShrinkLimits, type ShrinkProgress } from "./shrink.ts";

/**
 * Free bytes needed to checkpoint a journal segment: in the WAL and the database, with overhead.
 */
const segmentFreeBytes = 32 * 1024 * 1024;

interface ObjectRow {
  readonly bytes: Buffer;
  readonly seq: number;
}

interface MetaChange {
  readonly key: string;
  readonly from: string | undefined;
  readonly to: string;
}

export class SqliteRows {
  readonly path: string;
  /** @throws StoreFailure "replaced" once `path` no longer leads to this database */
  readonly refuseIfReplaced: () => void;
  readonly #connection: RowsConnection;

  private constructor(options: ConnectionOptions) {
    this.path = options.path;
    this.#connection = new RowsConnection(options);
    this.refuseIfReplaced = this.#connection.refuseIfReplaced;
  }

  /** Opens or creates the database. @throws StoreFailure, store_version_unknown */
  static open(options: ConnectionOptions): SqliteRows {
    return new SqliteRows(options);
  }

  /** How many commits this connection has attempted; `dataVersion` does not show them. */
  get commits(): number {
    return this.#connection.commits;
  }

  get #db(): Database.Database {
    return this.#connection.current.db;
  }

  get #format(): Format {
    return this.#connection.current.format;
  }

  get #statements(): Statements {
    return this.#connection.current.statements;
  }

  /** See {@link RowsConnection.stopSharing}. @throws StoreFailure */
  stopSharing(): void {
    this.#connection.stopSharing();
  }

  /** See {@link RowsConnection.checkpointWal}. */
  checkpointWal(): void {
    this.#connection.checkpointWal();
  }

  /** See {@link RowsConnection.shrink}. @throws StoreFailure */
  shrink(limits: ShrinkLimits): ShrinkProgress {
    return this.#connection.shrink(limits);
  }

  pages(): Pages {
    return this.#call(() => pagesOf(this.#db));
  }

  /** See {@link RowsConnection.read}. */
  inReadTransaction<T>(use: () => T): T {
    return this.#connection.read(use);
  }

  /** Changes whenever another connection has committed. */
  dataVersion(): number {
    const version = this.#call(() => this.#statements.dataVersion.get() as number);
    // SQLite counts anew for each connection.
    return this.#connection.reconnects * 2 ** 32 + version;
  }

  get(name: string): StoredObject | undefined {
    const row = this.#call(() => this.#statements.get.get(name) as ObjectRow | undefined);
    return row === undefined ? undefined : { bytes: row.bytes, tag: tagOf(row.seq) };
  }

  /** The tag of a name's last write, without its bytes; undefined = absent. */
  tagOf(name: string): VersionTag | undefined {
    const seq = this.#call(() => this.#statements.seq.get(name) as number | undefined);
    return seq === undefined ? undefined : tagOf(seq);
  }

  /** See {@link knownAbsent}. */
  knownAbsent(batch: WriteBatch): (name: string) => boolean {
    return this.#call(() => knownAbsent(this.#statements, batch));
  }

  /** Reads all names in one statement: most of a read's cost is per statement. */
  getMany(names: readonly string[]): (StoredObject | undefined)[] {
    const found = new Array<StoredObject | undefined>(names.length).fill(undefined);
    if (names.length === 0) return found;
    const rows = this.#call(() => this.#statements.getMany.all(JSON.stringify(names)));
    for (const [at, bytes, seq] of rows as [number, Buffer, number][]) {
      found[at] = { bytes, tag: tagOf(seq) };
    }
    return found;
  }

  /**
   * Applies write batches in one durable transaction, each all or nothing.
   * @param check throws to refuse them, inside the transaction
   * @throws StoreFailure when certainly nothing was written; CommitOutcomeUnknown; what `check`
   * throws
   */
  applyBatches(batches: readonly WriteBatch[], check: () => void): ApplyResult[] {
    return this.#connection.write(() => {
      check();
      return writeBatches(this.#statements, batches, this.lastSeq());
    }, freeBytesMin);
  }

  /**
   * Writes journal entries into the database. Those up to its last sequence number are skipped:
   * writing them again could bring back what was changed or deleted since.
   * @param change a compare-and-swap in the same transaction, which fails as "corrupt"
   */
  writeEntries(rows: readonly JournalEntry[], lastSeq: number, change?: MetaChange): void {
    this.#write(() => {
      if (change !== undefined) this.#changeMeta(change);
      const known = this.lastSeq();
      const unknown = rows.filter(({ seq }) => seq > known);
      writeRows(this.#statements, unknown, Math.max(lastSeq, known));
    }, segmentFreeBytes);
    this.checkpointWal();
  }

  lastSeq(): number {
    return Number(this.getMeta("seq") ?? 0);
  }

  list(prefix: string, after: string | undefined, limit: number): NamePage {
    const parameters = pageParameters(prefix, after, limit);
    const rows = this.#call(() => this.#statements.list.all(parameters) as { name: string }[]);
    const names = rows.slice(0, limit).map(({ name }) => name);
    return { names, more: rows.length > limit };
  }

  scan(prefix: string, after: string | undefined, limit: number): ObjectPage {
    const parameters = pageParameters(prefix, after, limit);
    return this.#call(() => scanPage(objectsOf(this.#statements.scan.iterate(parameters)), limit));
  }

  /** The objects under `changesPrefix` that were written after a sequence number, in that order. */
  changes(after: number, limit: number): ObjectPage {
    return this.#call(() =>
      scanPage(objectsOf(this.#statements.changes.iterate(after, limit + 1)), limit),
    );
  }

  /**
   * Asks all processes to note their commits, unless they will do so for long anyway.
   * @param check throws to refuse, inside the transaction
   */
  requestNotes(check: () => void): void {
    const left = this.inReadTransaction(
      () => this.#call(() => notedUntil(this.#statements)) - this.lastSeq(),
    );
    if (left > notedWritesMax / 2) return;
    this.#write(() => {
      check();
      this.#statements.setMeta.run(notedUntilKey, this.lastSeq() + notedWritesMax);
    });
  }

  /** See {@link notedWrites}. */
  notedWrites(prefix: string, from: number, to: number): string[] | undefined {
    return this.#call(() => notedWrites(this.#statements, prefix, { from, to }));
  }

  /** True if more than `count` objects are under `changesPrefix`. Visits at most that many. */
  tracksMoreThan(count: number): boolean {
    return this.#call(() => this.#statements.trackedAt.get(count)) !== undefined;
  }

  getMeta(key: string): string | undefined {
    const find = () => this.#statements.meta.get(key) as { value: string | number } | undefined;
    const row = this.#call(find);
    return row === undefined ? undefined : String(row.value);
  }

  /** Writes a meta value durably; undefined deletes it. */
  setMeta(key: string, value: string | undefined): void {
    this.#write(() => {
      if (value === undefined) this.#statements.deleteMeta.run(key);
      else this.#statements.setMeta.run(key, value);
    });
  }

  /** The current metadata; undefined for a plaintext store. @throws StoreFailure */
  encryptionMetadata(): string | undefined {
    const metadata = this.getMeta(encryptionMetaKey);
    if (metadata !== undefined || this.#format === 1) return metadata;
    throw new StoreFailure("corrupt", `${this.path} is encrypted, but does not name its keys`);
  }

  /** @throws StoreFailure "rekeyed" unless the encryption metadata is still `known` */
  refuseRekeyed(known: string | undefined): void {
    const isStale = known !== undefined && this.#format === 1;
    if (this.encryptionMetadata() === known && !isStale) return;
    const change = this.#format === 1 ? "was encrypted" : "got other storage keys";
    throw new StoreFailure("rekeyed", `${this.path} ${change} after this process opened it`);
  }

  /**
   * Writes the encryption metadata durably. The first write changes the database's format.
   * @param check throws to refuse it, inside the transaction
   */
  setEncryptionMetadata(metadata: string, check: () => void): void {
    this.#write(() => {
      check();
      if (this.#format === 1) changeToEncrypted(this.#db);
      this.#statements.setMeta.run(encryptionMetaKey, metadata);
    });
    this.#connection.useFormat(2);
  }

  /**
   * Names the shared log that is to replace the database. @throws store_version_unknown if it is
   * retired
   */
  setSuccessor(name: string): void {
    this.#write(() => {
      checkVersion(this.#db, this.path);
      this.#statements.setMeta.run(successorKey, name);
    });
  }

  /** Makes the database unusable, durably. @param check throws to refuse, inside the transaction */
  retire(check: () => void): void {
    this.#write(() => {
      check();
      changeToRetired(this.#db, this.#format);
    });
  }

  /**
   * Rewrites the database and empties its WAL, so that neither file holds anything that was deleted
   * or replaced. Needs space for two more copies of the data.
   * @throws StoreFailure; "unavailable" while another process reads
   */
  eraseOldData(): void {
    // Truncating first detects a reader before the long VACUUM, not after it.
    this.#truncateWal();
    this.#call(() => this.#db.exec("VACUUM"));
    this.#truncateWal();
  }

  #truncateWal(): void {
    const busy = this.#call(() => this.#db.pragma("wal_checkpoint(TRUNCATE)", { simple: true }));
    if (busy === 0) return;
    throw new StoreFailure("unavailable", `${this.path}: another process reads it; a backup?`);
  }

  /** A connection in one read transaction, until `close`. `check` throws to refuse what it sees. */
  static openSnapshot(path: string, check?: (rows: SqliteRows) => void): SqliteRows {
    const rows = SqliteRows.open({ path, readonly: true });
    try {
      rows.#call(() => rows.#statements.beginRead.run());
      rows.lastSeq();
      check?.(rows);
      return rows;
    } catch (error) {
      rows.close();
      throw error;
    }
  }

  close(): void {
    this.#connection.close();
  }

  #changeMeta({ key, from, to }: MetaChange): void {
    if (this.getMeta(key) !== from) {
      throw new StoreFailure("corrupt", `${this.path} was changed by another process`);
    }
    this.#statements.setMeta.run(key, to);
  }

  /** For a write that may be repeated, as callers do unless the device has failed. */
  #write(run: () => void, freeBytes = freeBytesMin): void {
    try {
      this.#connection.write(run, freeBytes);
    } catch (error) {
      throw error instanceof CommitOutcomeUnknown && error.cause.kind !== "failed"
        ? error.cause
        : error;
    }
  }

  #call<T>(run: () => T): T {
    return onFile(this.path, run);
  }
}

function* objectsOf(rows: Iterable<unknown>): Generator<NamedObject> {
  for (const found of rows) {
    const [name, seq, bytes] = found as [string, number, Buffer];
    yield { name, bytes, tag: tagOf(seq) };
  }
}
