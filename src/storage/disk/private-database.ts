/**
 * Opens the database files of a store. Only SQLite may open or close them, even to create one: a
 * process that closes any descriptor of a file loses all its locks on that file, including those of
 * other threads. The next process to open the database would then consider it unused and delete its
 * log, with every write acknowledged since.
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
import Database from "better-sqlite3";
import { lacksLinks } from "./file-systems.ts";
import { codeOf } from "./sqlite-failure.ts";

/**
 * Opens a database for reading and writing. A new file is readable only by its owner, and SQLite's
 * side files inherit that mode. @throws file system and SQLite errors
 */
export function openPrivate(
  file: string,
  options: { readonly timeout: number },
): Database.Database {
  const isNew = !isThere(file);
  if (isNew) makeEmpty(file);
  const db = new Database(file, options);
  if (isNew) chmodSync(file, 0o600);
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

/** Creates and closes a temporary file, then links it into place unless `file` exists by now. */
function makeEmpty(file: string): void {
  const fresh = `${file}.new-${randomUUID()}`;
  closeSync(openSync(fresh, "wx", 0o600));
  try {
    linkSync(fresh, file);
  } catch (error) {
    // Without hard links, SQLite creates the file itself.
    if (codeOf(error) !== "EEXIST" && !lacksLinks(error)) throw error;
  } finally {
    rmSync(fresh, { force: true });
  }
}
