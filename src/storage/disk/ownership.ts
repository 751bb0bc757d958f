/**
 * Ownership of a store directory. At most one process owns it, in exclusive access mode. The owner
 * holds the lock on `owner.db`, which the operating system releases when it dies. It also writes a
 * claim into the database, which every write in shared mode checks inside its own transaction. So
 * an owner and a shared writer can never both write.
 */
import { existsSync, statSync } from "node:fs";
import path from "node:path";
import type Database from "better-sqlite3";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { checkOf, databaseLock, type LockCheck } from "../../platform/files/own-locks.ts";
import { openPrivateLock } from "../../platform/files/private-database.ts";
import { codeOf, storeFailureOf } from "../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../ports/store.ts";
import { withReserve } from "./reserve.ts";
import type { SqliteRows } from "./sqlite-rows.ts";

const claimKey = "owner";
const fileIdentityKey = "place";
const standbyFile = "standby.db";

export interface OwnerClaim {
  readonly pid: number;
  readonly startedAtUnix: number;
  readonly cas?: readonly string[] | undefined;
  /** The owner's `--self`, or another name. */
  readonly node?: string | undefined;
}

/** The lock that says a process is alive; held until `release` or the end of the process. */
export class OwnerLock {
  readonly #db: Database.Database;
  #check: LockCheck | null | undefined;

  private constructor(db: Database.Database) {
    this.#db = db;
  }

  /** The lock, or undefined when another holder is alive. @throws StoreFailure */
  static tryTake(directory: string, name = "owner.db"): OwnerLock | undefined {
    const file = path.join(directory, name);
    let db: Database.Database | undefined;
    try {
      const opened = openPrivateLock(file, { timeout: 0 });
      db = opened;
      withReserve(directory, () => opened.exec("BEGIN EXCLUSIVE"));
      return new OwnerLock(db);
    } catch (error) {
      db?.close();
      if (codeOf(error).startsWith("SQLITE_BUSY")) return undefined;
      throw storeFailureOf(error, file);
    }
  }

  /** True if nobody holds the lock. @throws StoreFailure */
  static isFree(directory: string, name?: string): boolean {
    const lock = OwnerLock.tryTake(directory, name);
    lock?.release();
    return lock !== undefined;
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

/** A lock that a standby holds, so that the owner can tell that one waits. It is only a hint. */
export class StandbyIndicator {
  readonly #directory: string;
  #lock: OwnerLock | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Only one of several standbys gets the lock; the others try again at their next poll. */
  set(): void {
    this.#lock ??= orUndefined(() => OwnerLock.tryTake(this.#directory, standbyFile));
  }

  clear(): void {
    this.#lock?.release();
    this.#lock = undefined;
  }

  isSetElsewhere(): boolean {
    if (!existsSync(path.join(this.#directory, standbyFile))) return false;
    return orUndefined(() => OwnerLock.isFree(this.#directory, standbyFile)) === false;
  }
}

export function readClaim(rows: SqliteRows): OwnerClaim | undefined {
  const text = rows.getMeta(claimKey);
  return text === undefined ? undefined : (JSON.parse(text) as OwnerClaim);
}

export function writeClaim(rows: SqliteRows, claim: OwnerClaim): void {
  rows.setMeta(claimKey, JSON.stringify(claim));
}

export function clearClaim(rows: SqliteRows): void {
  rows.setMeta(claimKey, undefined);
}

/** For use inside a write transaction in shared mode. @throws StoreFailure "owned" */
export function refuseWhenOwned(rows: SqliteRows): void {
  const claim = readClaim(rows);
  if (claim === undefined) return;
  throw new StoreFailure("owned", `${path.dirname(rows.path)} is owned by process ${claim.pid}`);
}

/** A store_owned, with the claim as its cause. */
export function storeOwnedError(directory: string, claim: OwnerClaim | undefined): Error {
  const who = claim === undefined ? "another process" : `the server with process id ${claim.pid}`;
  return failure("store_owned", `${directory} is owned by ${who}`, { cause: claim });
}

/**
 * Records the database file's device and inode. True if they changed: the directory was copied or
 * restored, so its claim and journal come from the original's owner.
 */
export function recordFileIdentity(rows: SqliteRows): boolean {
  const { dev, ino } = statSync(rows.path);
  const identity = `${dev}:${ino}`;
  const known = rows.getMeta(fileIdentityKey);
  if (known === identity) return false;
  rows.setMeta(fileIdentityKey, identity);
  return known !== undefined;
}
