/** Opens the SQLite store of a directory, in either access mode. */

import { existsSync, statSync } from "node:fs";
import { rm } from "node:fs/promises";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { openFilesAdvice } from "../../api/open-files-advice.ts";
import { entriesOf } from "../../platform/files/atomic-file.ts";
import {
  fileSystemOf,
  freeBytesMin,
  hasFreeSpace,
  whyUnreliableForSqlite,
} from "../../platform/files/file-systems.ts";
import { writeNewFile } from "../../platform/files/inherited-access.ts";
import type { ProcessLock } from "../../platform/files/process-lock.ts";
import { syncDirectory } from "../../platform/files/replace-file.ts";
import {
  codeOf,
  failureOfFile,
  onFile,
  retryWhileBusy,
  storeFailureOf,
} from "../../platform/files/sqlite-failure.ts";
import { isWindows, notOnWindows } from "../../platform/windows.ts";
import type { PersistentStore, PersistentStoreOptions } from "../../ports/persistent-store.ts";
import { StoreFailure } from "../../ports/store.ts";
import { ContentFiles } from "./content-files.ts";
import { DirectoryMutex } from "./directory-mutex.ts";
import { segmentsIn } from "./journal/segment-format.ts";
import { refuseFailingLocks, requireFileLocking } from "./lock-support.ts";
import { MultiProcessRows, MultiProcessStore } from "./multi-process-store.ts";
import {
  clearClaim,
  OwnerLock,
  readClaim,
  recordFileIdentity,
  storeOwnedError,
  writeClaim,
} from "./ownership.ts";
import { SqliteRows } from "./sqlite-rows.ts";
import { makeStoreDirectory, whyDenied } from "./store-directory.ts";
import { locksLost } from "./watched-database.ts";

type OpenDiskOptions = PersistentStoreOptions & { readonly directory: string };

/**
 * Opens a disk store in either access mode, after recovering what a dead owner left behind.
 * @throws store_unusable, store_owned, store_version_unknown
 */
export async function openDiskStore(options: OpenDiskOptions): Promise<PersistentStore> {
  const { directory } = options;
  if (options.accessMode === "exclusive" && isWindows()) {
    const what = "the journal of a server, a restore or an encryption";
    throw failure("store_unusable", notOnWindows(what, "its writes would not be synced"));
  }
  try {
    const exists = existsSync(path.join(directory, createdFileName));
    const encryptionMetadata = exists ? undefined : await options.initialMetadata?.();
    await makeStoreDirectory(directory);
    refuseLostDatabase(directory);
    if (options.accessMode === "exclusive") await requireFileLocking(directory, options.onNotice);
    const file = path.join(directory, "lockd.db");
    // Even an empty database would keep the directory from becoming a shared log instead.
    if (!existsSync(file)) refuseFailingLocks(directory);
    // On a nearly full disk SQLite cannot create its side files. Open the database for each use.
    if (
      options.accessMode === "multi-process" &&
      existsSync(file) &&
      !hasFreeSpace(file, freeBytesMin)
    ) {
      return await multiProcessStore(directory, new MultiProcessRows(file, undefined));
    }
    // Other processes may be creating, closing or recovering the database at this moment.
    const rows = await openRows({ path: file, encryptionMetadata });
    try {
      await recordCreation(directory);
      const wasCopiedHere = await retryWhileBusy(() => recordFileIdentity(rows));
      if (wasCopiedHere) options.onNotice?.("storage.disk.copied", { directory });
      return options.accessMode === "exclusive"
        ? await openOwned(options, rows)
        : await openMultiProcess(options, rows);
    } catch (error) {
      rows.close();
      throw error;
    }
  } catch (error) {
    throw unusableError(directory, error);
  }
}

/** How long to retry while another user's new `-wal` and `-shm` files deny us access. */
const deniedMsMax = 1_000;

/** Reached after about half a second, so that ordinary contention does not pay for the check. */
const lockCheckAttempt = 20;

/** SQLite makes `-wal` and `-shm` first, and then gives them the database's mode and owner. */
function openRows(options: Parameters<typeof SqliteRows.open>[0]): Promise<SqliteRows> {
  let attempt = 0;
  return retryWhileBusy(
    () => {
      attempt += 1;
      if (attempt === lockCheckAttempt) refuseFailingLocks(path.dirname(options.path));
      return SqliteRows.open({ ...options, isMultiProcess: true });
    },
    ({ kind, cause }, elapsedMs) =>
      kind === "read_only" && codeOf(cause).startsWith("SQLITE_") && elapsedMs < deniedMsMax,
  );
}

