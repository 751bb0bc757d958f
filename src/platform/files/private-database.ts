/**
 * Opens the database files of a store. Only SQLite may open or close them, even to create one: a
 * process that closes any descriptor of a file loses all its locks on that file, including those of
 * other threads. The next process to open the database would then consider it unused and delete its
 * WAL, with every write acknowledged since.
 */

import { randomUUID } from "node:crypto";
import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  linkSync,
  openSync,
  rmSync,
  statSync,
} from "node:fs";
import path from "node:path";
import Database from "better-sqlite3";
import { StoreFailure } from "../../ports/store.ts";
import { lacksLinks } from "./file-systems.ts";
import { inherit } from "./inherited-access.ts";
import { codeOf } from "./sqlite-failure.ts";

/**
 * Opens a connection whose syncs empty the drive's cache, which macOS does only on request. Even
 * one that only reads needs that, because closing it may checkpoint and delete the WAL.
 */
export function openSynced(file: string, options: Database.Options): Database.Database {
  const db = new Database(file, options);
  db.pragma("fullfsync = ON");
  return db;
}

/**
 * Opens a database for reading and writing. A new file is private unless its directory says
 * otherwise, and SQLite's side files get its owner and mode. @throws file system and SQLite errors
 */
export function openPrivate(
  file: string,
  options: { readonly timeout: number },
): Database.Database {
  const isLeftToSqlite = !isThere(file) && !makeEmpty(file);
  const db = openSynced(file, options);
  if (isLeftToSqlite) chmodSync(file, 0o600);
  return db;
}

/**
 * Like `openPrivate`, for a lock file. Anyone who can read it could take the lock and block its
 * owner, so read permission is removed from those without write permission.
 */
export function openPrivateLock(
  file: string,
  options: { readonly timeout: number },
): Database.Database {
  const db = openPrivate(file, options);
  const { mode } = statSync(file);
  const readOnly = mode & 0o044 & ~((mode & 0o022) << 1);
  try {
    if (readOnly !== 0) chmodSync(file, mode & 0o777 & ~readOnly);
  } catch (error) {
    // The file belongs to another user, whose process fixes the mode when it opens it.
    if (codeOf(error) !== "EPERM") throw error;
  }
  return db;
}

/**
 * SQLite silently opens side files for reading if another user has made them a moment ago, and
 * would report that only at the first write. @throws SQLITE_READONLY
 */
export function refuseReadOnly(db: Database.Database): void {
  if ((statSync(db.name).mode & 0o066) === 0) return;
  try {
    db.exec("BEGIN IMMEDIATE; ROLLBACK");
  } catch (error) {
    if (codeOf(error).startsWith("SQLITE_READONLY")) throw error;
  }
}

/** @throws if the file is not writable, which SQLite would report only at the first write */
function isThere(file: string): boolean {
  try {
    accessSync(file, constants.R_OK | constants.W_OK);
    return true;
  } catch (error) {
    if (codeOf(error) === "ENOENT") return false;
    throw error;
  }
}

/**
 * Creates and closes a temporary file, then links it into place unless `file` exists by now.
 * @returns false where there are no hard links
 */
function makeEmpty(file: string): boolean {
  const fresh = `${file}.new-${randomUUID()}`;
  const fd = openSync(fresh, "wx", 0o600);
  inherit(fd, file);
  closeSync(fd);
  try {
    linkSync(fresh, file);
  } catch (error) {
    if (lacksLinks(error)) return false;
    if (codeOf(error) !== "EEXIST") throw error;
  } finally {
    rmSync(fresh, { force: true });
  }
  return true;
}

/**
 * Detects that a database was deleted, moved or replaced. Otherwise this process would go on using
 * it while others use the file that has its name now, and both would grant the same key.
 * @param file must be open, so that its inode is not reused
 * @returns a check that throws StoreFailure "replaced" once the name leads to another file or none
 */
export function sameFileCheck(file: string): () => void {
  const first = statSync(file, { throwIfNoEntry: false });
  const isSame = (): boolean => {
    try {
      const now = statSync(file);
      return now.ino === first?.ino && now.dev === first.dev;
    } catch (error) {
      // Other errors say nothing about the file: the process may have given up its rights.
      return codeOf(error) !== "ENOENT" && codeOf(error) !== "ENOTDIR";
    }
  };
  return () => {
    if (isSame()) return;
    const what = "was deleted, moved or replaced while this process used it";
    throw new StoreFailure("replaced", `${path.dirname(file)} ${what}`);
  };
}
