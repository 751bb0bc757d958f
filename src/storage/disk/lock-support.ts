/**
 * Detects a directory without working file locks. Some FUSE, VM and container shares grant every
 * lock, so two processes could own a store. NFS without its lock service grants none.
 */

import { randomUUID } from "node:crypto";
import { rmSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { brokenLocksAdvice, failingLocksReason } from "../../platform/files/file-systems.ts";
import { databaseLock, isListed } from "../../platform/files/own-locks.ts";
import { otherLocks } from "../../platform/text.ts";
import type { PersistentStoreOptions } from "../../ports/persistent-store.ts";
import { StoreFailure } from "../../ports/store.ts";
import { OwnerLock } from "./ownership.ts";

/**
 * SQLite reports ENOLCK as if another process held the lock. This tells the two apart by locking a
 * file that no other process knows. Other errors are left to the caller's own use of the directory.
 * @throws StoreFailure if that lock is refused
 */
export function refuseFailingLocks(directory: string): void {
  const name = `.lockd-verify-${randomUUID()}`;
  const isFree = orUndefined(() => OwnerLock.isFree(directory, name));
  orUndefined(() => rmSync(path.join(directory, name)));
  if (isFree !== false) return;
  throw new StoreFailure("failed", `${failingLocksReason}; ${brokenLocksAdvice}`);
}

/**
 * To be called before the database is opened: without locks, even that can damage it.
 * @throws StoreFailure if a second process gets the owner's lock while this one holds it
 */
export async function requireFileLocking(
  directory: string,
  onNotice: PersistentStoreOptions["onNotice"],
): Promise<void> {
  const lock = OwnerLock.tryTake(directory);
  // Another process holds the lock, or all locks fail, which opening the database finds out.
  if (lock === undefined) return;
  const isIgnored = await isLockIgnored(directory, onNotice).finally(() => lock.release());
  if (!isIgnored) return;
  throw new StoreFailure(
    "failed",
    "its file locks do nothing, so two servers could grant the same key; serve it with " +
      "?shared=1 in the URL, which makes it a shared log that needs no locks, or use a local " +
      `disk; but ${otherLocks}`,
  );
}

/** True if a second process gets the directory's lock, which the caller holds. Never rejects. */
export async function isLockIgnored(
  directory: string,
  onNotice?: PersistentStoreOptions["onNotice"],
): Promise<boolean> {
  try {
    // That saves starting a second process.
    if (isListed(databaseLock(path.join(directory, "owner.db")))) return false;
    await using other = new (await import("./contender.ts")).Contender();
    return (await other.call({ kind: "take", directory })) === true;
  } catch (error) {
    // A program that has bundled lockd, or may not start processes, cannot find out.
    onNotice?.("storage.disk.locks_unchecked", { directory, reason: String(error) });
    return false;
  }
}
