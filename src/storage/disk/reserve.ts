/**
 * The reserve of a disk store: the space that new data must leave to renewals, deletions and a
 * restart. Other programs do not respect it, so the part that a purge needs is held in a file. The
 * file has no content that matters, and any process may shorten it when a write finds no space.
 */

import { randomFillSync } from "node:crypto";
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  openSync,
  statfsSync,
  statSync,
  writeSync,
} from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { freeBytesMin, hasFreeSpace } from "../../platform/files/file-systems.ts";
import { inherit } from "../../platform/files/inherited-access.ts";
import { storeFailureOf } from "../../platform/files/sqlite-failure.ts";
import { quotaText } from "../../platform/system-errors.ts";
import { StoreFailure } from "../../ports/store.ts";
import type { StoreSpace } from "../../ports/store-space.ts";

export const reserveFileName = "lockd.reserve";

/** The reserve on a disk of 256 MiB or more. On a smaller one it is a quarter of the disk. */
export const reserveBytesMax = 64 * 1024 * 1024;

/** Enough to open a store and to commit a few pages. The file is shortened by at least this. */
export const heldBytesMin = 128 * 1024;

/** A warning is due when less than this, or a fifth of a small disk, is left for new data. */
const warningBytesMax = 1024 ** 3;

/** Bytes appended to the file at once. */
const appendBytesMax = 256 * 1024;

export interface DiskSpace extends StoreSpace {
  /** Infinite if the file system does not tell. */
  readonly freeBytes: number;
  /** The size of the reserve's file. */
  readonly heldBytes: number;
  readonly reserveBytes: number;
}

export function sizeOrZero(file: string): number {
  return orUndefined(() => statSync(file, { throwIfNoEntry: false })?.size) ?? 0;
}

export function diskSpaceOf(directory: string): DiskSpace {
  const { blocks = 0, bavail = 0, bsize = 0 } = orUndefined(() => statfsSync(directory)) ?? {};
  const diskBytes = blocks === 0 ? Number.POSITIVE_INFINITY : blocks * bsize;
  const freeBytes = blocks === 0 ? diskBytes : bavail * bsize;
  const heldBytes = sizeOrZero(path.join(directory, reserveFileName));
  const reserveBytes = Math.min(reserveBytesMax, Math.floor(diskBytes / 4));
  const warningBytes = Math.min(warningBytesMax, Math.floor(diskBytes / 5));
  const leftBytes = freeBytes + heldBytes - reserveBytes;
  return { freeBytes, heldBytes, reserveBytes, leftBytes, warningBytes };
}

/** @throws StoreFailure "full" unless `bytes` fit with `keptBytes` of the reserve to spare */
export function requireRoom(
  directory: string,
  { leftBytes, reserveBytes }: DiskSpace,
  bytes: number,
  keptBytes: number,
): void {
  const roomBytes = leftBytes + reserveBytes;
  if (roomBytes >= bytes + keptBytes) return;
  const mebibytes = (some: number): string => `${(some / 1024 ** 2).toFixed(1)} MiB`;
  const write = bytes < 1024 ** 2 / 10 ? "new data" : `${mebibytes(bytes)} of new data`;
  const room = `${mebibytes(Math.max(0, roomBytes))} are left with ${reserveFileName}`;
  const reserve = `${mebibytes(keptBytes)} are kept for renewals, acks and purges`;
  throw new StoreFailure("full", `${directory} has no room for ${write}: ${room}, and ${reserve}`);
}

/** Gives the file this size, as far as there is space. Never throws: the store works without it. */
export function resizeReserve(directory: string, bytes: number): void {
  const file = path.join(directory, reserveFileName);
  const { O_WRONLY, O_APPEND, O_CREAT, O_EXCL, O_NOFOLLOW } = constants;
  const flags = O_WRONLY | O_APPEND | O_NOFOLLOW;
  const created = orUndefined(() => openSync(file, flags | O_CREAT | O_EXCL, 0o600));
  const fd = created ?? orUndefined(() => openSync(file, flags));
  if (fd === undefined) return;
  orUndefined(() => {
    if (created !== undefined) inherit(fd, file);
    let missing = bytes - fstatSync(fd).size;
    if (missing <= 0) return ftruncateSync(fd, bytes);
    if (!hasFreeSpace(file, missing + freeBytesMin)) return;
    // Zeros would take no space on a file system that compresses.
    const filler = randomFillSync(Buffer.allocUnsafe(Math.min(missing, appendBytesMax)));
    while (missing > 0) missing -= writeSync(fd, filler, 0, Math.min(missing, filler.length));
  });
  orUndefined(() => closeSync(fd));
}

/**
 * If `error` is due to a full disk or quota, frees half of the file; true if the write is worth
 * repeating. Not all of it, because the program that has filled the disk may take what is freed.
 */
export function releaseReserveAfter(error: unknown, directory: string): boolean {
  const { kind, message } = storeFailureOf(error, directory, directory);
  if (kind !== "full") return false;
  const { freeBytes, heldBytes, reserveBytes } = diskSpaceOf(directory);
  const isShort = freeBytes < reserveBytes / 2 || message.includes(quotaText);
  if (heldBytes === 0 || !isShort) return false;
  resizeReserve(directory, Math.max(0, Math.min(heldBytes >> 1, heldBytes - heldBytesMin)));
  return diskSpaceOf(directory).heldBytes < heldBytes;
}

/** Repeats `run` with parts of the reserve for as long as it fails for lack of space. */
export function withReserve<T>(directory: string, run: () => T): T {
  for (;;) {
    try {
      return run();
    } catch (error) {
      if (!releaseReserveAfter(error, directory)) throw error;
    }
  }
}
