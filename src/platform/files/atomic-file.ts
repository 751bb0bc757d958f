/** Files that appear whole or not at all: written under a temporary name, synced and renamed. */

import { randomUUID } from "node:crypto";
import { type FileHandle, open, readdir, rename, rm, stat } from "node:fs/promises";
import path from "node:path";
import { freeBytes } from "../bytes/buffers.ts";
import { inherit } from "./inherited-access.ts";
import { failureOfFile, unless } from "./sqlite-failure.ts";

/** A temporary file unmodified for this long cannot belong to a running write. */
const temporaryAgeMs = 60 * 60_000;

interface AtomicFilePaths {
  readonly target: string;
  /** An existing directory on the target's file system that holds nothing but temporary files. */
  readonly temporaries: string;
}

/**
 * Writes `source` to `target`, and returns the number of bytes. A failed write removes its
 * temporary file. The new name is durable only after the caller has synced the target's directory.
 * @throws StoreFailure, or what the source threw
 */
export async function writeAtomically(
  { target, temporaries }: AtomicFilePaths,
  source: AsyncIterable<Uint8Array>,
  signal?: AbortSignal,
): Promise<number> {
  const failed = failureOfFile(path.dirname(temporaries));
  const temporary = path.join(temporaries, temporaryName());
  try {
    const handle = await open(temporary, "wx", 0o600).catch(failed);
    // Gives the file the owner and group access of its directory.
    inherit(handle.fd, temporary);
    const size = await fill(handle, source, failed, signal);
    await rename(temporary, target).catch(failed);
    return size;
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** Writes, syncs and closes. Only errors of the file go through `failed`, not the source's. */
async function fill(
  handle: FileHandle,
  source: AsyncIterable<Uint8Array>,
  failed: (error: unknown) => never,
  signal: AbortSignal | undefined,
): Promise<number> {
  const writes = new BufferedFileWriter(handle);
  let size = 0;
  try {
    for await (const chunk of source) {
      signal?.throwIfAborted();
      size += chunk.length;
      await writes.add(chunk).catch(failed);
    }
    await writes.end().catch(failed);
    signal?.throwIfAborted();
    await handle.datasync().catch(failed);
    return size;
  } finally {
    await writes.free();
    await handle.close();
  }
}

/**
 * A process that takes the start of such a name for a process id removes the file unless it can
 * signal that process. It can always signal 0, in any container.
 */
export function temporaryName(): string {
  return `0-${randomUUID()}`;
}

/**
 * Removes the temporary files of processes that crashed. Only their age counts: the id of a process
 * in another container says nothing here.
 */
export async function removeAbandoned(
  temporaries: string,
  nowMs: number,
  ageMs: number = temporaryAgeMs,
): Promise<void> {
  for (const name of await entriesOf(temporaries)) {
    const file = path.join(temporaries, name);
    const { mtimeMs = nowMs } = (await stat(file).catch(() => undefined)) ?? {};
    if (nowMs - mtimeMs > ageMs) await rm(file, { force: true });
  }
}

/** Bytes buffered per write, so that small chunks do not cost a system call each. */
const writeBytes = 1024 * 1024;

/** A background sync starts after this many bytes, so that the final sync has little to do. */
const syncAheadBytes = 4 * 1024 * 1024;

/**
 * Writes chunks to a new file with double buffering, and syncs in the background as it goes. The
 * chunks are copied. Both buffers are freed explicitly at the end, because a series of uploads
 * would otherwise leave two megabytes each to the garbage collector.
 */
class BufferedFileWriter {
  readonly #handle: FileHandle;
  #buffer: Buffer = Buffer.allocUnsafe(writeBytes);
  #spare: Buffer | undefined;
  #filled = 0;
  #writing: Promise<void> = Promise.resolve();
  #unsynced = 0;
  /** The sync that is running, or the one that failed. */
  #syncing: Promise<void> | undefined;

  constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  /** Resolves when ready for the next chunk. @throws the error of an earlier write */
  async add(chunk: Uint8Array): Promise<void> {
    for (let at = 0; at < chunk.length;) {
      const take = Math.min(chunk.length - at, writeBytes - this.#filled);
      this.#buffer.set(chunk.subarray(at, at + take), this.#filled);
      this.#filled += take;
      at += take;
      if (this.#filled === writeBytes) await this.#flush();
    }
  }

  /** Writes the rest. Throws if a background sync failed, which the final sync would not report. */
  async end(): Promise<void> {
    if (this.#filled > 0) await this.#flush();
    await this.#writing;
    await this.#syncing;
  }

  /** Frees the buffers, whether the writes succeeded or not. Never rejects. */
  async free(): Promise<void> {
    // A write in progress still reads from one of them.
    await this.#writing.catch(() => {});
    freeBytes(this.#buffer);
    if (this.#spare !== undefined) freeBytes(this.#spare);
  }

  async #flush(): Promise<void> {
    await this.#writing;
    const full = this.#buffer;
    this.#writing = this.#write(full.subarray(0, this.#filled));
    // Rejection is seen at the next await of `writing`; this only keeps it from being unhandled.
    this.#writing.catch(() => {});
    this.#buffer = this.#spare ?? Buffer.allocUnsafe(writeBytes);
    this.#spare = full;
    this.#filled = 0;
  }

  async #write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const { bytesWritten } = await this.#handle.write(bytes, at, bytes.length - at);
      at += bytesWritten;
    }
    this.#unsynced += bytes.length;
    if (this.#unsynced < syncAheadBytes || this.#syncing !== undefined) return;
    this.#unsynced = 0;
    this.#syncing = this.#handle.datasync().then(() => {
      this.#syncing = undefined;
    });
    this.#syncing.catch(() => {});
  }
}

/** The names in a directory; none when it is not there. */
export async function entriesOf(directory: string): Promise<string[]> {
  return (await readdir(directory).catch(unless("ENOENT")).catch(failureOfFile(directory))) ?? [];
}
