/** The checks of `verify store` for a directory; all probes are removed again. */

import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { readFile, rename, stat, writeFile } from "node:fs/promises";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type Database from "better-sqlite3";
import { lockHolderAdvice } from "../../../api/lock-holder-advice.ts";
import {
  brokenLocksAdvice,
  conversionAdvice,
  failingLocksReason,
  fileSystemOf,
  freeBytesMin,
  hasFreeSpace,
  whyUnreliableForSqlite,
} from "../../../platform/files/file-systems.ts";
import { holderText, lockHolderOf } from "../../../platform/files/lock-holder.ts";
import { openSynced } from "../../../platform/files/private-database.ts";
import { syncDirectory } from "../../../platform/files/replace-file.ts";
import { codeOf, retryWhileBusy, storeFailureOf } from "../../../platform/files/sqlite-failure.ts";
import { otherLocks } from "../../../platform/text.ts";
import { tagOf } from "../../../storage/common/entry-frame.ts";
import { Contender } from "../../../storage/disk/contender.ts";
import { DirectoryMutex } from "../../../storage/disk/directory-mutex.ts";
import { refuseGaps } from "../../../storage/disk/journal/recovery.ts";
import { segmentsIn } from "../../../storage/disk/journal/segment-format.ts";
import { OwnerLock } from "../../../storage/disk/ownership.ts";
import { diskSpaceOf, heldBytesMin, sizeOrZero } from "../../../storage/disk/reserve.ts";
import { checkVersion } from "../../../storage/disk/rows-schema.ts";
import { SqliteRows } from "../../../storage/disk/sqlite-rows.ts";
import { deniedPart } from "../../../storage/disk/store-directory.ts";
import {
  type NamedCheck,
  removeProbe,
  rootExists,
  rootWritable,
  runChecks,
  type StoreCheck,
  StoreUnfitError,
} from "../../../storage/store-checks.ts";

/** A larger difference between the file system's clock and ours is reported. */
const clockSkewMs = 2_000;

/** If one of these fails, the checks that write are skipped. */
const prerequisites = new Set(["RootExists", "RootWritable"]);

/** Checks that do not need those. */
const independent = new Set(["NFS", "StoredData", "Cleanup"]);

/** Without working locks these would wait in vain, or could damage a database that is in use. */
const needingLocks = new Set([
  "CreateMeta",
  "ConcurrentMetaCAS",
  "ConcurrentStateCAS",
  "StoredData",
]);

/** Runs all checks in order; a failure does not stop later ones that can be made without it. */
export async function diskChecks(directory: string): Promise<StoreCheck[]> {
  const probe = path.join(directory, `.lockd-verify-${randomUUID()}`);
  const database = path.join(probe, "lockd.db");
  await using other = new Contender();
  const checks: readonly NamedCheck[] = [
    ["RootExists", () => rootExists(directory)],
    ["RootWritable", () => rootWritable(probe)],
    ["AtomicRename", () => atomicRename(probe)],
    ["FsyncSupport", () => fsyncSupport(probe)],
    ["LockSupport", () => checkLocks(probe)],
    ["NFS", () => networkFileSystem(directory)],
    ["CreateMeta", async () => void SqliteRows.open({ path: database }).close()],
    ["ConcurrentMetaCAS", () => checkSwap(other, database, 300)],
    ["ConcurrentStateCAS", () => checkSwap(other, database, 100_000)],
    ["ClockSkew", () => clockSkew(probe)],
    ["StoredData", () => retryWhileBusy(() => checkStoredData(directory))],
    ["Cleanup", () => removeProbe(probe)],
  ];
  const results = await runChecks(checks, (name, failed, { fix }) =>
    // The check of locks can also fail for other reasons, such as a full disk.
    fix === brokenLocksAdvice
      ? needingLocks.has(name)
      : prerequisites.has(failed) && !independent.has(name),
  );
  return [...results, ...(await heldWriteLock(path.join(directory, "lockd.db")))];
}

/** A write holds the lock for milliseconds, so some sample finds a busy process without it. */
const holderSamples = 100;
const holderSampleMs = 20;

/** A failed check if one process keeps all others from writing; otherwise none. */
async function heldWriteLock(database: string): Promise<StoreCheck[]> {
  const holder = lockHolderOf(database);
  if (holder === undefined) return [];
  for (let sample = 0; !holder.isStopped && sample < holderSamples; sample += 1) {
    await sleep(holderSampleMs);
    if (lockHolderOf(database)?.pid !== holder.pid) return [];
  }
  const text = `nobody else can write, as ${database} is held by ${holderText(holder)}`;
  const fix = lockHolderAdvice(text) ?? "";
  // A running process may be in a long transaction, as when a store is encrypted.
  const result = holder.isStopped ? { ok: false, error: text } : { ok: true, warning: text };
  return [{ name: "WriteLock", ...result, fix }];
}

function writeSynced(file: string, text: string): Promise<void> {
  return writeFile(file, text, { mode: 0o600, flush: true });
}

async function atomicRename(probe: string): Promise<undefined> {
  const from = path.join(probe, "from");
  const to = path.join(probe, "to");
  await writeSynced(to, "old");
  await writeSynced(from, "new");
  await rename(from, to);
  if ((await readFile(to, "utf8")) !== "new")
    throw new Error("a rename did not replace its target");
}

async function fsyncSupport(probe: string): Promise<undefined> {
  await writeSynced(path.join(probe, "sync"), "x");
  await syncDirectory(probe);
}

