import type Database from "better-sqlite3";
import { checkOf, databaseLock, type LockCheck } from "./own-locks.ts";
import { openPrivateLock } from "./private-database.ts";
import { codeOf, storeFailureOf } from "./sqlite-failure.ts";

/**
 * The operating system's lock on a file, held until `release` or the end of the process. Node.js
 * has no file locks, so the file is an empty SQLite database with an open transaction.
 */
export class ProcessLock {
  readonly #db: Database.Database;
  #check: LockCheck | null | undefined;

  private constructor(db: Database.Database) {
    this.#db = db;
  }

  /** The lock, or undefined when another holder is alive. @throws StoreFailure */
  static tryTake(file: string): ProcessLock | undefined {
    let db: Database.Database | undefined;
    try {
      db = openPrivateLock(file, { timeout: 0 });
      db.exec("BEGIN EXCLUSIVE");
      return new ProcessLock(db);
    } catch (error) {
      db?.close();
      if (codeOf(error).startsWith("SQLITE_BUSY")) return undefined;
      throw storeFailureOf(error, file);
    }
  }

  /** True if a program has dropped the lock by reading its file, where the system tells. */
  isLost(): boolean {
    if (this.#check === undefined) this.#check = checkOf([databaseLock(this.#db.name)]) ?? null;
    return this.#check?.isHeld() === false;
  }

  release(): void {
    this.#check?.close();
    this.#db.close();
  }
}
