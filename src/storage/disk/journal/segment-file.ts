/** A journal segment being written: preallocated, so that a sync has no metadata to write. */

import { constants, readFileSync } from "node:fs";
import { type FileHandle, open, readdir, rename, rm } from "node:fs/promises";
import path from "node:path";
import { inherit } from "../../../platform/files/inherited-access.ts";
import { makeStorePart } from "../../../platform/files/make-directory.ts";
import { syncDirectory } from "../../../platform/files/replace-file.ts";
import { storeFailureOf, unless } from "../../../platform/files/sqlite-failure.ts";
import { decodeFrame, frameHeaderBytes } from "../../common/entry-frame.ts";
import { diskSpaceOf, releaseReserveAfter, sizeOrZero } from "../reserve.ts";
import {
  encodeSegmentHeader,
  journalDirectory,
  type SegmentHeader,
  segmentHeaderBytes,
  segmentPath,
} from "./segment-format.ts";

/**
 * The journal's file operations as a port, so that tests can inject errors, short writes and lost
 * data. Reading is not part of it: a reader sees the real file.
 */

export interface JournalFile {
  /** Writes at least one of the bytes and returns how many it wrote. */
  write(bytes: Uint8Array, from: number, at: number): Promise<number>;
  /** Makes what was written, and the file's length, durable. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

/** Every call fails with a system error that has a `code`, as Node's own do. */
export interface JournalFiles {
  /** Resolves to true if the directory had to be created. */
  makeDirectory(directory: string): Promise<boolean>;
  /** An empty file; what is written is durable after `sync`. */
  create(file: string): Promise<JournalFile>;
  /** An existing file; what is written is durable when `write` resolves. */
  openSynced(file: string): Promise<JournalFile>;
  names(directory: string): Promise<string[]>;
  /** Replaces what has the new name; durable after `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  /** Absent is success; durable after `syncDirectory`. */
  remove(file: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
}

export const systemFiles: JournalFiles = {
  async makeDirectory(directory) {
    return makeStorePart(directory) !== undefined;
  },
  async create(file) {
    // Not "w": root would follow a link, and give its target away.
    await rm(file, { force: true });
    const handle = await open(file, "wx", 0o600);
    inherit(handle.fd, file);
    return systemFile(handle);
  },
  async openSynced(file) {
    const flags = constants.O_RDWR | constants.O_NOFOLLOW;
    if (process.platform !== "darwin")
      return systemFile(await open(file, flags | constants.O_DSYNC));
    // There, O_DSYNC leaves the data in the drive's cache. Node's sync empties it (F_FULLFSYNC).
    const opened = systemFile(await open(file, flags));
    const write: JournalFile["write"] = async (bytes, from, at) => {
      const written = await opened.write(bytes, from, at);
      await opened.sync();
      return written;
    };
    return { ...opened, write };
  },
  names: (directory) => readdir(directory),
  rename,
  remove: (file) => rm(file, { force: true }),
  syncDirectory,
};

function systemFile(handle: FileHandle): JournalFile {
  return {
    write: async (bytes, from, at) =>
      (await handle.write(bytes, from, bytes.length - from, at)).bytesWritten,
    sync: () => handle.sync(),
    close: () => handle.close(),
  };
}

/** Bytes of a segment: large enough to coalesce hot keys, small enough to replay quickly. */
export const segmentBytesDefault = 8 * 1024 * 1024;

const segmentBytesMin = 16 * 1024;

/** Files kept for reuse, which saves filling new ones with zeros. */
const freeFilesMax = 2;

/** Bytes written at once while a new file is filled. */
const fillBytes = 1024 * 1024;

/** Where a journal is kept, and the size of its segments. */
export interface JournalLayout {
  /** The store's directory; the segments are in a directory inside it. */
  readonly directory: string;
  readonly files: JournalFiles;
  readonly segmentBytes: number;
}

/** Bytes of the largest frame that fits into an empty segment and leaves space for the seal. */
export function frameBytesLimit(layout: JournalLayout): number {
  return layout.segmentBytes - segmentHeaderBytes - 2 * frameHeaderBytes;
}

export class SegmentFile {
  readonly path: string;
  readonly salt: number;
  readonly generation: number;
  readonly #segmentBytes: number;
  readonly #file: JournalFile;
  #at = segmentHeaderBytes;

  private constructor(path: string, header: SegmentHeader, file: JournalFile, bytes: number) {
    this.path = path;
    this.salt = header.salt;
    this.generation = header.generation;
    this.#file = file;
    this.#segmentBytes = bytes;
  }

  /**
   * Makes a segment ready for writing: durable, zeroed or used before, under its final name.
   * @throws StoreFailure "full" and others; nothing is left behind then
   */
  static async prepare(layout: JournalLayout, header: SegmentHeader): Promise<SegmentFile> {
    for (;;) {
      try {
        return await SegmentFile.#prepare({ ...layout, segmentBytes: affordable(layout) }, header);
      } catch (error) {
        if (!releaseReserveAfter(error, layout.directory)) throw error;
      }
    }
  }

