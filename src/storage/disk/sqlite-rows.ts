/**
 * The rows of a disk store: one SQLite file, WAL, `synchronous=FULL`. Every call is synchronous and
 * never waits for a lock, so that it does not block the event loop: a busy database is a failure
 * "unavailable", and the caller retries.
 */

import Database from "better-sqlite3";
import {
  type ApplyResult,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type StoredObject,
  StoreFailure,
  type VersionTag,
  type WriteBatch,
} from "../../engine/ports/store.ts";
import { type JournalEntry, tagOf } from "../common/entry-frame.ts";
import { scanPage } from "../common/record-store.ts";
import { freeBytesMin, hasFreeSpace, requireFreeSpace } from "./file-systems.ts";
import { openPrivate, refuseReadOnly, sameFileCheck } from "./private-database.ts";
import { knownAbsent, writeBatches, writeRows } from "./row-writes.ts";
import {
  changeToEncrypted,
  changeToRetired,
  checkVersion,
  encryptionMetaKey,
  type Format,
  pageParameters,
  prepareForWriting,
  prepareStatements,
  type Statements,
  successorKey,
} from "./rows-schema.ts";
import { codeOf, onFile, storeFailureOf } from "./sqlite-failure.ts";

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
  /** How many commits this connection has attempted; `dataVersion` does not show them. */
  commits = 0;
  readonly #db: Database.Database;
  readonly #locksExclusively: boolean;
  #format: Format;
  #statements: Statements;

  private constructor(path: string, db: Database.Database, locksExclusively = false) {
    this.path = path;
    this.refuseIfReplaced = sameFileCheck(path);
    this.#db = db;
    this.#locksExclusively = locksExclusively;
    this.#format = checkVersion(db, path);
    this.#statements = prepareStatements(db, this.#format);
  }

  /**
   * Opens or creates the database. `locksExclusively` opens it for reading under an exclusive lock,
   * which needs no shared memory and therefore no free space. With `encryptionMetadata`, a new
   * database is that of an encrypted store.
   * @throws StoreFailure, store_version_unknown
   */
  static open(options: {
    readonly path: string;
    readonly readonly?: boolean;
    readonly locksExclusively?: boolean;
    readonly encryptionMetadata?: string | undefined;
  }): SqliteRows {
    const { path, locksExclusively = false } = options;
    let db: Database.Database | undefined;
    try {
      if (locksExclusively) {
        db = new Database(path, { fileMustExist: true, timeout: 0 });
        db.pragma("locking_mode = EXCLUSIVE");
      } else {
        requireFreeSpace(path, freeBytesMin);
        if (options.readonly === true) db = new Database(path, { readonly: true, timeout: 0 });
        else {
          db = openPrivate(path, { timeout: 0 });
          prepareForWriting(db, path, options.encryptionMetadata);
          refuseReadOnly(db);
        }
      }
      return new SqliteRows(path, db, locksExclusively);
    } catch (error) {
      db?.close();
      throw codeOf(error) === "store_version_unknown" ? error : storeFailureOf(error, path);
    }
  }

  /**
   * Checkpoints SQLite's WAL into the database, so that closing needs no free space. What cannot be
   * checkpointed now stays in the WAL, where it is durable. @throws StoreFailure "failed"
   */
  checkpointWal(): void {
    try {
      this.#db.pragma("wal_checkpoint(PASSIVE)");
    } catch (error) {
      const translated = storeFailureOf(error, this.path);
      if (translated.kind === "failed") throw translated;
    }
  }

  /** Runs `use` in one read transaction. */
  inReadTransaction<T>(use: () => T): T {
    this.#call(() => this.#statements.beginRead.run());
    try {
      return use();
    } finally {
      this.#rollBack();
    }
  }

  /** Changes whenever another connection has committed. */
  dataVersion(): number {
    return this.#call(() => this.#statements.dataVersion.get() as number);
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
   * @param guard throws to refuse them, inside the transaction
   * @throws StoreFailure when certainly nothing was written; what `guard` throws
   */
  applyBatches(batches: readonly WriteBatch[], guard: () => void): ApplyResult[] {
    return this.#write(() => {
      guard();
      return writeBatches(this.#statements, batches, this.lastSeq());
    });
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
    const { deleteMeta, setMeta } = this.#statements;
    this.#write(() => (value === undefined ? deleteMeta.run(key) : setMeta.run(key, value)));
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
   * @param guard throws to refuse it, inside the transaction
   */
  setEncryptionMetadata(metadata: string, guard: () => void): void {
    this.#write(() => {
      guard();
      if (this.#format === 1) changeToEncrypted(this.#db);
      this.#statements.setMeta.run(encryptionMetaKey, metadata);
    });
    this.#format = 2;
    this.#statements = this.#call(() => prepareStatements(this.#db, this.#format));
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

  /** Makes the database unusable, durably. @param guard throws to refuse, inside the transaction */
  retire(guard: () => void): void {
    this.#write(() => {
      guard();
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

  /** If closing might need free space that is missing, the database stays open until exit. */
  close(): void {
    const isThread = () => !process.getBuiltinModule("node:worker_threads").isMainThread;
    if (this.#locksExclusively || hasFreeSpace(this.path, freeBytesMin) || isThread())
      this.#db.close();
    // Exit before Node.js closes the database; the WAL is durable as it is.
    else process.once("exit", () => process.exit());
  }

  #changeMeta({ key, from, to }: MetaChange): void {
    if (this.getMeta(key) !== from) {
      throw new StoreFailure("corrupt", `${this.path} was changed by another process`);
    }
    this.#statements.setMeta.run(key, to);
  }

  /** One durable transaction; what `run` throws undoes it. */
  #write<T>(run: () => T, freeBytes = freeBytesMin): T {
    this.#call(() => {
      requireFreeSpace(this.path, freeBytes);
      this.#statements.begin.run();
    });
    let result: T;
    try {
      result = run();
    } catch (error) {
      this.#rollBack();
      throw codeOf(error) === "" ? error : storeFailureOf(error, this.path);
    }
    this.#commit();
    return result;
  }

  #rollBack(): void {
    if (this.#db.inTransaction) this.#statements.rollback.run();
  }

  /** @throws StoreFailure when nothing is durable, CommitOutcomeUnknown when that is not known */
  #commit(): void {
    this.commits += 1;
    try {
      this.#statements.commit.run();
    } catch (error) {
      // A full disk or a busy file fails before anything is durable; a failed sync may not.
      this.#rollBack();
      const translated = storeFailureOf(error, this.path);
      if (translated.kind !== "failed") throw translated;
      throw new CommitOutcomeUnknown(translated.message, { cause: translated });
    }
    try {
      // The first read after a write dirties SQLite's mapped file: do it while there is free space.
      this.#statements.meta.get("seq");
    } catch {
      // The commit stands; the next read reports the error.
    }
  }

  #call<T>(run: () => T): T {
    return onFile(this.path, run);
  }
}

/** The device failed during a commit: it may or may not be durable. */
export class CommitOutcomeUnknown extends Error {
  override readonly name = "CommitOutcomeUnknown";
  declare readonly cause: StoreFailure;
}

function* objectsOf(rows: Iterable<unknown>): Generator<NamedObject> {
  for (const found of rows) {
    const [name, seq, bytes] = found as [string, number, Buffer];
    yield { name, bytes, tag: tagOf(seq) };
  }
}
