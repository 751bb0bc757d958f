/**
 * Tells whether this process still holds its POSIX locks. It loses all of them on a file, without
 * notice, when any of its threads closes any descriptor of that file, as a copy does.
 */
import { randomUUID } from "node:crypto";
import { closeSync, fstatSync, openSync, readdirSync, readSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import Database from "better-sqlite3";
import { orUndefined } from "../../api/or-undefined.ts";
import { isWindows } from "../windows.ts";

/** A lock that SQLite keeps for a long time, and so never takes a second time. */
export interface FileLock {
  readonly file: string;
  readonly lastByte: number;
}

/** Held while a database is open in WAL mode, and otherwise during a transaction. */
export function databaseLock(file: string): FileLock {
  return { file, lastByte: 0x4000_01ff };
}

/** Tells other processes that the shared memory of a database in WAL mode is in use. */
export function sharedMemoryLock(file: string): FileLock {
  return { file: `${file}-shm`, lastByte: 128 };
}

export interface LockCheck {
  /** True if the locks have been held without a break. */
  isHeld(): boolean;
  close(): void;
}

/** The devices on which Linux has been found to list locks, or not to. */
const listsLocks = new Map<number, boolean>();

/** Undefined where the system does not list locks. All files must be in one directory. */
export function checkOf(locks: readonly [FileLock, ...FileLock[]]): LockCheck | undefined {
  const directory = path.dirname(locks[0].file);
  const device = orUndefined(() => statSync(directory).dev);
  if (process.platform !== "linux" || device === undefined) return undefined;
  const checks = locks.map(listedLock);
  if (checks.some((check) => check !== undefined)) listsLocks.set(device, true);
  if (!listsLocks.has(device)) listsLocks.set(device, listsNewLock(directory));
  if (listsLocks.get(device) === false) return undefined;
  return {
    isHeld: () => checks.every((check) => check?.isHeld() === true),
    close() {
      for (const check of checks.splice(0, checks.length, undefined)) check?.close();
    },
  };
}

/** True if Linux shows that this process holds the lock, which proves that it is enforced. */
export function isListed(lock: FileLock): boolean {
  const check = listedLock(lock);
  check?.close();
  return check !== undefined;
}

/** This process's descriptors of a file; undefined where they cannot be listed. */
export function descriptorsOf(file: string): number[] | undefined {
  // Windows has no such list, and its locks belong to a handle, which nothing else can close.
  if (isWindows()) return undefined;
  const list = process.platform === "linux" ? "/proc/self/fd" : "/dev/fd";
  const wanted = orUndefined(() => statSync(file));
  const isWanted = (fd: number): boolean => {
    const found = orUndefined(() => fstatSync(fd));
    if (found !== undefined) return found.ino === wanted?.ino && found.dev === wanted.dev;
    // Deno refuses `fstat` of a descriptor that an addon has opened. Its entry in the list leads to
    // the same inode, but outside Linux it may report the device of the list.
    const entry = orUndefined(() => statSync(`${list}/${fd}`));
    if (entry === undefined || entry.ino !== wanted?.ino) return false;
    return entry.dev === wanted.dev || process.platform !== "linux";
  };
  return orUndefined(() => readdirSync(list).map(Number).filter(isWanted));
}

/** Holds a descriptor's few locks. */
const infoBytes = 2048;

/** Keeps the descriptor's entry in /proc open, so that each check is one system call. */
function listedLock({ file, lastByte }: FileLock): LockCheck | undefined {
  const buffer = Buffer.allocUnsafe(infoBytes);
  for (const fd of descriptorsOf(file) ?? []) {
    const info = orUndefined(() => openSync(`/proc/self/fdinfo/${fd}`, "r"));
    if (info === undefined) continue;
    const read = (): string =>
      orUndefined(() => buffer.toString("latin1", 0, readSync(info, buffer, 0, infoBytes, 0))) ??
      "";
    const lineOf = (inode: string) => new RegExp(`^lock:.* (${inode}) \\d+ ${lastByte}$`, "m");
    const [, inode] = lineOf("[\\w:]+").exec(read()) ?? [];
    if (inode !== undefined) {
      // The descriptor's number may be used again for another file.
      const line = lineOf(inode);
      return { isHeld: () => line.test(read()), close: () => closeSync(info) };
    }
    closeSync(info);
  }
  return undefined;
}

/** Tells a lock that is lost already from one that a sandbox or a file system does not list. */
function listsNewLock(directory: string): boolean {
  const file = path.join(directory, `.lockd-verify-${randomUUID()}`);
  let db: Database.Database | undefined;
  try {
    db = new Database(file);
    db.exec("PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE");
    return isListed(databaseLock(file));
  } catch {
    return false;
  } finally {
    db?.close();
    orUndefined(() => rmSync(file));
  }
}