function unusableError(directory: string, error: unknown): unknown {
  if (!(error instanceof StoreFailure)) return error;
  const reason = error.kind === "read_only" ? whyDenied(directory, error.message) : error.message;
  const isDiskFull = error.kind === "full" && openFilesAdvice(error.message) === undefined;
  const advice = isDiskFull ? "; its disk is full, so free some space there" : "";
  const detail = `${directory} cannot be used: ${reason}${advice}`;
  return failure("store_unusable", detail, { cause: error });
}

/** Undefined for a plaintext store, and where there is none. @throws store_unusable */
export async function readDiskMetadata(directory: string): Promise<string | undefined> {
  const file = path.join(directory, "lockd.db");
  try {
    if (!sizeOf(file)) return undefined;
    const locksExclusively = !hasFreeSpace(file, freeBytesMin);
    const rows = await openRows({ path: file, locksExclusively });
    return await retryWhileBusy(() => rows.encryptionMetadata()).finally(() => rows.close());
  } catch (error) {
    throw unusableError(directory, error);
  }
}

async function openMultiProcess(
  { directory }: OpenDiskOptions,
  rows: SqliteRows,
): Promise<PersistentStore> {
  // A live owner is no reason to refuse: reads work, and a write fails with the owner's name.
  const claim = await retryWhileBusy(() => rows.inReadTransaction(() => readClaim(rows)));
  if (claim !== undefined || segmentsIn(directory).length > 0) {
    await recoverFromDeadOwner(directory, () => rows).catch(ignoreDiskFull);
  }
  return multiProcessStore(directory, new MultiProcessRows(rows.path, rows));
}

async function multiProcessStore(
  directory: string,
  rows: MultiProcessRows,
): Promise<PersistentStore> {
  const content = new ContentFiles(directory);
  const takeOver = (): Promise<boolean> => recoverFromDeadOwner(directory, () => rows.open());
  const encryptionMetadata = await retryWhileBusy(() =>
    rows.read((some) => some.encryptionMetadata()),
  );
  return new MultiProcessStore({ directory, rows, content, encryptionMetadata, takeOver });
}

/** Ignores a full disk: a dead owner's journal is then read in place instead of recovered. */
function ignoreDiskFull(error: unknown): void {
  if (!(error instanceof StoreFailure) || error.kind !== "full") throw error;
}

/** Replays a dead owner's journal and clears its claim; false when the owner lives. */
async function recoverFromDeadOwner(directory: string, open: () => SqliteRows): Promise<boolean> {
  return await retryWhileBusy(async () => {
    const rows = open();
    const lock = OwnerLock.tryTake(directory);
    if (lock === undefined) return false;
    // If this program has dropped the lock, the journal and the claim may be a new owner's. That
    // owner needs the mutex for its claim, and so cannot come between the check and the step.
    const mutex = onFile(directory, () => new DirectoryMutex(directory));
    const whileLocked = <T>(step: () => T): T =>
      mutex.run("write", () => {
        if (lock.isLost()) throw locksLost(directory);
        return step();
      });
    try {
      const { recoverJournal } = await import("./journal/recovery.ts");
      await whileLocked(() => recoverJournal({ directory, rows }));
      whileLocked(() => clearClaim(rows));
      return true;
    } finally {
      lock.release();
    }
  });
}

async function recoverAndClaim(
  directory: string,
  rows: SqliteRows,
  { cas, node }: Pick<PersistentStoreOptions, "cas" | "node"> = {},
): Promise<void> {
  const { recoverJournal } = await import("./journal/recovery.ts");
  await retryWhileBusy(() => recoverJournal({ directory, rows }));
  const claim = { pid: process.pid, startedAtUnix: Math.floor(Date.now() / 1000), cas, node };
  await retryWhileBusy(() => {
    writeClaim(rows, claim);
    rows.stopSharing();
  });
}

/**
 * Owns an existing store while `use` runs, with its journal recovered into the database. The claim
 * stays; the next opener clears it.
 * @throws store_unusable, store_owned, store_version_unknown
 */
export async function withOwnership(
  directory: string,
  use: (rows: SqliteRows) => Promise<void>,
): Promise<void> {
  let rows: SqliteRows | undefined;
  let lock: ProcessLock | undefined;
  try {
    refuseLostDatabase(directory);
    rows = await openRows({ path: path.join(directory, "lockd.db") });
    await recordCreation(directory);
    lock = OwnerLock.tryTake(directory);
    if (lock === undefined) throw storeOwnedError(directory, readClaim(rows));
    await recoverAndClaim(directory, rows);
    await use(rows);
  } catch (error) {
    throw unusableError(directory, error);
  } finally {
    rows?.close();
    lock?.release();
  }
}

