/**
 * The SQLite connection below `SqliteRows`, and its transactions. A multi-process connection may be
 * in a user's program, which can drop the process's file locks at any time. It checks them before
 * and after each transaction, and reconnects when they are gone.
 */
import { dirname } from "node:path";
import Database from "better-sqlite3";
import { orUndefined } from "../../api/or-undefined.ts";
import { freeBytesMin, hasFreeSpace, requireFreeSpace } from "../../platform/files/file-systems.ts";
import {
  openPrivate,
  openSynced,
  refuseReadOnly,
  sameFileCheck,
} from "../../platform/files/private-database.ts";
import { codeOf, onFile, storeFailureOf } from "../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../ports/store.ts";
import { DirectoryMutex } from "./directory-mutex.ts";
import { releaseReserveAfter, withReserve } from "./reserve.ts";
import {
  checkVersion,
  type Format,
  prepareForWriting,
  prepareStatements,
  type Statements,
} from "./rows-schema.ts";
import { emptyWal, type ShrinkLimits, type ShrinkProgress, shrinkDatabase } from "./shrink.ts";
import {
  closeDatabase,
  closeWithoutCheckpoint,
  hasLocks,
  locksLost,
  unwatch,
  watchLocks,
} from "./watched-database.ts";

export interface ConnectionOptions {
  readonly path: string;
  readonly readonly?: boolean;
  /** Reads under an exclusive lock, which needs no shared memory and therefore no free space. */
  readonly locksExclusively?: boolean;
  /** True if other processes may write the database. */
  readonly isMultiProcess?: boolean;
  /** Makes a new database that of an encrypted store. */
  readonly encryptionMetadata?: string | undefined;
}

interface Connected {
  readonly db: Database.Database;
  readonly format: Format;
  readonly statements: Statements;
}

/** A commit that may or may not be durable: the device failed, or the file locks were lost. */
export class CommitOutcomeUnknown extends Error {
  override readonly name = "CommitOutcomeUnknown";
  declare readonly cause: StoreFailure;
}

/** On a busy server at its quota, about one probe in five finds room. */
const writeAttemptsMax = 32;

/**
 * Repeats `change` after a write, never a sync, that has failed with no full quota in sight. Another
 * thread may have freed the quota since, so only a repetition shows whether the device has failed.
 */
function repeatingFailedWrite<T>(change: () => T): T {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return change();
    } catch (error) {
      const failure = error instanceof CommitOutcomeUnknown ? error.cause : error;
      const code =
        failure instanceof StoreFailure && failure.kind === "failed" && codeOf(failure.cause);
      if (code !== "SQLITE_IOERR_WRITE" || attempt === writeAttemptsMax) throw error;
    }
  }
}

export class RowsConnection {
  /** @throws StoreFailure "replaced" once the path no longer leads to this database */
  readonly refuseIfReplaced: () => void;
  /** How many commits were attempted, and how often the connection was replaced. */
  commits = 0;
  reconnects = 0;
  readonly #options: ConnectionOptions;
  /** Undefined unless the connection is multi-process and has not been closed. */
  #mutex: DirectoryMutex | undefined;
  #connected: Connected;

  /** Opens or creates the database. @throws StoreFailure, store_version_unknown */
  constructor(options: ConnectionOptions) {
    const { path, isMultiProcess } = options;
    this.#options = options;
    if (isMultiProcess === true)
      this.#mutex = onFile(path, () => new DirectoryMutex(dirname(path)));
    this.#connected = this.#open();
    this.refuseIfReplaced = sameFileCheck(path);
  }

