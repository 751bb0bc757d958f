import type { FileHandle } from "node:fs/promises";
import { freeBytes } from "../../platform/bytes/free-bytes.ts";

/** Bytes buffered per write, so that small chunks do not cost a system call each. */
const writeBytes = 1024 * 1024;

/** A background sync starts after this many bytes, so that the final sync has little to do. */
const syncAheadBytes = 4 * 1024 * 1024;

/**
 * Writes chunks to a new file with double buffering, and syncs in the background as it goes. The
 * chunks are copied. Both buffers are freed explicitly at the end, because a series of uploads
 * would otherwise leave two megabytes each to the garbage collector.
 */
export class GatheredWrites {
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
    for (let at = 0; at < chunk.length; ) {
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

  /** Frees the buffers, however it ended. Never rejects. */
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
    for (let at = 0; at < bytes.length; ) {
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