async function openOwned(options: OpenDiskOptions, rows: SqliteRows): Promise<PersistentStore> {
  const { directory } = options;
  const lock = OwnerLock.tryTake(directory);
  if (lock === undefined) throw storeOwnedError(directory, readClaim(rows));
  try {
    const reason = whyUnreliableForSqlite(directory, await fileSystemOf(directory));
    if (reason !== undefined) options.onNotice?.("storage.disk.unreliable", { directory, reason });
    await recoverAndClaim(directory, rows, options);
    rows.checkpointWal();
    if (options.erasesOldData === true) await eraseOldData(directory, rows);
    const content = new ContentFiles(directory);
    await content.clean(Date.now());
    const { openExclusiveStore } = await import("./journal/exclusive-store.ts");
    return await openExclusiveStore({
      directory,
      rows,
      content,
      onClosed: (clean) => {
        try {
          // The claim of an owner that left a journal behind makes the next opener recover it.
          if (clean) clearClaim(rows);
        } catch (error) {
          // On a full disk the claim stays too; the next opener finds that its owner is dead.
          ignoreDiskFull(error);
        } finally {
          rows.close();
          lock.release();
        }
      },
    });
  } catch (error) {
    lock.release();
    throw error;
  }
}

const createdFileName = "lockd.made";

const createdFileText =
  "A lockd store was made in this directory. If lockd.db is gone, restore it from a backup;\n" +
  "delete this file only to start anew, with fencing tokens that begin at 1 again.\n";

/**
 * A store whose database was deleted or emptied looks new, and its fencing tokens would restart at
 * 1, which defeats fencing. So the file `lockd.made` records that the directory once had a
 * database.
 * @throws StoreFailure "corrupt" when that file exists but the database does not
 */
function refuseLostDatabase(directory: string): void {
  if (sizeOf(path.join(directory, createdFileName)) === undefined) return;
  const size = sizeOf(path.join(directory, "lockd.db"));
  if (size !== undefined && size > 0) return;
  const found = size === undefined ? "is missing" : "is empty";
  throw new StoreFailure(
    "corrupt",
    `lockd.db ${found}, but a store was made here before; restore it from a backup, or delete ` +
      `${path.join(directory, createdFileName)} to start anew, with other locks ` +
      "(fencing tokens begin at 1 again)",
  );
}

/** Writes `lockd.made` if it is missing. Call only once the database exists. */
async function recordCreation(directory: string): Promise<void> {
  const file = path.join(directory, createdFileName);
  if (sizeOf(file) !== undefined) return;
  try {
    await writeNewFile(file, createdFileText);
    await syncDirectory(directory);
  } catch (error) {
    // Another process was faster, or the disk is full and the next opener writes it.
    if (["EEXIST", "ENOSPC", "EDQUOT"].includes(codeOf(error))) return;
    throw storeFailureOf(error, file);
  }
}

function sizeOf(file: string): number | undefined {
  return onFile(file, () => statSync(file, { throwIfNoEntry: false })?.size);
}

/**
 * Directories that may hold old data: journal files for reuse, the query index, unfinished uploads,
 * and bodies retained for snapshots. All are made again when they are needed.
 */
const derivedDirectories = ["journal", "index", "content/tmp", "content/kept"];

/**
 * Leaves nothing in a store's files but its current records and bodies. The caller owns the store
 * and has recovered its journal. @throws StoreFailure
 */
export async function eraseOldData(directory: string, rows: SqliteRows): Promise<void> {
  // This fails while a snapshot is open, so nobody needs the retained bodies afterwards.
  await retryWhileBusy(() => rows.eraseOldData());
  for (const target of derivedDirectories.map((name) => path.join(directory, name))) {
    await rm(target, { recursive: true, force: true, maxRetries: 3 }).catch(failureOfFile(target));
  }
  // Deletions are usually not synced, but a power cut must not undo these.
  for (const one of [directory, ...(await directoriesBelow(path.join(directory, "content")))]) {
    await syncDirectory(one).catch(failureOfFile(directory));
  }
}

async function directoriesBelow(root: string): Promise<string[]> {
  const shards = await entriesOf(root);
  return shards.length === 0 ? [] : [root, ...shards.map((shard) => path.join(root, shard))];
}