  /** Valid until the next `await`. @throws StoreFailure, store_version_unknown */
  get current(): Connected {
    if (this.#mutex !== undefined && !this.#connected.db.open) this.#reconnect();
    return this.#connected;
  }

  /** For a caller that has claimed the store, and runs no code of a user. */
  stopSharing(): void {
    this.#requireLocks();
    unwatch(this.#connected.db);
    this.#mutex = undefined;
  }

  /** After this connection has changed the format of the database. */
  useFormat(format: Format): void {
    const { db } = this.current;
    this.#connected = { db, format, statements: this.#call(() => prepareStatements(db, format)) };
  }

  /** One read transaction. `use` must have no effect, because its result may be discarded. */
  read<T>(use: () => T): T {
    this.#requireLocks();
    this.#call(() => this.#connected.statements.beginRead.run());
    try {
      return use();
    } finally {
      this.#rollBack();
      // Replaces a result or an error: others may have overwritten the pages meanwhile.
      this.#refuseLostLocks();
    }
  }

  /**
   * One durable transaction; what `run` throws undoes it. On a full disk `run` is repeated.
   * @throws StoreFailure when nothing is durable, CommitOutcomeUnknown when that is not known
   */
  write<T>(run: () => T, freeBytes: number): T {
    const transact = (): T => {
      this.#call(() => this.#connected.statements.begin.run());
      let result: T;
      try {
        result = run();
      } catch (error) {
        this.#rollBack();
        this.#refuseLostLocks();
        throw codeOf(error) === "" ? error : storeFailureOf(error, this.#options.path);
      }
      // Nothing is in the WAL yet, so a loss up to here costs only another attempt.
      this.#refuseLostLocks();
      this.#commit();
      return result;
    };
    return this.#changeFiles(freeBytes, () => repeatingFailedWrite(transact));
  }

  /** See {@link shrinkDatabase}. @throws StoreFailure */
  shrink(limits: ShrinkLimits): ShrinkProgress {
    this.refuseIfReplaced();
    const shrink = () => this.#call(() => shrinkDatabase(this.#connected.db, limits));
    return this.#changeFiles(freeBytesMin, shrink);
  }

  /**
   * Checkpoints SQLite's WAL into the database, so that closing needs no free space. What cannot be
   * checkpointed now stays in the WAL, where it is durable. @throws StoreFailure "failed"
   */
  checkpointWal(): void {
    try {
      this.#inMutex("write", () => {
        this.#requireLocks();
        const checkpoint = () => this.#connected.db.pragma("wal_checkpoint(PASSIVE)");
        repeatingFailedWrite(() => this.#call(checkpoint));
      });
    } catch (error) {
      const translated = storeFailureOf(error, this.#options.path);
      if (translated.kind === "failed") throw translated;
    }
  }

  /** If closing might need free space that is missing, the database stays open until exit. */
  close(): void {
    const { path, locksExclusively } = this.#options;
    const { db } = this.#connected;
    const isThread = () => !process.getBuiltinModule("node:worker_threads").isMainThread;
    try {
      if (locksExclusively === true) db.close();
      else if (hasFreeSpace(path, freeBytesMin) || isThread())
        this.#inMutex("close", () => closeDatabase(db));
      // Exit before Node.js closes the database; the WAL is durable as it is.
      else process.once("exit", () => process.exit());
    } catch (error) {
      if (!(error instanceof StoreFailure)) throw error;
      // Another process has the mutex, and so the database. It checkpoints when it closes.
      if (db.open) this.#call(() => closeWithoutCheckpoint(db));
    } finally {
      this.#mutex = undefined;
    }
  }

  /** On a full disk, repeats `change` with an empty WAL, and then with parts of the reserve. */
  #changeFiles<T>(freeBytes: number, change: () => T): T {
    const { path } = this.#options;
    return this.#inMutex("write", () => {
      for (let attempt = 1; ; attempt += 1) {
        this.#requireLocks();
        try {
          requireFreeSpace(path, freeBytes);
          return change();
        } catch (error) {
          if (!(error instanceof StoreFailure) || error.kind !== "full") throw error;
          const repeats = attempt === 1 || releaseReserveAfter(error, dirname(path));
          if (hasFreeSpace(path, freeBytesMin)) orUndefined(() => emptyWal(this.#connected.db));
          if (!repeats) throw error;
        }
      }
    });
  }

  /** Even a reader needs space, for SQLite's side files. */
  #open(): Connected {
    const connect = (): Connected => this.#inMutex("open", () => this.#connect());
    return withReserve(dirname(this.#options.path), connect);
  }

  #connect(): Connected {
    const { path, readonly, locksExclusively, isMultiProcess, encryptionMetadata } = this.#options;
    let db: Database.Database | undefined;
    try {
      if (locksExclusively === true) {
        db = openSynced(path, { fileMustExist: true, timeout: 0 });
        db.pragma("locking_mode = EXCLUSIVE");
        return prepared(db);
      }
      requireFreeSpace(path, freeBytesMin);
      if (readonly === true) {
        db = new Database(path, { readonly, timeout: 0 });
        return prepared(db);
      }
      const writable = openPrivate(path, { timeout: 0 });
      db = writable;
      const prepare = (): Connected => {
        prepareForWriting(writable, path, encryptionMetadata);
        refuseReadOnly(writable);
        return prepared(writable);
      };
      return isMultiProcess === true ? watchLocks(db, prepare, () => this.close()) : prepare();
    } catch (error) {
      db?.close();
      throw codeOf(error) === "store_version_unknown" ? error : storeFailureOf(error, path);
    }
  }

  #reconnect(): void {
    this.refuseIfReplaced();
    this.#connected = this.#open();
    this.reconnects += 1;
  }

  #requireLocks(): void {
    if (this.#mutex !== undefined && !hasLocks(this.#connected.db)) this.#reconnect();
  }

  #refuseLostLocks(): void {
    if (this.#mutex === undefined || hasLocks(this.#connected.db)) return;
    throw locksLost(this.#options.path);
  }

  #rollBack(): void {
    const { db, statements } = this.#connected;
    if (db.inTransaction) statements.rollback.run();
  }

  #commit(): void {
    const { statements } = this.#connected;
    this.commits += 1;
    try {
      statements.commit.run();
    } catch (error) {
      // A full disk or a busy file fails before anything is durable. A failed sync may not, and
      // the shared memory grows after the sync.
      this.#rollBack();
      const translated = storeFailureOf(error, this.#options.path);
      const isAfterSync = codeOf(error).startsWith("SQLITE_IOERR_SHM");
      if (translated.kind !== "failed" && !isAfterSync) throw translated;
      releaseReserveAfter(translated, dirname(this.#options.path));
      throw new CommitOutcomeUnknown(translated.message, { cause: translated });
    }
    try {
      // The first read after a write dirties SQLite's mapped file: do it while there is free space.
      statements.meta.get("seq");
    } catch {
      // The commit stands; the next read reports the error.
    }
    if (this.#mutex === undefined || hasLocks(this.#connected.db)) return;
    // A process that does not honour the mutex may have deleted the WAL before the commit.
    const cause = locksLost(this.#options.path);
    throw new CommitOutcomeUnknown(cause.message, { cause });
  }

  #inMutex<T>(purpose: Parameters<DirectoryMutex["run"]>[0], work: () => T): T {
    return this.#mutex === undefined ? work() : this.#mutex.run(purpose, work);
  }

  #call<T>(run: () => T): T {
    return onFile(this.#options.path, run);
  }
}

function prepared(db: Database.Database): Connected {
  const format = checkVersion(db, db.name);
  return { db, format, statements: prepareStatements(db, format) };
}
