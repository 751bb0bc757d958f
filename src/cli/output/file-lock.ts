/** Lets commands take turns at changing small files, so that no change is lost. */
import { rmSync, statSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { failure } from "../../api/errors.ts";
import { unwritable } from "./replace-file.ts";

/** Longest wait for the lock file, and the average pause between attempts. */
const lockWaitMsMax = 15_000;
const lockRetryMs = 20;

/** A change takes a few milliseconds, so an older lock file was left by a killed process. */
const lockAgeMsMax = 5_000;

/** Runs `change` while this process holds the file `lock`. @throws file_busy, file_unwritable */
export async function withFileLock<T>(lock: string, change: () => Promise<T>): Promise<T> {
  await makeLock(lock);
  try {
    return await change();
  } finally {
    rmSync(lock, { force: true });
  }
}

async function makeLock(lock: string): Promise<void> {
  const untilMs = performance.now() + lockWaitMsMax;
  while (performance.now() < untilMs) {
    try {
      writeFileSync(lock, "", { flag: "wx", mode: 0o600 });
      return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw unwritable(lock, error);
    }
    if (isStale(lock)) await removeStale(lock);
    await setTimeout(lockRetryMs * (0.5 + Math.random()));
  }
  throw failure("file_busy", `${lock} was there for ${lockWaitMsMax / 1_000} s`);
}

function isStale(lock: string): boolean {
  const found = statSync(lock, { throwIfNoEntry: false });
  return found !== undefined && Date.now() - found.mtimeMs > lockAgeMsMax;
}

/**
 * Several processes may find a lock stale, and the slower one must not remove the lock that the
 * faster one has made since. So they take turns under a second lock, and look again.
 */
function removeStale(lock: string): Promise<void> {
  return withFileLock(`${lock}.stale`, async () => {
    if (isStale(lock)) rmSync(lock, { force: true });
  });
}
