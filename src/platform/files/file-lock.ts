/**
 * A mutex between processes that change the small files of a directory, so that no update is lost.
 */
import { readdirSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { StoreFailure } from "../../ports/store.ts";
import { heldByText } from "./lock-holder.ts";
import { makeDurableDirectory } from "./make-directory.ts";
import { ProcessLock } from "./process-lock.ts";
import { unwritable, writing } from "./replace-file.ts";
import { retryWhileBusy } from "./sqlite-failure.ts";

/**
 * The lock on this file is the operating system's: it ends with its process, and never earlier. The
 * file stays, since a waiter could lock a removed file while a third process locks its successor.
 */
export const lockFileName = ".lockd.lock";

/** A change takes a few milliseconds, so a holder that takes this long has been stopped. */
const lockWaitMsMax = 15_000;

/** Runs `change` while this process holds the lock. @throws file_busy, file_unwritable */
export async function withFileLock<T>(directory: string, change: () => Promise<T>): Promise<T> {
  // In a sticky directory, such as /tmp, users can replace only their own files.
  const isSticky = (statSync(directory).mode & 0o1000) !== 0;
  const name = isSticky ? `${lockFileName}.${process.geteuid?.()}` : lockFileName;
  const file = path.join(directory, name);
  const held = new StoreFailure("unavailable", `${file} is locked`);
  const lock = await retryWhileBusy(
    () => ProcessLock.tryTake(file) ?? Promise.reject(held),
    (error, elapsedMs) => error === held && elapsedMs < lockWaitMsMax,
  ).catch((error: Error) => {
    if (error !== held) throw unwritable(file, error.cause ?? error);
    const detail = `another process has held ${file} for ${lockWaitMsMax / 1_000} s`;
    throw failure("file_busy", detail + heldByText(file));
  });
  try {
    return await change();
  } finally {
    lock.release();
  }
}

/** Runs `change` under the lock of a directory of bundles, which is created if it is missing. */
export async function changeBundlesIn<T>(directory: string, change: () => Promise<T>): Promise<T> {
  await writing(directory, () => makeDurableDirectory(directory, 0o700));
  return await withFileLock(directory, async () => {
    // A killed command leaves temporary files with private keys that nothing uses or would remove.
    const left = readdirSync(directory).filter((name) => /\.pem\.tmp-[0-9a-f]{8}$/.test(name));
    for (const name of left) rmSync(path.join(directory, name), { force: true });
    return await change();
  });
}