  static async #prepare(layout: JournalLayout, header: SegmentHeader): Promise<SegmentFile> {
    const { files, directory, segmentBytes } = layout;
    const journal = journalDirectory(directory);
    const target = segmentPath(directory, header.generation);
    const fresh = path.join(journal, `new-${header.generation}`);
    try {
      if (await files.makeDirectory(journal)) await files.syncDirectory(directory);
      const [free] = await freeFilesIn(files, journal);
      if (free !== undefined) await files.rename(path.join(journal, free), fresh);
      if (free === undefined || sizeOrZero(fresh) < segmentBytes)
        await fillWithZeros(layout, fresh);
      const file = await files.openSynced(fresh);
      try {
        await writeAll(file, encodeSegmentHeader(header), 0);
        await files.rename(fresh, target);
        await files.syncDirectory(journal);
      } catch (error) {
        await file.close();
        throw error;
      }
      return new SegmentFile(target, header, file, segmentBytes);
    } catch (error) {
      // The next attempt overwrites a leftover file, so failing to remove it is harmless.
      await files.remove(fresh).catch(() => undefined);
      throw storeFailureOf(error, journal);
    }
  }

  /** True when a frame of this many bytes fits, followed by the empty frame that seals it. */
  fits(frameBytes: number): boolean {
    return this.#at + frameBytes + frameHeaderBytes <= this.#segmentBytes;
  }

  get usedBytes(): number {
    return this.#at - segmentHeaderBytes;
  }

  get isHalfFull(): boolean {
    return this.#at > this.#segmentBytes / 2;
  }

  /** Writes and syncs one frame (with O_DSYNC, in one trip through the thread pool). */
  async append(frame: Uint8Array): Promise<void> {
    for (;;) {
      try {
        await writeAll(this.#file, frame, this.#at);
        break;
      } catch (error) {
        // A frame that is larger than a small segment makes its file grow.
        if (!releaseReserveAfter(error, path.dirname(path.dirname(this.path)))) throw error;
      }
    }
    this.#at += frame.length;
  }

  /** Makes sure that a frame whose write failed is never read back. @throws if it cannot */
  async erase(): Promise<void> {
    try {
      await writeAll(this.#file, Buffer.alloc(frameHeaderBytes), this.#at);
    } catch (error) {
      // A full copy-on-write file system cannot overwrite either. But a frame that reads back
      // incomplete now will not be complete on the disk.
      if (decodeFrame(readFileSync(this.path), this.#at, this.salt) !== undefined) throw error;
    }
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}

/** Segments are smaller on a small or full disk, so that they and their checkpoints fit. */
function affordable({ directory, segmentBytes }: JournalLayout): number {
  const { freeBytes, reserveBytes } = diskSpaceOf(directory);
  // A power of two, so that a used file mostly has the size of the next segment.
  const bytes = 2 ** Math.floor(Math.log2(Math.min(freeBytes, reserveBytes) / 8));
  return Math.min(segmentBytes, Math.max(bytes, segmentBytesMin));
}

async function writeAll(file: JournalFile, bytes: Uint8Array, at: number): Promise<void> {
  for (let from = 0; from < bytes.length;) from += await file.write(bytes, from, at + from);
}

async function fillWithZeros(layout: JournalLayout, target: string): Promise<void> {
  const zeros = Buffer.alloc(Math.min(fillBytes, layout.segmentBytes));
  const file = await layout.files.create(target);
  try {
    for (let at = 0; at < layout.segmentBytes;) {
      const length = Math.min(zeros.length, layout.segmentBytes - at);
      at += await file.write(zeros.subarray(0, length), 0, at);
    }
    await file.sync();
  } finally {
    await file.close();
  }
}

/**
 * Removes a checkpointed segment from the journal, and keeps its file for reuse unless enough are
 * kept. Safe to retry after a failure.
 */
export async function recycleSegment(
  files: JournalFiles,
  segment: { readonly path: string; readonly generation: number },
): Promise<void> {
  const journal = path.dirname(segment.path);
  try {
    const kept = (await freeFilesIn(files, journal)).length;
    const free = path.join(journal, `free-${segment.generation}`);
    if (kept < freeFilesMax) await files.rename(segment.path, free).catch(unless("ENOENT"));
    else await files.remove(segment.path);
    await files.syncDirectory(journal);
  } catch (error) {
    throw storeFailureOf(error, journal);
  }
}

async function freeFilesIn(files: JournalFiles, journal: string): Promise<string[]> {
  return (await files.names(journal)).filter((name) => name.startsWith("free-"));
}
