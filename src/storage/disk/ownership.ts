/**
 * Ownership of a store directory. At most one process owns it, in exclusive access mode. The owner
 * holds the lock on `owner.db`, which the operating system releases when it dies. It also writes a
 * claim into the database, which every write in multi-process mode checks inside its own
 * transaction. So an owner and such a writer can never both write.
 */
import { existsSync, statSync } from "node:fs";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { ProcessLock } from "../../platform/files/process-lock.ts";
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

/** A lock in a store's directory, by default the owner's. On a full disk it uses the reserve. */
export const OwnerLock = {
  /** The lock, or undefined when another holder is alive. @throws StoreFailure */
  tryTake(directory: string, name = "owner.db"): ProcessLock | undefined {
    return withReserve(directory, () => ProcessLock.tryTake(path.join(directory, name)));
  },

  /** True if nobody holds the lock. @throws StoreFailure */
  isFree(directory: string, name?: string): boolean {
    const lock = OwnerLock.tryTake(directory, name);
    lock?.release();
    return lock !== undefined;
  },
};

/** A lock that a standby holds, so that the owner can tell that one waits. It is only a hint. */
export class StandbyIndicator {
  readonly #directory: string;
  #lock: ProcessLock | undefined;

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

/** For use inside a write transaction in multi-process mode. @throws StoreFailure "owned" */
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
