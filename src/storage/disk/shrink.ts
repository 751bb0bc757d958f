/**
 * Returns the unused pages of a SQLite database, and its WAL, to the file system. That takes
 * SQLite's incremental vacuum, which a database gets by one `VACUUM`: a new one once it is worth
 * it, so that creating a store costs nothing, and one of 0.3.0 or earlier once that is quick.
 */
import path from "node:path";
import type Database from "better-sqlite3";
import { diskSpaceOf, sizeOrZero } from "./reserve.ts";

/** A database or WAL of up to this size is left as it is. */
export const shrinkBytesMin = 1024 * 1024;

/** With up to so much data, a `VACUUM` takes a fraction of a second. */
const quickVacuumBytesMax = 32 * 1024 * 1024;

/** Other writers wait during a call, so it stops after this time. */
const shrinkMsMax = 50;

/** Free bytes that moving one page may need in the WAL, and the pages of one transaction. */
const freeBytesPerPage = 32 * 1024;
const stepPagesMin = 8;
const stepPagesMax = 512;

/** The value of `auto_vacuum` for the incremental vacuum. */
const incremental = 2;

export interface ShrinkLimits {
  /** A WAL of up to this size is kept for the next writes, unless space is short. */
  readonly walBytesMax: number;
  /** The most data that a `VACUUM` may copy, if at least half of the file is unused. */
  readonly vacuumBytesMax: number;
}

/** For a connection whose callers wait meanwhile. SQLite itself checkpoints a WAL of 4 MiB. */
export const blockingLimits: ShrinkLimits = { walBytesMax: 8 * 2 ** 20, vacuumBytesMax: 2 ** 26 };

/** For a worker thread, which writes large transactions, and for which no caller waits. */
export const workerLimits: ShrinkLimits = { walBytesMax: 16 * 2 ** 20, vacuumBytesMax: 2 ** 30 };

/** `more`: call again. `later`: a reader, such as a backup, needs the files as they are. */
export type ShrinkProgress = "done" | "more" | "later";

export interface Pages {
  readonly usedBytes: number;
  readonly unusedBytes: number;
  readonly isIncremental: boolean;
}

export function pagesOf(db: Database.Database): Pages {
  const count = (name: string): number => db.pragma(name, { simple: true }) as number;
  const pageBytes = count("page_size");
  const unusedBytes = count("freelist_count") * pageBytes;
  const usedBytes = count("page_count") * pageBytes - unusedBytes;
  return { unusedBytes, usedBytes, isIncremental: count("auto_vacuum") === incremental };
}

/** To be called outside a transaction. @throws SQLite errors */
export function shrinkDatabase(db: Database.Database, limits: ShrinkLimits): ShrinkProgress {
  const { freeBytes, heldBytes, leftBytes, reserveBytes } = diskSpaceOf(path.dirname(db.name));
  const isShort = leftBytes < reserveBytes;
  const { unusedBytes, usedBytes, isIncremental } = pagesOf(db);
  // Some unused pages are kept, so that the file does not shrink and grow with each burst.
  const isSparse = unusedBytes > (isShort ? shrinkBytesMin / 4 : shrinkBytesMin + usedBytes / 4);
  const copyBytesMax = unusedBytes > usedBytes ? limits.vacuumBytesMax : quickVacuumBytesMax;
  const converts =
    !isIncremental &&
    usedBytes + unusedBytes > shrinkBytesMin &&
    usedBytes <= Math.min(copyBytesMax, (freeBytes + heldBytes) / 2);
  const hasLongWal = sizeOrZero(`${db.name}-wal`) > (isShort ? shrinkBytesMin : limits.walBytesMax);
  if (!converts && !(isIncremental && isSparse) && !hasLongWal) return "done";
  // While the WAL cannot be emptied, moving pages would only make it longer.
  if (!emptyWal(db)) return "later";
  if (converts) convert(db, usedBytes);
  const isDone = !isIncremental || dropPages(db, freeBytes);
  if (!emptyWal(db)) return "later";
  return isDone ? "done" : "more";
}

function convert(db: Database.Database, usedBytes: number): void {
  // The directory for temporary files may be on the same full disk.
  db.pragma(`temp_store = ${usedBytes <= quickVacuumBytesMax ? "MEMORY" : "DEFAULT"}`);
  db.pragma(`auto_vacuum = ${incremental}`);
  try {
    db.exec("VACUUM");
  } finally {
    db.pragma("temp_store = DEFAULT");
  }
}

/** True if no unused page is left. */
function dropPages(db: Database.Database, freeBytes: number): boolean {
  const affordable = Math.floor(freeBytes / freeBytesPerPage);
  const pages = Math.max(stepPagesMin, Math.min(affordable, stepPagesMax));
  const endMs = performance.now() + shrinkMsMax;
  while (pagesOf(db).unusedBytes > 0) {
    if (performance.now() > endMs) return false;
    db.exec(`PRAGMA incremental_vacuum(${pages})`);
    db.pragma("wal_checkpoint(PASSIVE)");
  }
  return true;
}

/** False if a reader prevents it. The database's file gets its new length only here. */
export function emptyWal(db: Database.Database): boolean {
  // The passive checkpoint does the copying, and lets others write meanwhile.
  db.pragma("wal_checkpoint(PASSIVE)");
  return db.pragma("wal_checkpoint(TRUNCATE)", { simple: true }) === 0;
}
