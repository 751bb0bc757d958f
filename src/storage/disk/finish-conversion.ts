/**
 * Completes a conversion to a shared log whose database is retired already. Whoever opens the
 * directory does this first, as only then does its layout tell which kind of store it holds.
 */
import { randomUUID } from "node:crypto";
import path from "node:path";
import type Database from "better-sqlite3";
import { failure } from "../../api/errors.ts";
import { writeNewFile } from "../../platform/files/inherited-access.ts";
import { exists, rename, rm } from "../../platform/files/mount-files.ts";
import { openSynced } from "../../platform/files/private-database.ts";
import { syncDirectory } from "../../platform/files/replace-file.ts";
import { codeOf, retryWhileBusy, storeFailureOf } from "../../platform/files/sqlite-failure.ts";
import { convertingDirectoryOf, logDirectoryOf } from "./directory-layout.ts";
import { reserveFileName } from "./reserve.ts";
import { retiredDatabase, successorIn } from "./rows-schema.ts";

/** The files that only the SQLite store used. */
const leftovers = [
  "lockd.db-wal",
  "lockd.db-shm",
  "lockd.sock",
  "journal",
  "content",
  "index",
  reserveFileName,
];

/**
 * Moves the log into place and deletes the old files if the database is retired, else does nothing.
 * Any number of processes may do this at once.
 * @throws store_unusable if the log cannot be moved into place
 */
export async function finishConversion(directory: string): Promise<void> {
  const converting = convertingDirectoryOf(directory);
  const root = logDirectoryOf(directory);
  const file = path.join(directory, "lockd.db");
  try {
    if (!(await exists(root))) {
      const name = await retryWhileBusy(() => readSuccessor(file));
      if (name === undefined) return;
      await rename(path.join(converting, name), root);
    }
    await syncDirectory(directory);
    // A new file, since a process on another machine may not notice a change within the old one.
    const fresh = path.join(converting, randomUUID());
    await writeNewFile(fresh, retiredDatabase());
    await rename(fresh, file);
    for (const target of [...leftovers.map((name) => path.join(directory, name)), converting]) {
      await rm(target, { recursive: true, force: true });
    }
  } catch (error) {
    // With the log in place, the rest only frees space, and the next process tries again.
    if (await exists(root)) return;
    const cause = storeFailureOf(error, directory);
    throw failure("store_unusable", cause.message, { cause });
  }
}

function readSuccessor(file: string): string | undefined {
  let db: Database.Database | undefined;
  try {
    db = openSynced(file, { fileMustExist: true, timeout: 0 });
    return successorIn(db);
  } catch (error) {
    if (codeOf(error).startsWith("SQLITE_BUSY")) throw storeFailureOf(error, file);
    // Opening the store reports what is wrong with its database.
    return undefined;
  } finally {
    db?.close();
  }
}
