/**
 * Connections in WAL mode that notice when this process has lost its locks (`own-locks.ts`). Other
 * processes then take the database for unused: they reset its shared memory when they open it, and
 * delete its WAL when they close it. So such a connection must neither read, write nor checkpoint.
 *
 * SQLite takes these locks once for the whole process. They come back only after every connection
 * of every thread was closed, which is why idle connections are checked too.
 */
import { existsSync, statSync } from "node:fs";
// Not the global ones: programs replace those in their tests.
import { clearInterval, setInterval } from "node:timers";
import Database from "better-sqlite3";
import { orUndefined } from "../../api/or-undefined.ts";
import {
  checkOf,
  databaseLock,
  descriptorsOf,
  type LockCheck,
  sharedMemoryLock,
} from "../../platform/files/own-locks.ts";
import { codeOf } from "../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../ports/store.ts";

/** The longest that an idle connection keeps other threads from getting the locks back. */
const idleCheckMs = 1_000;

interface Watch {
  readonly check: LockCheck;
  readonly timer: NodeJS.Timeout;
  readonly onExit: (() => void) | undefined;
}

const watches = new Map<Database.Database, Watch>();

/** Reopening cures it, so it is retried like a busy database. */
export function locksLost(file: string): StoreFailure {
  const cause = "something else in this process has opened and closed its files, as a copy does";
  return new StoreFailure("unavailable", `${file}: its file locks were lost, because ${cause}`);
}

/**
 * Runs `prepare`, the first use of a connection, and watches the connection if it is in WAL mode.
 * @param onExit closes the connection if the thread ends before that
 * @throws what `prepare` throws; `locksLost`, after closing the connection
 */
export function watchLocks<T>(db: Database.Database, prepare: () => T, onExit?: () => void): T {
  let prepared: T;
  try {
    prepared = prepare();
  } catch (error) {
    // Through another thread's outdated shared memory, a sound database looks damaged.
    if (/^SQLITE_(CORRUPT|IOERR)/.test(codeOf(error)) && existsSync(`${db.name}-wal`)) {
      checkOfNew(db).close();
    }
    throw error;
  }
  if (db.pragma("journal_mode", { simple: true }) !== "wal") return prepared;
  const check = checkOfNew(db);
  if (watches.size === 0) process.on("exit", closeAtExit);
  watches.set(db, { check, timer: setInterval(() => hasLocks(db), idleCheckMs).unref(), onExit });
  return prepared;
}

/** False if the connection is closed, or has lost its locks and is being closed for that. */
export function hasLocks(db: Database.Database): boolean {
  if (!db.open) return false;
  if (watches.get(db)?.check.isHeld() !== false) return true;
  closeAllLost();
  return false;
}

export function unwatch(db: Database.Database): void {
  watches.get(db)?.check.close();
  clearInterval(watches.get(db)?.timer);
  watches.delete(db);
  if (watches.size === 0) process.off("exit", closeAtExit);
}

/** Closes any connection; one that has lost its locks changes no file. */
export function closeDatabase(db: Database.Database): void {
  if (!hasLocks(db)) return;
  unwatch(db);
  db.close();
}

/**
 * SQLite's last connection checkpoints its WAL and deletes whichever file has that name by then. To
 * prevent both, a second connection outlives this one. It asks for exclusive use, which fails
 * before it has opened the WAL, but leaves it with a shared lock.
 * @throws SQLite errors; the connection is still open then
 */
export function closeWithoutCheckpoint(db: Database.Database): void {
  // SQLite itself leaves the files of a deleted database alone.
  const last = existsSync(db.name) ? new Database(db.name, { readonly: true, timeout: 0 }) : null;
  try {
    last?.pragma("locking_mode = EXCLUSIVE");
    orUndefined(() => last?.pragma("schema_version"));
    db.close();
    unwatch(db);
  } finally {
    last?.close();
  }
}

/** A connection that cannot be closed now, for lack of descriptors, is left to the next check. */
function closeAllLost(): void {
  for (const [db, { check }] of watches) {
    if (!db.open) unwatch(db);
    else if (!check.isHeld()) orUndefined(() => closeWithoutCheckpoint(db));
  }
}

/** Node.js would close the connections as if they had their locks. */
function closeAtExit(): void {
  closeAllLost();
  for (const { onExit } of watches.values()) orUndefined(() => onExit?.());
}

/** @throws `locksLost`, after closing the connection */
function checkOfNew(db: Database.Database): LockCheck {
  const file = db.name;
  const check = checkOf([databaseLock(file), sharedMemoryLock(file)]) ?? sideFileCheck(file);
  if (check.isHeld()) return check;
  check.close();
  closeWithoutCheckpoint(db);
  closeAllLost();
  throw locksLost(file);
}

/** Where locks are not listed, their loss shows once another process has deleted the side files. */
function sideFileCheck(file: string): LockCheck {
  const inodeOf = (name: string) => orUndefined(() => statSync(name).ino);
  const sideFiles = [`${file}-shm`, `${file}-wal`];
  const [database, ...inodes] = [file, ...sideFiles].map(inodeOf);
  // A new connection shares the memory of this process's other ones, even if that was deleted.
  const isCurrent = descriptorsOf(`${file}-shm`)?.length !== 0;
  const isSame = (): boolean => sideFiles.every((name, at) => inodeOf(name) === inodes[at]);
  return {
    // A database that was moved or replaced is another failure, which reopening would hide.
    isHeld: () => (isCurrent && isSame()) || inodeOf(file) !== database,
    close() {},
  };
}