async function networkFileSystem(directory: string): Promise<string> {
  const system = await fileSystemOf(directory);
  const reason = whyUnreliableForSqlite(directory, system);
  const advice = `${conversionAdvice(system)}, or use a local disk; but ${otherLocks}`;
  if (reason !== undefined) throw new Error(`${reason}; ${advice}`);
  return system.trait === "fuse"
    ? `${system.name} is not known here; the other checks tell whether its locks hold`
    : "not a network file system";
}

async function clockSkew(probe: string): Promise<string | undefined> {
  const file = path.join(probe, "clock");
  const beforeMs = Date.now();
  await writeSynced(file, "x");
  const { mtimeMs } = await stat(file);
  // The time that the write took, or for which this process was paused, is no skew.
  const skewMs = Math.max(beforeMs - mtimeMs, mtimeMs - Date.now());
  return skewMs < clockSkewMs ? undefined : `files are ${Math.round(skewMs)} ms off our clock`;
}

/** Milliseconds to wait for a database that is being created or recovered. */
const busyMs = 2_000;

/**
 * Reads everything that opening the store would need, and changes nothing.
 * @returns a remark for the report, if any
 * @throws StoreFailure naming the damaged file
 */
export function checkStoredData(directory: string): string | undefined {
  const file = path.join(directory, "lockd.db");
  const size = statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  if (size > 0) checkDatabase(file);
  const segments = segmentsIn(directory);
  if (segments.length === 0) return size === 0 ? "nothing is stored yet" : undefined;
  const lock = OwnerLock.tryTake(directory);
  // The journal of a live owner changes while it is read, and its owner has read it already.
  if (lock === undefined) return "a server owns the store; its journal was not read";
  try {
    // Read again under the lock: the owner may have checkpointed segments before it ended.
    refuseGaps(segmentsIn(directory), size > 0 ? checkDatabase(file) : 0);
  } finally {
    lock.release();
  }
  return undefined;
}

/** @returns the sequence of its last write */
function checkDatabase(file: string): number {
  let db: Database.Database | undefined;
  try {
    const lacksSharedMemory =
      sizeOrZero(`${file}-shm`) === 0 && diskSpaceOf(path.dirname(file)).freeBytes < heldBytesMin;
    const isFull = lacksSharedMemory || !hasFreeSpace(file, freeBytesMin);
    db = openSynced(file, { readonly: !isFull, timeout: busyMs });
    // Exclusive locking needs no shared memory, for which a full disk may have no space.
    if (isFull) db.pragma("locking_mode = EXCLUSIVE");
    const opened = db;
    new DirectoryMutex(path.dirname(file)).run("open", () => opened.pragma("schema_version"));
    const found: unknown = db.pragma("quick_check(1)", { simple: true });
    if (found !== "ok") throw new Error(`damaged: ${String(found)}`);
    const made = db.prepare("SELECT 1 FROM sqlite_master WHERE name = 'meta'").get();
    if (made === undefined) return 0;
    // Refuses the format of a newer lockd.
    checkVersion(db, file);
    return Number(db.prepare("SELECT value FROM meta WHERE key = 'seq'").pluck().get() ?? 0);
  } catch (error) {
    // SQLite has to create side files even to read.
    const isReadOnly =
      codeOf(error) === "SQLITE_CANTOPEN" && deniedPart(path.dirname(file))?.isReadOnly;
    throw storeFailureOf(error, isReadOnly ? `${file} is on a read-only file system` : file);
  } finally {
    db?.close();
  }
}

/** Milliseconds within which the lock of a killed process has to be free. */
const releaseMsMax = 5_000;

/** Checks that a lock excludes a second process, and is freed on release and on a kill. */
async function checkLocks(directory: string): Promise<undefined> {
  const first = OwnerLock.tryTake(directory);
  if (first === undefined) throw new StoreUnfitError(failingLocksReason, brokenLocksAdvice);
  {
    await using other = new Contender();
    try {
      const both = await other.call({ kind: "take", directory });
      const reason = "two processes got the same lock: locks do nothing here";
      if (both === true) throw new StoreUnfitError(reason, brokenLocksAdvice);
    } finally {
      first.release();
    }
    const taken = await other.call({ kind: "take", directory });
    if (taken !== true) throw new Error("a released lock could not be taken by another process");
    if (OwnerLock.isFree(directory)) throw new Error("a lock that another process holds was taken");
  }
  const endsAt = performance.now() + releaseMsMax;
  while (!OwnerLock.isFree(directory)) {
    if (performance.now() > endsAt) throw new Error("the lock of a killed process is not free");
    await sleep(20);
  }
}

/** Two processes replace one version of an object at once: each sees it, and exactly one wins. */
async function checkSwap(other: Contender, database: string, length: number): Promise<undefined> {
  const rows = await retryWhileBusy(() => SqliteRows.open({ path: database }));
  try {
    const name = `x/lockd-diagnostics/${randomUUID()}`;
    const put = { kind: "put", name, bytes: Buffer.alloc(length, 1) } as const;
    await retryWhileBusy(() =>
      rows.applyBatches([[{ ...put, when: { kind: "absent" } }]], () => {}),
    );
    const tag = rows.tagOf(name) ?? tagOf(0);
    if ((await other.call({ kind: "look", database, name })) !== tag) {
      throw new Error("a write of one process is invisible to another: no shared memory here");
    }
    const theirs = other.call({ kind: "replace", database, name, tag, length });
    const when = { kind: "tag", tag } as const;
    const [mine] = await retryWhileBusy(() => rows.applyBatches([[{ ...put, when }]], () => {}));
    const wins = [mine?.kind === "applied", await theirs].filter((won) => won === true).length;
    if (wins !== 1) throw new Error(`${wins} of 2 processes won one compare-and-swap`);
  } finally {
    rows.close();
  }
}
